//! Tests spliced sends on loopback, where the receiver's queue refers to the sender's pages until it is read.

use std::cell::{Cell, RefCell};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::{
    AsPiece, CacheUse, Disk, IO_BYTES_MAX, Piece, Pieces, SLAB_BYTES, SOCKET_BUFFERS_BYTES, Slice,
};
use runtime::executor::{ExecutorSettings, IoCounter, RingKind, start};
use runtime::lend::{LentSlice, Loan};
use runtime::send::{Offer, Sender};
use runtime::{CacheBudget, Chunk, DiskSettings, RingDisk};
use rustix::net::sockopt::{set_socket_linger, set_socket_recv_buffer_size, set_socket_send_buffer_size};
use smallvec::{SmallVec, smallvec};

use crate::common::{on, real_dir};
use crate::splicing::can_check_splicing;

const SEND_BYTES: usize = 160 * 1024;
const SLABS: usize = 16;
const CHUNKS_PER_SLAB: usize = SLAB_BYTES / IO_BYTES_MAX;

/// A header on the heap, followed by records.
struct Response<R>(Rc<Vec<u8>>, R);

impl<R: AsPiece> Pieces for Response<R> {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        smallvec![self.0.piece(), self.1.piece()]
    }
}

struct Borrowed(Loan);

impl AsPiece for Borrowed {
    fn piece(&self) -> Piece<'_> {
        self.0.piece(0)
    }
}

struct Connection {
    socket: TcpStream,
    sender: Sender,
    position: Cell<u64>,
    /// Everything that the socket has accepted and the peer has not read.
    expected: RefCell<Vec<u8>>,
}

impl Connection {
    /// Returns a connection and its peer, each with a socket buffer of about `buffer_bytes`.
    fn open(buffer_bytes: usize) -> (Connection, TcpStream) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        set_socket_recv_buffer_size(&listener, buffer_bytes).unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        set_socket_send_buffer_size(&socket, buffer_bytes).unwrap();
        socket.set_nonblocking(true).unwrap();
        socket.set_nodelay(true).unwrap();

        let (peer, _) = listener.accept().unwrap();
        peer.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let sender = Sender::on_this_core();
        (Connection { socket, sender, position: Cell::new(0), expected: RefCell::default() }, peer)
    }

    /// Returns the number of bytes that were spliced.
    fn splice(&self, header: &Rc<Vec<u8>>, records: impl AsPiece + 'static) -> usize {
        let response = Response(Rc::clone(header), records);
        let bytes = response.pieces().concat();
        let offer = Offer { bytes_max: bytes.len(), may_pin: false };

        let sent =
            self.sender.try_send(self.socket.as_fd(), self.position.get(), offer, || response).unwrap_or(0);
        self.position.update(|position| position + sent as u64);
        self.expected.borrow_mut().extend(&bytes[..sent]);
        sent
    }

    fn assert_delivered(&self, peer: &mut TcpStream) {
        let expected = self.expected.take();
        let mut received = vec![0; expected.len()];
        peer.read_exact(&mut received).unwrap();
        assert!(!expected.is_empty() && received == expected, "the peer received other bytes");
    }
}

fn settings() -> ExecutorSettings {
    ExecutorSettings { ring: RingKind::Epoll, ..ExecutorSettings::default() }
}

fn with_cache(test: impl AsyncFnOnce(RingDisk, Arc<CacheBudget>) + Send + 'static) {
    if !can_check_splicing() {
        return;
    }
    on(settings(), real_dir().path(), move |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let budget = Arc::new(CacheBudget::new(SLABS * SLAB_BYTES, 1));
        disk.use_cache(Arc::clone(&budget));
        test(disk, budget).await;
    });
}

/// Returns `count` chunks of cache memory that are filled with `byte`.
async fn chunks(disk: &RingDisk, count: usize, byte: u8) -> Vec<Chunk> {
    let mut chunks = Vec::new();
    while chunks.len() < count {
        match disk.take_cache_buffer(CacheUse::Written, IO_BYTES_MAX) {
            Some(mut buffer) => {
                buffer.fill(byte);
                chunks.push(disk.seal(buffer, IO_BYTES_MAX));
            }
            None => disk.pause().await,
        }
    }
    chunks
}

