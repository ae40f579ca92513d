//! One connection's incoming half: cut frames, hand them over in order.

use std::pin::{Pin, pin};
use std::rc::Rc;

use base::CoreId;

use super::conn::Conn;
use super::inbox::Inbox;
use super::listener::ListenerTls;
use super::socket::Socket;
use crate::runtime::{
    Client, CloseReason, CoreRuntime, FrameOutcome, Moving, OutboxSocket, RECEIVE_BYTES_MIN, Service,
    begin_work, clock, connection_log, fair,
};

/// The length in front of a frame.
const LENGTH_BYTES: usize = 4;

/// Requests that go with a connection to another core, in bytes at most: what a quiet one receives with.
const CARRIED_BYTES_MAX: usize = RECEIVE_BYTES_MIN;

/// The shortest and the longest frame, beside the settings: a request has at least API key, version and correlation id.
const FRAME_BYTES: (usize, usize) = (8, usize::MAX);

/// The same before a login: old clients send a mechanism's bare words, and tokens are the longest.
const STRANGERS_BYTES: (usize, usize) = (1, 64 * 1024);

/// What is kept of a frame above the limit, in bytes: whom to answer, and what.
const START_BYTES: usize = 4096;

/// How a connection ends on this core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectionEnd {
    /// For good.
    Closed,
    /// It goes on on another.
    Moved,
}

/// Serves a connection until it ends here. `received` are requests that came with it from another core.
pub(super) async fn serve<S: Service<CoreRuntime>>(
    conn: Rc<Conn>,
    encryption: Option<Rc<ListenerTls>>,
    received: Vec<u8>,
    service: S,
) -> ConnectionEnd {
    let read = match Box::pin(greet(&conn, encryption.as_deref(), &service)).await {
        Ok(client) => read_frames(&conn, client, received, &service).await,
        Err(reason) => Err(reason),
    };
    let reason = match read {
        Ok(None) => CloseReason::Client,
        Ok(Some((home, moving))) => {
            conn.leave();
            service.send(home, moving);
            return ConnectionEnd::Moved;
        }
        Err(reason) => reason,
    };
    conn.marks.busy.set(false);
    conn.marks.frame_since.set(None);
    conn.end(if conn.net.is_draining() { CloseReason::Stopping } else { reason });
    conn.clone().flush();
    conn.until_closed().await;
    // The connection stays subject to limits and timeouts while it pins memory.
    conn.until_released().await;
    ConnectionEnd::Closed
}

/// Waits until it is its turn, and both ends have agreed on how it is encrypted: the client, and who it is by its certificate.
async fn greet(
    conn: &Conn,
    encryption: Option<&ListenerTls>,
    service: &impl Service<CoreRuntime>,
) -> Result<Client, CloseReason> {
    let client = conn.client.clone();
    if client.migrated_at.is_none() {
        let Some(wait) = service.admit(client.peer, client.listener) else {
            connection_log::refused(
                client.peer,
                &"the connection rate exceeds connection_creation_rate or max.connection.creation.rate",
            );
            return Err(CloseReason::Login);
        };
        if !wait.is_zero() {
            runtime::executor::sleep(wait).await;
        }
    }
    let Some(encryption) = encryption else { return Ok(client) };
    let certificate = conn.socket.greet().await.map_err(|error| {
        if error.kind() == std::io::ErrorKind::InvalidData {
            conn.net.counters.tls_handshakes_failed.add(1);
            connection_log::no_agreement(client.peer, &error);
        }
        CloseReason::Login
    })?;
    let known = match certificate {
        None => None,
        Some(certificate) => Some(encryption.who(&certificate, client.peer.ip()).ok_or(CloseReason::Login)?),
    };
    conn.marks.frame_since.set(Some(clock::monotonic()));
    Ok(Client { identity: known, ..client })
}

