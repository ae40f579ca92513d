//! The contract of [`base::io::Network`], as named scenarios between two endpoints.
//! `engine/sim/tests/scenarios/contract.rs` runs them on the simulated network, and `server/tests/it/peers.rs` on real
//! sockets.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use base::io::{Address, Link, LinkError, Network};

use crate::world::both;

/// Two endpoints of a network.
pub struct EndpointPair<N> {
    /// The connecting endpoint.
    pub here: N,
    /// The accepting endpoint.
    pub there: N,
    /// The address of the accepting endpoint.
    pub address: Address,
    /// An address without a listener.
    pub nowhere: Address,
}

/// A receive limit above the size of any frame in these scenarios.
const BYTES_MAX: usize = 8 << 20;

/// Calls a macro with the list of all scenarios.
#[macro_export]
macro_rules! for_each_link_scenario {
    ($then:ident $(, $extra:path)?) => {
        $then! { $($extra;)?
            frames_arrive_whole_and_in_order_both_ways,
            connecting_without_a_listener_fails,
            eof_follows_the_last_frame_and_repeats,
            oversized_frame_is_rejected_but_not_consumed,
            cancelled_receive_consumes_no_frame,
            stalled_receiver_blocks_the_sender,
            cancelled_send_closes_the_connection_without_a_partial_frame,
            sending_to_a_closed_peer_fails,
            connection_works_after_moving_to_another_core,
            old_connection_still_delivers_after_a_new_one_opens,
        }
    };
}

macro_rules! dispatch {
    ($($name:ident,)*) => {
        /// Runs the scenario called `name`.
        ///
        /// # Panics
        /// If the network violates the contract, or the scenario does not exist.
        pub async fn run<N: Network>(name: &str, ends: EndpointPair<N>) {
            match name {
                $(stringify!($name) => $name(&ends).await,)*
                other => panic!("no scenario {other}"),
            }
        }
    };
}

for_each_link_scenario!(dispatch);

impl<N: Network> EndpointPair<N> {
    /// Opens a connection, and returns its connecting and accepting ends.
    async fn connect(&self) -> (N::Link, N::Link) {
        let (ours, theirs) = both(self.here.dial(&self.address), self.there.accept()).await;
        (ours.expect("somebody listens"), theirs)
    }
}

/// Returns a frame of `len` bytes whose contents depend on `number`.
fn frame(number: usize, len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8 ^ (number % 241) as u8).collect()
}

async fn send<L: Link>(link: &L, frame: &[u8]) {
    link.send(&[frame]).await.expect("a connection");
}

async fn receive<L: Link>(link: &L) -> Vec<u8> {
    link.receive(BYTES_MAX).await.expect("a frame")
}

/// Returns the output of the future that completes first, and drops the other.
async fn first<A, B>(a: impl Future<Output = A>, b: impl Future<Output = B>) -> Result<A, B> {
    let (mut a, mut b) = (pin!(a), pin!(b));
    poll_fn(|cx| match a.as_mut().poll(cx) {
        Poll::Ready(value) => Poll::Ready(Ok(value)),
        Poll::Pending => b.as_mut().poll(cx).map(Err),
    })
    .await
}

/// Polls `job` once and returns its output. Drops it if it is not ready.
async fn at_once<T>(job: impl Future<Output = T>) -> Option<T> {
    first(job, async {}).await.ok()
}

/// Sends frames of `len` bytes until a send blocks, and cancels that send. Returns the number of completed sends.
async fn fill<L: Link>(link: &L, len: usize) -> usize {
    for number in 0.. {
        match at_once(link.send(&[&frame(number, len)])).await {
            Some(sent) => sent.expect("a connection"),
            None => return number,
        }
    }
    unreachable!("memory ends before numbers do")
}

async fn frames_arrive_whole_and_in_order_both_ways<N: Network>(ends: &EndpointPair<N>) {
    let sizes = [1, 0, 100, 5_000, 3 << 20, 7, 300_000];
    let (ours, theirs) = ends.connect().await;
    assert!(!ours.peer().is_empty() && !theirs.peer().is_empty());
    for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
        let sends = async {
            for (number, len) in sizes.into_iter().enumerate() {
                let bytes = frame(number, len);
                // Use more parts than the kernel accepts in one vectored write.
                let parts: Vec<&[u8]> = bytes.chunks(1 + len / 2_000).collect();
                from.send(&parts).await.expect("a connection");
            }
        };
        let receives = async {
            for (number, len) in sizes.into_iter().enumerate() {
                assert!(receive(to).await == frame(number, len), "frame {number}");
            }
        };
        both(sends, receives).await;
    }
}

async fn connecting_without_a_listener_fails<N: Network>(ends: &EndpointPair<N>) {
    let error = ends.here.dial(&ends.nowhere).await.err().expect("nobody is there");
    assert!(matches!(error, LinkError::Unreachable(_)), "{error:?}");
}

