//! Sends and receives frames after the handshake, and detects dead connections.
//!
//! An idle connection carries heartbeats, because a power failure or network partition does not close the socket. Both
//! ends of a connection apply the timeout.

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use base::io::{Link, LinkError, Runtime};
use bytes::Bytes;
use cluster::peer::{MalformedFrame, PART_BYTES_MAX, PART_HEADER_BYTES, PeerFrame, encode_part_header};

use super::queues::{Incoming, Outgoing, PeerRpc};

/// How often the connecting broker sends a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A connection is closed after this long without any data. Kafka detects a dead broker after 9 s of missed heartbeats,
/// which leaves partitions without a leader for too long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Once a heartbeat is overdue, the accepting broker checks at a short interval whether a frame is arriving slowly.
const PARTIAL_FRAME_AFTER: Duration = Duration::from_millis(600);
const PARTIAL_FRAME_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The size limit for an acknowledgement frame.
const ACK_BYTES_MAX: usize = 64;

/// The reason that an inter-broker connection closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum DisconnectReason {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("no data received for {IDLE_TIMEOUT:?}")]
    TimedOut,
    #[error("protocol error: {0}")]
    Malformed(#[from] MalformedFrame),
    #[error("replaced by a newer connection")]
    Replaced,
}

/// Returns the output of the future that completes first, and drops the other.
async fn race<T>(a: impl Future<Output = T>, b: impl Future<Output = T>) -> T {
    let (mut a, mut b) = (pin!(a), pin!(b));
    std::future::poll_fn(|cx| match a.as_mut().poll(cx) {
        Poll::Pending => b.as_mut().poll(cx),
        ready => ready,
    })
    .await
}

impl<R: Runtime> PeerRpc<R> {
    /// Sends the messages queued in `outgoing` until the connection closes.
    pub(super) async fn run_outgoing_connection(
        &self,
        outgoing: &Outgoing,
        link: &impl Link,
    ) -> DisconnectReason {
        let (last_received, probe) = (Cell::new(self.context.monotonic()), Cell::new(false));
        let send_loop = async {
            loop {
                let changed = outgoing.changed.wait();
                let next = outgoing.window.borrow_mut().next_part();
                if let Some((place, part)) = next {
                    link.send_shared(&encode_part_header(place), part).await?;
                } else if probe.take() {
                    link.send(&[&PeerFrame::Probe.encode()]).await?;
                } else {
                    changed.await;
                }
            }
        };
        let receive_loop = async {
            loop {
                let frame = link.receive(ACK_BYTES_MAX).await?;
                last_received.set(self.context.monotonic());
                let PeerFrame::Ack { through } = PeerFrame::decode(&frame)? else {
                    return Err(MalformedFrame.into());
                };
                outgoing.window.borrow_mut().on_ack(through)?;
                outgoing.changed.notify();
            }
        };
        let watchdog = async {
            loop {
                self.context.runtime.sleep(HEARTBEAT_INTERVAL).await;
                if self.context.monotonic().since(last_received.get()) > IDLE_TIMEOUT {
                    return Err(DisconnectReason::TimedOut);
                }
                probe.set(true);
                outgoing.changed.notify();
            }
        };
        disconnect_reason(race(watchdog, race(receive_loop, send_loop)).await)
    }

    /// Receives and acknowledges messages until the connection closes.
    pub(super) async fn run_incoming_connection(
        &self,
        incoming: &Rc<Incoming>,
        link: &impl Link,
    ) -> DisconnectReason {
        let (last_received, probed) = (&incoming.last_received, Cell::new(false));
        let receive_loop = async {
            loop {
                let frame = link.receive(PART_HEADER_BYTES + PART_BYTES_MAX).await?;
                last_received.set(self.context.monotonic());
                // A fast sender must not starve the other tasks on this core.
                let work = self.context.begin_work();
                match PeerFrame::decode(&frame)? {
                    PeerFrame::Part { header: place, .. } => {
                        let bytes = Bytes::from(frame).slice(PART_HEADER_BYTES..);
                        self.receive_part(incoming, place, bytes)?;
                    }
                    PeerFrame::Probe => {
                        probed.set(true);
                        incoming.changed.notify();
                    }
                    PeerFrame::Ack { .. } => return Err(MalformedFrame.into()),
                }
                self.context.end_work(work).await;
            }
        };
        let ack_loop = async {
            loop {
                let changed = incoming.changed.wait();
                if incoming.is_closed.get() {
                    return Err(DisconnectReason::Replaced);
                }
                let now = self.context.monotonic();
                if probed.take() || incoming.intake.borrow().is_ack_due(now) {
                    let through = incoming.intake.borrow_mut().acknowledge(now);
                    link.send(&[&PeerFrame::Ack { through }.encode()]).await?;
                } else {
                    changed.await;
                }
            }
        };
        let watchdog = async {
            // The byte count at the previous check, and the time of the last frame before it.
            let mut checked = None;
            loop {
                let (now, last) = (self.context.monotonic(), last_received.get());
                let silence = now.since(last);
                if silence < PARTIAL_FRAME_AFTER {
                    self.context.runtime.sleep(PARTIAL_FRAME_AFTER - silence).await;
                    continue;
                }
                let arrived = link.arrived_bytes();
                if checked.is_some_and(|(bytes, then)| then == last && bytes != arrived) {
                    // A large frame is arriving over a slow link. The sender's heartbeats are queued behind it, so
                    // respond as if one had arrived.
                    last_received.set(now);
                    probed.set(true);
                    incoming.changed.notify();
                } else if silence >= IDLE_TIMEOUT {
                    return Err(DisconnectReason::TimedOut);
                }
                checked = Some((arrived, last_received.get()));
                // Do not sleep past the deadline, because any delay here adds to the failover time.
                let remaining = IDLE_TIMEOUT - now.since(last_received.get());
                self.context.runtime.sleep(remaining.min(PARTIAL_FRAME_CHECK_INTERVAL)).await;
            }
        };
        disconnect_reason(race(watchdog, race(ack_loop, receive_loop)).await)
    }
}

fn disconnect_reason(result: Result<std::convert::Infallible, DisconnectReason>) -> DisconnectReason {
    match result {
        Err(reason) => reason,
    }
}