/// Ends with the input, or where the connection belongs to another core.
async fn read_frames<S: Service<CoreRuntime>>(
    conn: &Rc<Conn>,
    client: Client,
    received: Vec<u8>,
    service: &S,
) -> Result<Option<(CoreId, Moving)>, CloseReason> {
    let mut session = service.open(client);
    let mut inbox = Inbox::new(&conn.net, received);
    inbox.unpack(conn).await;
    conn.out.set_arrived(clock::monotonic());
    let marks = &conn.marks;
    loop {
        let is_stranger = service.is_unauthenticated(&session);
        marks.stranger_since.set(marks.stranger_since.get().filter(|_| is_stranger));
        let need =
            match next_frame(inbox.bytes(), conn, if is_stranger { STRANGERS_BYTES } else { FRAME_BYTES })? {
                Frame::Whole(len) => {
                    let work = begin_work();
                    marks.busy.set(true);
                    marks.greeted.set(true);
                    marks.frame_since.set(None);
                    if !conn.out.has_space() {
                        conn.clone().flush();
                        conn.out.until_space().await;
                    }
                    if conn.is_closed() || conn.net.is_draining() {
                        return Ok(None);
                    }
                    inbox.pack_if_tight();
                    let frame = &inbox.bytes()[LENGTH_BYTES..LENGTH_BYTES + len];
                    // Pinned where it is made: each move of it would copy 2 KiB a request.
                    let handled =
                        flush_if_it_waits(conn, pin!(service.handle(&mut session, frame, &conn.out))).await?;
                    if let FrameOutcome::MigrateTo(home) = handled {
                        conn.clone().flush();
                        conn.out.until_empty().await;
                        conn.until_released().await;
                        if conn.is_closed() || conn.net.is_draining() {
                            return Ok(None);
                        }
                        let (moved, known) = (Some(clock::monotonic()), service.identity(&session));
                        let client = Client {
                            migrated_at: moved,
                            identity: known,
                            software: service.software(&session),
                            ..conn.client.clone()
                        };
                        let received = inbox.bytes();
                        if received.len() <= CARRIED_BYTES_MAX
                            && let Ok(socket) = conn.socket.hand_over()
                        {
                            return Ok(Some((home, Moving { socket, client, received: received.to_vec() })));
                        }
                        // Too much to carry, or no descriptor to spare: it goes on here, as if it had just come.
                        session = service.open(client);
                        continue;
                    }
                    conn.net.counters.requests.add(1);
                    inbox.consume(LENGTH_BYTES + len);
                    fair(work).await;
                    continue;
                }
                Frame::TooLarge(len) => {
                    let start = &inbox.bytes()[LENGTH_BYTES..LENGTH_BYTES + START_BYTES.min(len)];
                    let refusal =
                        service.oversized_response(start, len, &conn.out).ok_or(CloseReason::BadFrame)?;
                    conn.net.counters.frames_bad.add(1);
                    if !discard(conn, &mut inbox, LENGTH_BYTES + len).await? {
                        return Ok(None);
                    }
                    conn.out.reply(refusal);
                    marks.frame_since.set(None);
                    continue;
                }
                Frame::Needs(bytes) => bytes,
            };
        conn.clone().flush();
        marks.busy.set(false);
        let now = clock::monotonic();
        marks.active_at.set(now);
        if !inbox.bytes().is_empty() && marks.frame_since.get().is_none() {
            marks.frame_since.set(Some(now));
        }
        marks.frame_bytes.set(if inbox.bytes().is_empty() { 0 } else { need });
        marks.frame_received.set(inbox.bytes().len());
        let n = inbox.fill(conn, need).await?;
        if n == 0 {
            return Ok(None);
        }
        conn.net.counters.bytes_in.add(n as u64);
        let now = clock::monotonic();
        conn.out.set_arrived(now);
        if marks.frame_since.get().is_none() {
            marks.frame_since.set(Some(now));
        }
    }
}

/// Throws away the next `left` bytes. Some clients cannot take an answer to what they still send. False where the
/// input ends before.
async fn discard(conn: &Rc<Conn>, inbox: &mut Inbox, mut left: usize) -> Result<bool, CloseReason> {
    loop {
        let here = inbox.bytes().len().min(left);
        inbox.consume(here);
        left -= here;
        if left == 0 {
            return Ok(true);
        }
        conn.marks.active_at.set(clock::monotonic());
        // They are held by nobody, so they are in nobody's way.
        conn.marks.frame_bytes.set(LENGTH_BYTES);
        let n = inbox.fill(conn, LENGTH_BYTES).await?;
        if n == 0 {
            return Ok(false);
        }
        conn.net.counters.bytes_in.add(n as u64);
    }
}

/// Drives a request. If it must wait, the answers before it leave first: they may hold the very memory
/// that it waits for, and their client may wait for them.
async fn flush_if_it_waits<T>(conn: &Rc<Conn>, mut request: Pin<&mut impl Future<Output = T>>) -> T {
    let mut flushed = false;
    std::future::poll_fn(|cx| {
        let polled = request.as_mut().poll(cx);
        if polled.is_pending() && !std::mem::replace(&mut flushed, true) {
            conn.clone().flush();
        }
        polled
    })
    .await
}

enum Frame {
    /// A frame of this many bytes after its length is here.
    Whole(usize),
    /// It will have this many bytes after its length, more than one may have, and may be answered all the same.
    TooLarge(usize),
    /// The frame will be this many bytes with its length, as far as is known.
    Needs(usize),
}

fn next_frame(
    bytes: &[u8],
    conn: &Conn,
    (bytes_min, bytes_max): (usize, usize),
) -> Result<Frame, CloseReason> {
    let Some((length, rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() else {
        return Ok(Frame::Needs(LENGTH_BYTES + bytes_min));
    };
    let len = i32::from_be_bytes(*length);
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    // It is key 0, and its versions have one byte.
    let is_produce = rest.first_chunk::<4>().is_some_and(|start| start[..3] == [0, 0, 0]);
    if len > conn.net.settings.request_bytes_max && len < usize::MAX && is_produce && bytes_max == usize::MAX
    {
        let start = START_BYTES.min(len);
        return Ok(if rest.len() >= start {
            Frame::TooLarge(len)
        } else {
            Frame::Needs(LENGTH_BYTES + start)
        });
    }
    if len < bytes_min || len > conn.net.settings.request_bytes_max.min(bytes_max) {
        connection_log::foreign_protocol(*length, conn.client.peer);
        conn.net.counters.frames_bad.add(1);
        return Err(CloseReason::BadFrame);
    }
    if rest.len() >= len { Ok(Frame::Whole(len)) } else { Ok(Frame::Needs(LENGTH_BYTES + len)) }
}
