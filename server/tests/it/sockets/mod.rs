//! Contract tests for `server::net::socket`. Each rule is a separate test on its own loopback sockets.
//!
//! The rules use only the [`Listener`] and [`Socket`] traits. To test another backend, add a line at the end of this
//! file, with a function that runs a task on that backend's executor.

mod lifecycle;
mod receiving;
mod sending;

use std::io::{IoSlice, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use runtime::executor::{ExecutorSettings, RingKind, start};
use server::net::socket::{Listener, RingListener, Socket, bind};

use crate::harness::PATIENCE;

/// A listener and its address.
struct Port<L> {
    listener: L,
    addr: SocketAddr,
}

impl<L: Listener> Port<L> {
    fn open() -> Port<L> {
        let (addr, mut doors) = bind((Ipv4Addr::LOCALHOST, 0).into(), 1).expect("a free port");
        Port { listener: L::listen(doors.remove(0), 16).expect("a listener"), addr }
    }

    /// Connects a client without accepting the connection.
    fn client(&self) -> TcpStream {
        let client = TcpStream::connect(self.addr).expect("the kernel takes it");
        client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        client.set_write_timeout(Some(PATIENCE)).expect("a timeout");
        client
    }

    /// Connects a client, accepts it, and returns both ends.
    async fn pair(&self) -> (L::Socket, TcpStream) {
        let theirs = self.client();
        let (ours, peer) = self.listener.accept().await.expect("a connection");
        assert_eq!(peer, theirs.local_addr().expect("an address"));
        (ours, theirs)
    }
}

/// Returns `len` bytes of a test pattern, starting at position `from`. Nearby positions have different values.
fn row(from: usize, len: usize) -> Vec<u8> {
    (from..from + len).map(|at| (at % 251) as u8 ^ (at / 251) as u8).collect()
}

/// Waits for data and returns at most `len` bytes.
async fn some(socket: &impl Socket, len: usize) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let n = std::future::poll_fn(|cx| socket.poll_receive(cx, &mut bytes)).await?;
    bytes.truncate(n);
    Ok(bytes)
}

/// Reads `len` bytes, or fewer if the input ends first.
async fn all(socket: &impl Socket, len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < len {
        let more = some(socket, (len - bytes.len()).min(64 * 1024)).await.expect("a connection");
        if more.is_empty() {
            break;
        }
        bytes.extend(more);
    }
    bytes
}

/// The byte that the peer appends to report that it reached the end of its input.
const END: u8 = b'.';

/// Returns everything that the peer has read. See [`reads_to_end`].
async fn rest(heard: &impl Socket) -> Vec<u8> {
    let mut bytes = all(heard, usize::MAX).await;
    assert_eq!(bytes.pop(), Some(END), "the peer saw no end");
    bytes
}

/// Polls a receive once, and returns whether it would wait.
async fn waits_for_input(socket: &impl Socket) -> bool {
    std::future::poll_fn(|cx| socket.poll_receive(cx, &mut [0; 8]).is_pending().into()).await
}

async fn send_when_ready(socket: &impl Socket, bytes: &[u8]) -> std::io::Result<usize> {
    std::future::poll_fn(|cx| socket.poll_send(cx, &[IoSlice::new(bytes)])).await
}

/// Sends the test pattern until the send buffer is full. Returns the number of bytes sent.
fn fill(socket: &impl Socket) -> usize {
    let mut sent = 0;
    loop {
        match socket.send(&[IoSlice::new(&row(sent, 64 * 1024))]) {
            Ok(n) => sent += n,
            Err(error) => {
                assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
                return sent;
            }
        }
    }
}

/// Spawns a thread that reads `theirs` to the end, and returns a second connection over which the thread sends back
/// the data. Joining the thread to get the data would block the executor.
async fn reads_to_end<L: Listener>(port: &Port<L>, mut theirs: TcpStream) -> L::Socket {
    let (heard, mut tells) = port.pair().await;
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        theirs.read_to_end(&mut bytes)?;
        bytes.push(END);
        tells.write_all(&bytes)
    });
    heard
}

/// Generates one `#[test]` for each contract rule.
macro_rules! socket_contract_tests {
    ($listener:ty, $run:path) => {
        socket_contract_tests! { $listener, $run;
            lifecycle: connections_are_accepted_in_order,
            lifecycle: accepting_waits_for_a_client,
            lifecycle: outbound_connection_sends_and_receives,
            lifecycle: connecting_to_a_closed_port_is_refused,
            lifecycle: dropping_a_socket_sends_eof_to_the_peer,
            lifecycle: close_wakes_pending_receive_and_send,
            lifecycle: connection_works_after_hand_over,
            receiving: receive_without_data_would_block,
            receiving: bytes_arrive_in_order_for_any_receive_size,
            receiving: cancelled_receive_consumes_no_bytes,
            receiving: eof_follows_the_data_and_repeats,
            receiving: sending_works_after_the_peer_half_closes,
            receiving: stop_receiving_returns_eof_and_still_allows_sending,
            receiving: connection_reset_is_an_error,
            sending: vectored_sends_arrive_in_order,
            sending: send_reports_only_the_bytes_that_fit_in_the_buffer,
            sending: blocked_send_resumes_when_the_peer_reads,
            sending: sent_bytes_arrive_after_close,
            sending: sending_to_a_closed_peer_fails,
            sending: receive_and_send_can_wait_concurrently,
        }
    };
    ($listener:ty, $run:path; $($of:ident: $rule:ident,)*) => {
        $(#[test]
        fn $rule() {
            $run(|| $of::$rule(Port::<$listener>::open()));
        })*
    };
}

/// Runs `rule` on a broker executor, once for each available I/O backend.
fn on_ring<F: Future<Output = ()> + 'static>(rule: impl FnOnce() -> F + Copy + Send + 'static) {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { pool_bytes: 2 << 20, ring, ..ExecutorSettings::default() };
        let holds = start(settings, rule).expect("an executor").join();
        assert!(holds.is_ok(), "the rule does not hold on {ring:?}");
    }
}

socket_contract_tests!(RingListener, on_ring);
