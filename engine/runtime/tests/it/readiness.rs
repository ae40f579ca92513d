//! Tests of waiting for a socket, on every backend that does so itself.

use std::future::poll_fn;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, poll_immediate, select};
use runtime::executor::{ExecutorSettings, IoCounter, Readiness, RingKind, ring_kind, sleep, start};

/// Only keeps a lost event from hanging the test.
const TIMEOUT: Duration = Duration::from_secs(30);

struct Connection {
    readiness: Readiness,
    socket: TcpStream,
}

impl Connection {
    fn new(socket: TcpStream) -> Connection {
        socket.set_nonblocking(true).unwrap();
        socket.set_nodelay(true).unwrap();
        Connection { readiness: Readiness::to_receive(), socket }
    }

    async fn until_ready(&self) {
        poll_fn(|cx| self.readiness.poll(self.socket.as_fd(), cx)).await;
    }

    /// Starts the poll, and lets the core submit it.
    async fn arm(&self) {
        assert!(poll_immediate(self.until_ready()).await.is_none());
        sleep(Duration::from_millis(1)).await;
    }

    /// Waits before it reads, as a connection does after a short read.
    async fn receive(&self) -> usize {
        loop {
            let (ready, timeout) = (pin!(self.until_ready()), pin!(sleep(TIMEOUT)));
            assert!(matches!(select(ready, timeout).await, Either::Left(_)), "an event was lost");
            if let Ok(bytes) = (&self.socket).read(&mut [0; 64]) {
                return bytes;
            }
        }
    }
}

fn with_connections<F: Future<Output = ()> + 'static>(test: fn(Connection, Connection) -> F) {
    for ring in RingKind::available().into_iter().filter(|ring| *ring != RingKind::Glommio) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dialed = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();

        let job = move || async move { test(Connection::new(accepted), Connection::new(dialed)).await };
        start(ExecutorSettings { ring, ..ExecutorSettings::default() }, job).unwrap().join().unwrap();
    }
}

#[test]
fn one_poll_serves_all_messages_where_the_kernel_allows_it() {
    with_connections(|local, mut peer| async move {
        for _ in 0..100 {
            peer.socket.write_all(b"ping").unwrap();
            assert_eq!(local.receive().await, 4);
        }

        let recent_ring: Result<io_uring::IoUring, _> =
            io_uring::IoUring::builder().setup_single_issuer().setup_defer_taskrun().build(1);
        let stays_armed = ring_kind() == RingKind::Own && recent_ring.is_ok();
        assert_eq!(IoCounter::SocketPolls.get(), if stays_armed { 1 } else { 100 });
    });
}

#[test]
fn the_end_of_input_is_seen_when_it_arrives_with_the_last_message() {
    with_connections(|local, mut peer| async move {
        local.arm().await;
        peer.socket.write_all(b"last").unwrap();
        drop(peer);

        for expected in [4, 0, 0] {
            assert_eq!(local.receive().await, expected);
        }
    });
}

#[test]
fn a_socket_closes_although_its_last_event_was_never_taken() {
    with_connections(|mut local, mut peer| async move {
        local.arm().await;
        peer.socket.write_all(b"ping").unwrap();
        sleep(Duration::from_millis(1)).await;

        // Unread data would turn the close into a reset.
        local.socket.set_nonblocking(false).unwrap();
        local.socket.read_exact(&mut [0; 4]).unwrap();
        drop(local);
        assert_eq!(peer.receive().await, 0);
    });
}
