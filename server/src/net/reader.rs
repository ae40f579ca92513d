//! The receive path of a client connection. It splits the stream into frames and dispatches them in order.

use std::pin::{Pin, pin};
use std::rc::Rc;

use base::CoreId;

use super::conn::{Conn, ReaderState};
use super::listener::ListenerTls;
use super::receiver::Receiver;
use super::socket::Socket;
use crate::runtime::{
    Client, CloseReason, ConnectionSlot, CoreRuntime, FrameOutcome, Moving, OutboxSocket, RECEIVE_BYTES_MIN,
    Service, begin_work, clock, connection_log, fair,
};

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// The maximum bytes of buffered requests that can migrate with a connection. This equals the smallest receive
/// buffer.
const CARRIED_BYTES_MAX: usize = RECEIVE_BYTES_MIN;

/// The minimum and maximum frame size, in addition to the configured limit. A request has at least an API key, a
/// version and a correlation ID.
const FRAME_BYTES: (usize, usize) = (8, usize::MAX);

/// The minimum and maximum frame size before authentication. Old clients send raw SASL messages without a header, and
/// tokens are the largest messages.
const UNAUTHENTICATED_FRAME_BYTES: (usize, usize) = (1, 64 * 1024);

/// How much of an oversized frame is read in order to build its error response.
const START_BYTES: usize = 4096;

/// How a connection ended on this core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectionEnd {
    /// The connection was closed.
    Closed,
    /// The connection migrated to another core.
    Moved,
}

/// Serves a connection until it closes or migrates. `received` holds the buffered requests that it brought from
/// another core, and `placement` is set if another core accepted it for this one.
pub(super) async fn serve<S: Service<CoreRuntime>>(
    conn: Rc<Conn>,
    encryption: Option<Rc<ListenerTls>>,
    received: Vec<u8>,
    placement: Option<ConnectionSlot>,
    service: S,
) -> ConnectionEnd {
    let is_new = conn.client.migrated_at.is_none() && placement.is_none();
    let read = match Box::pin(greet(&conn, is_new, encryption.as_deref(), &service)).await {
        Ok(client) => {
            drop(placement);
            if is_new && let Some(placed) = place_elsewhere(&conn, &client, &service) {
                Ok(Some(placed))
            } else {
                read_frames(&conn, client, received, &service).await
            }
        }
        Err(reason) => Err(reason),
    };
    let reason = match read {
        Ok(None) => CloseReason::Client,
        Ok(Some((home, moving))) => {
            conn.net.counters.moves.add(moving.placement.is_none().into());
            conn.leave();
            service.send(home, moving);
            return ConnectionEnd::Moved;
        }
        Err(reason) => reason,
    };
    conn.marks.reader.set(ReaderState::BetweenRequests);
    conn.end(if conn.net.is_draining() { CloseReason::Stopping } else { reason });
    conn.clone().flush();
    conn.until_closed().await;
    // Wait until zero-copy sends have released their buffers, so that connection limits and timeouts still apply
    // while the connection pins memory.
    conn.until_released().await;
    ConnectionEnd::Closed
}

/// Detaches a new connection if another core has fewer. The kernel picks the accepting core by a hash, which leaves
/// about a third of the cores idle when there are as many connections as cores.
fn place_elsewhere(
    conn: &Conn,
    client: &Client,
    service: &impl Service<CoreRuntime>,
) -> Option<(CoreId, Moving)> {
    if conn.is_closed() || conn.net.is_draining() {
        return None;
    }
    let slot = service.place(client.listener)?;
    let socket = conn.socket.hand_over().ok()?;
    Some((
        slot.core(),
        Moving { socket, client: client.clone(), received: Vec::new(), placement: Some(slot) },
    ))
}