async fn eof_follows_the_last_frame_and_repeats<N: Network>(ends: &EndpointPair<N>) {
    let (ours, theirs) = ends.connect().await;
    for number in 0..3 {
        send(&ours, &frame(number, 1_000)).await;
    }
    drop(ours);
    for number in 0..3 {
        assert!(receive(&theirs).await == frame(number, 1_000));
    }
    assert_eq!(theirs.receive(BYTES_MAX).await, Err(LinkError::Ended));
    assert_eq!(theirs.receive(BYTES_MAX).await, Err(LinkError::Ended));
}

async fn oversized_frame_is_rejected_but_not_consumed<N: Network>(ends: &EndpointPair<N>) {
    let (ours, theirs) = ends.connect().await;
    send(&ours, &frame(0, 101)).await;
    assert_eq!(theirs.receive(100).await, Err(LinkError::TooLong(101)));
    assert_eq!(theirs.receive(100).await, Err(LinkError::TooLong(101)));
    assert!(theirs.receive(101).await == Ok(frame(0, 101)));
}

async fn cancelled_receive_consumes_no_frame<N: Network>(ends: &EndpointPair<N>) {
    let (ours, theirs) = ends.connect().await;
    let (other, signals) = ends.connect().await;
    assert!(at_once(theirs.receive(BYTES_MAX)).await.is_none());
    for number in 0..20 {
        let bytes = frame(number, 200_000);
        let sends = async {
            both(send(&ours, &bytes), send(&other, b"now")).await;
        };
        let receives = async {
            let got = match first(theirs.receive(BYTES_MAX), signals.receive(BYTES_MAX)).await {
                Ok(got) => {
                    receive(&signals).await;
                    got.expect("a frame")
                }
                Err(_) => receive(&theirs).await,
            };
            assert!(got == bytes, "frame {number}");
        };
        both(sends, receives).await;
    }
}

async fn stalled_receiver_blocks_the_sender<N: Network>(ends: &EndpointPair<N>) {
    const LEN: usize = 60_000;
    let (ours, theirs) = ends.connect().await;
    let (mut sent, mut waits) = (0, false);
    while !waits {
        let bytes = frame(sent, LEN);
        let parts = [bytes.as_slice()];
        let mut sends = pin!(ours.send(&parts));
        waits = poll_fn(|cx| Poll::Ready(sends.as_mut().poll(cx).is_pending())).await;
        sent += 1;
        if waits {
            // The blocked send resumes once the receiver drains the connection.
            let receives = async {
                for number in 0..sent {
                    assert!(receive(&theirs).await == frame(number, LEN), "frame {number}");
                }
            };
            both(async { sends.await.expect("a connection") }, receives).await;
        }
    }
    assert!(sent > 1, "something is taken ahead");
}

async fn cancelled_send_closes_the_connection_without_a_partial_frame<N: Network>(ends: &EndpointPair<N>) {
    const LEN: usize = 60_000;
    let (ours, theirs) = ends.connect().await;
    let sent = fill(&ours, LEN).await;
    assert_eq!(ours.send(&[b"more"]).await, Err(LinkError::Ended));
    for number in 0..sent {
        assert!(receive(&theirs).await == frame(number, LEN), "frame {number} of {sent}");
    }
    assert_eq!(theirs.receive(BYTES_MAX).await, Err(LinkError::Ended));
}

async fn sending_to_a_closed_peer_fails<N: Network>(ends: &EndpointPair<N>) {
    let (ours, theirs) = ends.connect().await;
    drop(theirs);
    // The remaining end sees the connection close, and its later sends are lost.
    assert_eq!(ours.receive(BYTES_MAX).await, Err(LinkError::Ended));
    let (other, signals) = ends.connect().await;
    for _ in 0..100 {
        if ours.send(&[b"hello?"]).await.is_err() {
            assert_eq!(ours.send(&[b"hello?"]).await, Err(LinkError::Ended), "it stays gone");
            return;
        }
        both(send(&other, b"time"), receive(&signals)).await;
    }
    panic!("a hundred frames were sent to nobody");
}

async fn connection_works_after_moving_to_another_core<N: Network>(ends: &EndpointPair<N>) {
    let (ours, theirs) = ends.connect().await;
    assert!(at_once(theirs.receive(BYTES_MAX)).await.is_none());
    send(&ours, &frame(0, 1_000)).await;
    send(&ours, &frame(1, 100_000)).await;
    assert!(receive(&theirs).await == frame(0, 1_000));
    let moved = <N::Link as Link>::adopt(theirs.hand_over().expect("a descriptor"));
    assert!(receive(&moved).await == frame(1, 100_000));
    send(&moved, b"here").await;
    assert_eq!(receive(&ours).await, b"here");
}

async fn old_connection_still_delivers_after_a_new_one_opens<N: Network>(ends: &EndpointPair<N>) {
    let (old, old_end) = ends.connect().await;
    send(&old, b"old").await;
    drop(old);
    let (new, new_end) = ends.connect().await;
    send(&new, b"new").await;
    assert_eq!(receive(&new_end).await, b"new");
    assert_eq!(receive(&old_end).await, b"old");
    assert_eq!(old_end.receive(BYTES_MAX).await, Err(LinkError::Ended));
}
