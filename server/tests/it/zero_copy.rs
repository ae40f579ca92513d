//! Tests zero-copy sends on loopback sockets. On loopback, the kernel copies the data only on delivery, so a stalled
//! reader still pins the sender's buffers.

use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use base::io::{Address, Link, Network, Piece, Pieces};
use futures_util::FutureExt;
use futures_util::future::join;
use runtime::executor::{
    ExecutorSettings, IoCounter, RingKind, StartError, ZeroCopyMode, ring_kind, sleep, start,
    zero_copy_pinned_bytes,
};
use runtime::send::Offer;
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use server::net::socket::{RingSocket, Socket, bind};
use server::peer::{PeerLink, PeerNetwork};
use smallvec::SmallVec;

use crate::harness::{PATIENCE, can_check_io_uring};

const POOL_BYTES: usize = 2 << 20;
const SEND_BYTES: usize = 64 * 1024;

/// A frame size that exceeds the socket buffers of both ends.
const FRAME_BYTES: usize = 12 << 20;

#[derive(Clone)]
struct Payload(Rc<Vec<u8>>);

impl Payload {
    fn new(len: usize) -> Payload {
        Payload(Rc::new((0..len).map(|at| (at % 251) as u8).collect()))
    }
}

impl Pieces for Payload {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        self.0.chunks(self.0.len().div_ceil(3)).map(Piece::from).collect()
    }
}

fn on_ring<F: Future<Output = ()> + 'static>(ring: RingKind, zero_copy: ZeroCopyMode, test: fn() -> F) {
    let settings =
        ExecutorSettings { pool_bytes: POOL_BYTES, ring, zero_copy, ..ExecutorSettings::default() };
    let started = start(settings, test);
    if ring == RingKind::Epoll || can_check_io_uring("zero-copy sends") {
        started.unwrap().join().expect("the test passes");
    } else {
        assert!(matches!(started, Err(StartError::IoUring(_))));
    }
}

fn forced<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    on_ring(RingKind::Own, ZeroCopyMode::Always, test);
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(1)).await;
    }
}

/// Returns a sender, and a reader whose receive buffer is smaller than one send.
fn connect() -> (RingSocket, TcpStream) {
    connect_with_buffer(SEND_BYTES / 4)
}

fn connect_with_buffer(receive_bytes: usize) -> (RingSocket, TcpStream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    set_socket_recv_buffer_size(&listener, receive_bytes).unwrap();
    let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    set_socket_send_buffer_size(&sender, POOL_BYTES).unwrap();
    let (reader, _) = listener.accept().unwrap();
    reader.set_read_timeout(Some(PATIENCE)).unwrap();
    (RingSocket::adopt(sender.into()), reader)
}

fn offer(bytes_max: usize) -> Offer {
    Offer { bytes_max, may_pin: true }
}

/// Tries one zero-copy send, and returns a handle that shows whether its buffer is still alive.
fn send(socket: &RingSocket) -> Option<Weak<Vec<u8>>> {
    let payload = Payload::new(SEND_BYTES);
    let buffer = Rc::downgrade(&payload.0);
    assert_eq!(socket.try_send_zero_copy(offer(SEND_BYTES), || payload)?, SEND_BYTES);
    Some(buffer)
}

fn receive(reader: &mut TcpStream) {
    let mut bytes = vec![0; SEND_BYTES];
    reader.read_exact(&mut bytes).unwrap();
    assert!(bytes == *Payload::new(SEND_BYTES).0, "the bytes changed in flight");
}

async fn links() -> (PeerLink, PeerLink) {
    let (addr, mut sockets) = bind((Ipv4Addr::LOCALHOST, 0).into(), 1).unwrap();
    let network = PeerNetwork::listen(vec![sockets.remove(0)], None).unwrap();
    let sender = network.dial(&Address { host: addr.ip().to_string(), port: addr.port() }).await.unwrap();
    (sender, network.accept().await)
}

#[test]
fn a_zero_copy_buffer_is_pinned_until_delivery_even_after_close() {
    forced(|| async {
        let (socket, mut reader) = connect();
        let buffer = send(&socket).expect("zero-copy sends need Linux 6.2");
        assert_eq!(socket.hand_over().unwrap_err().kind(), ErrorKind::ResourceBusy);
        socket.close();
        sleep(Duration::from_millis(20)).await;
        assert_eq!((buffer.strong_count(), zero_copy_pinned_bytes()), (1, SEND_BYTES));
        receive(&mut reader);
        socket.until_released().await;
        assert_eq!((buffer.strong_count(), zero_copy_pinned_bytes()), (0, 0));
    });
}