#[test]
fn bytes_that_a_full_or_reset_socket_refuses_never_reach_another_connection() {
    with_cache(async |disk, _| {
        let header = Rc::new(b"header".to_vec());
        let secret = chunks(&disk, 1, 1).await.remove(0);
        let public = chunks(&disk, 1, 2).await.remove(0);
        let (healthy, mut reader) = Connection::open(1 << 20);

        let (full, mut stalled) = Connection::open(16 * 1024);
        assert!((1..IO_BYTES_MAX).contains(&full.splice(&header, secret.clone())), "the send is partial");
        healthy.splice(&header, public.clone());
        healthy.assert_delivered(&mut reader);

        while full.splice(&header, secret.clone()) > 0 {}
        healthy.splice(&header, public.clone());
        healthy.assert_delivered(&mut reader);
        full.assert_delivered(&mut stalled);

        let (reset, gone) = Connection::open(1 << 20);
        set_socket_linger(&gone, Some(Duration::ZERO)).unwrap();
        drop(gone);
        while reset.splice(&header, secret.clone()) > 0 {}
        healthy.splice(&header, public);
        healthy.assert_delivered(&mut reader);
    });
}

#[test]
fn an_unread_header_stays_intact_while_its_buffer_and_the_pipe_are_reused() {
    with_cache(async |disk, _| {
        let records = Slice::new(chunks(&disk, 1, 1).await.remove(0), 0, SEND_BYTES);
        let mut header = Rc::new(vec![0; 8 * 1024]);
        let (stalled, mut late_reader) = Connection::open(1 << 20);
        stalled.splice(&header, records.clone());

        let (healthy, mut reader) = Connection::open(1 << 20);
        for round in 1..100 {
            Rc::get_mut(&mut header).expect("a spliced send keeps no buffer").fill(round);
            healthy.splice(&header, records.clone());
            healthy.assert_delivered(&mut reader);
        }
        stalled.assert_delivered(&mut late_reader);
    });
}

#[test]
fn a_slab_that_another_core_spliced_gets_new_pages_before_its_reuse() {
    with_cache(async |disk, _| {
        let mut cached = chunks(&disk, SLABS * CHUNKS_PER_SLAB, 1).await;
        let lent = LentSlice::new(&Slice::new(cached[0].clone(), 0, SEND_BYTES));
        let borrower = start(settings(), || async {
            let (connection, peer) = Connection::open(1 << 20);
            let sent = connection.splice(&Rc::default(), Borrowed(Loan::new(vec![lent], || ())));
            (sent, peer)
        });
        let (sent, mut peer) = borrower.unwrap().join().unwrap();

        // The connection has closed, so no hold is left.
        for byte in [2, 3] {
            cached.clear();
            cached = chunks(&disk, SLABS * CHUNKS_PER_SLAB, byte).await;
        }

        let mut received = Vec::new();
        peer.read_to_end(&mut received).unwrap();
        assert!(sent > 0 && received == vec![1; sent], "the peer received changed bytes");
        assert_eq!(IoCounter::SlabRenewals.get(), 1, "the other slabs keep their pages");
    });
}

#[test]
fn a_connection_holds_few_slabs_until_its_peer_sends_another_request() {
    with_cache(async |disk, budget| {
        let cached = chunks(&disk, 3 * CHUNKS_PER_SLAB, 1).await;
        let part_of = |slab: usize| Slice::new(cached[slab * CHUNKS_PER_SLAB].clone(), 0, SEND_BYTES);
        let (connection, mut peer) = Connection::open(1 << 20);
        connection.position.set(SOCKET_BUFFERS_BYTES + 1);

        let is_spliced = [0, 1, 2].map(|slab| connection.splice(&Rc::default(), part_of(slab)) > 0);
        assert_eq!(is_spliced, [true, true, false]);
        assert_eq!((budget.splices().held(), IoCounter::SpliceLimitHits.get()), (2, 1));

        connection.assert_delivered(&mut peer);
        peer.write_all(b"request").unwrap();
        while connection.socket.peek(&mut [0]).is_err() {
            disk.pause().await;
        }
        connection.sender.note_received(connection.socket.as_fd(), connection.position.get());
        assert_eq!(budget.splices().held(), 0);
        assert!(connection.splice(&Rc::default(), part_of(2)) > 0);
    });
}