/// Applies the connection rate limit and completes the TLS handshake, if any. Returns the client's details, including
/// the identity from its certificate.
async fn greet(
    conn: &Conn,
    is_new: bool,
    encryption: Option<&ListenerTls>,
    service: &impl Service<CoreRuntime>,
) -> Result<Client, CloseReason> {
    let client = conn.client.clone();
    if is_new {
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
            connection_log::tls_handshake_failed(client.peer, &error);
        }
        CloseReason::Login
    })?;
    let known = match certificate {
        None => None,
        Some(certificate) => Some(encryption.who(&certificate, client.peer.ip()).ok_or(CloseReason::Login)?),
    };
    Ok(Client { identity: known, ..client })
}

/// Reads and handles requests. Returns `None` at the end of input, or the destination core if the connection
/// migrates.
async fn read_frames<S: Service<CoreRuntime>>(
    conn: &Rc<Conn>,
    client: Client,
    received: Vec<u8>,
    service: &S,
) -> Result<Option<(CoreId, Moving)>, CloseReason> {
    let mut session = service.open(client, &conn.out);
    let mut receiver = Receiver::new(conn, received);
    conn.out.set_arrived(clock::monotonic());
    let marks = &conn.marks;
    // The requests of a SASL login count, because a client may stay idle after it.
    let mut has_begun_request = false;
    loop {
        let is_stranger = service.is_unauthenticated(&session);
        let inbox = &mut receiver.inbox;
        has_begun_request |= !inbox.bytes().is_empty();
        if has_begun_request && !is_stranger {
            marks.new_since.set(None);
        }
        let need = match next_frame(
            inbox.bytes(),
            conn,
            if is_stranger { UNAUTHENTICATED_FRAME_BYTES } else { FRAME_BYTES },
        )? {
            Frame::Whole(len) => {
                let work = begin_work();
                marks.reader.set(ReaderState::Busy);
                inbox.pack_if_short();
                if !conn.out.has_space() {
                    conn.clone().flush();
                    conn.out.until_space().await;
                }
                if conn.is_closed() || conn.net.is_draining() {
                    return Ok(None);
                }
                let frame = &inbox.bytes()[LENGTH_BYTES..LENGTH_BYTES + len];
                // Pin the future in place, because every move would copy 2 KiB per request.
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
                        return Ok(Some((
                            home,
                            Moving { socket, client, received: received.to_vec(), placement: None },
                        )));
                    }
                    // The connection cannot migrate, because it has too much buffered data or no descriptor is
                    // free. Continue on this core as if it had just migrated here.
                    session = service.open(client, &conn.out);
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
                if !discard(conn, &mut receiver, LENGTH_BYTES + len).await? {
                    return Ok(None);
                }
                conn.out.reply(refusal);
                continue;
            }
            Frame::Needs(bytes) => bytes,
        };
        conn.clone().flush();
        let is_partial = !inbox.bytes().is_empty();
        marks.reader.set(if is_partial { ReaderState::WithinRequest } else { ReaderState::BetweenRequests });
        if !receiver.fill(conn, need).await? {
            return Ok(None);
        }
    }
}

/// Reads and discards the remaining `left` bytes of a rejected request, because some clients cannot handle a response
/// while they are still sending the request. Returns false if the input ends first.
async fn discard(conn: &Rc<Conn>, receiver: &mut Receiver, mut left: usize) -> Result<bool, CloseReason> {
    conn.marks.reader.set(ReaderState::WithinRequest);
    loop {
        let here = receiver.inbox.bytes().len().min(left);
        receiver.inbox.consume(here);
        left -= here;
        if left == 0 {
            return Ok(true);
        }
        if !receiver.fill(conn, LENGTH_BYTES).await? {
            return Ok(false);
        }
    }
}

/// Runs `request`, and flushes the connection's earlier responses if the request has to wait. Those responses may
/// hold memory that the request needs, and the client may be waiting for them.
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
    /// A complete frame of this size, excluding the length prefix.
    Whole(usize),
    /// A frame of this size, excluding the length prefix, that exceeds the limit but can still get an error response.
    TooLarge(usize),
    /// An incomplete frame that needs at least this many bytes in total, including the length prefix.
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
    // Produce has API key 0, and the high byte of its version is 0.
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