#[test]
fn a_connection_that_finds_memory_short_pins_less() {
    forced(|| async {
        let (socket, mut reader) = connect();
        let sends = std::iter::from_fn(|| send(&socket)).count();
        assert!((0..2).all(|_| send(&socket).is_none()));
        (0..sends).for_each(|_| receive(&mut reader));
        until("the buffers are released", || zero_copy_pinned_bytes() == 0).await;

        let send_all = || socket.try_send_zero_copy(offer(POOL_BYTES), || Payload::new(POOL_BYTES));
        assert_eq!(send_all(), Some(SEND_BYTES / 2));
        while send_all().is_some() {}
        assert!(zero_copy_pinned_bytes() < 3 * SEND_BYTES, "the socket accepts few unsent bytes");
    });
}

#[test]
fn stalled_readers_share_one_allowance_and_do_not_make_others_copy() {
    forced(|| async {
        let [first, second, third] = [connect(), connect(), connect()];
        let fill = |socket| std::iter::from_fn(|| send(socket)).count() * SEND_BYTES;
        assert_eq!([&first.0, &second.0, &third.0].map(fill), [POOL_BYTES / 8, 0, 0]);
        assert_eq!(IoCounter::ZeroCopyLimitHits.get(), 3);

        // A new connection's receive window is at most 64 KiB.
        let (healthy, _reader) = connect_with_buffer(POOL_BYTES);
        let half = || Payload::new(SEND_BYTES / 2);
        assert_eq!(healthy.try_send_zero_copy(offer(SEND_BYTES / 2), half), Some(SEND_BYTES / 2));

        drop(first.0);
        until("the buffers are released", || zero_copy_pinned_bytes() == 0).await;
        assert!(send(&third.0).is_some());
    });
}

#[test]
fn kernel_copy_disables_zero_copy_only_for_that_connection_in_auto_mode() {
    async fn sends_after_report() -> bool {
        let (socket, mut reader) = connect();
        send(&socket).unwrap();
        receive(&mut reader);
        socket.until_released().await;
        assert_eq!(IoCounter::ZeroCopyBytesCopied.get(), SEND_BYTES as u64);
        assert!(send(&connect().0).is_some());
        send(&socket).is_some()
    }
    on_ring(RingKind::Own, ZeroCopyMode::Auto, || async { assert!(!sends_after_report().await) });
    forced(|| async { assert!(sends_after_report().await) });
}

#[test]
fn never_mode_and_the_fallback_backends_use_plain_sends() {
    for (ring, mode) in [
        (RingKind::Own, ZeroCopyMode::Never),
        (RingKind::Plain, ZeroCopyMode::Always),
        (RingKind::Glommio, ZeroCopyMode::Always),
        (RingKind::Epoll, ZeroCopyMode::Always),
    ] {
        on_ring(ring, mode, || async { assert!(send(&connect().0).is_none()) });
    }
}

#[test]
fn zero_copy_is_not_tried_again_on_a_socket_that_rejects_it() {
    forced(|| async {
        // Unix sockets do not support zero-copy sends.
        let (sender, _reader) = UnixStream::pair().unwrap();
        let (socket, payload) = (RingSocket::adopt(sender.into()), Payload::new(SEND_BYTES));
        for _ in 0..2 {
            assert_eq!(socket.try_send_zero_copy(offer(SEND_BYTES), || payload.clone()), None);
        }
        assert_eq!(IoCounter::ZeroCopyUnsupported.get(), 1);
        until("the buffer is released", || Rc::strong_count(&payload.0) == 1).await;
    });
}

#[test]
fn a_frame_arrives_intact_after_partial_sends() {
    on_ring(RingKind::of_kernel(), ZeroCopyMode::Always, || async {
        let ((sender, receiver), payload) = (links().await, Payload::new(FRAME_BYTES));
        let (sent, frame) =
            join(sender.send_shared(b"head", payload.clone()), receiver.receive(usize::MAX)).await;
        assert_eq!(sent, Ok(()));
        assert!(frame.unwrap() == [&b"head"[..], &payload.0[..]].concat());
        let (zero_copy, copied) = (IoCounter::ZeroCopyBytes.get(), IoCounter::SocketBytesCopied.get());
        assert_eq!(zero_copy > 0, ring_kind() == RingKind::Own);
        assert_eq!(zero_copy + copied, FRAME_BYTES as u64 + 8);
    });
}

#[test]
fn a_cancelled_send_pins_its_buffer_until_the_kernel_releases_it() {
    forced(|| async {
        let ((sender, _stalled), payload) = (links().await, Payload::new(FRAME_BYTES));
        assert!(sender.send_shared(b"head", payload.clone()).now_or_never().is_none());
        drop(sender);
        assert!(Rc::strong_count(&payload.0) > 1);
        until("the buffer is released", || Rc::strong_count(&payload.0) == 1).await;
    });
}
