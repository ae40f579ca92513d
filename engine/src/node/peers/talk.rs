//! What goes over a connection once both sides have greeted, and when it counts as dead.
//!
//! A connection that carries nothing is probed, since a machine that lost its power, or a cut network, never says that it is
//! gone. Each direction is watched from both ends.

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use super::post::{Incoming, Outgoing};
use crate::io::{Link, LinkError, Runtime};
use crate::node::core::Core;
use crate::peer::{Frame, Malformed, PART_BYTES_MAX, PART_HEAD_BYTES, part_head};

/// How often who dialled asks whether the other side is there.
const PROBE_EVERY: Duration = Duration::from_millis(500);

/// A connection on which nothing is heard for so long is dead. Kafka's brokers notice after 9 s, by their heartbeats to the
/// controller; a partition without a leader for that long is what a cluster is there to avoid.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// The longest answer to who dialled, bytes.
const ANSWER_BYTES_MAX: usize = 64;

/// Why a connection ended.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Over {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("nothing was heard for {SILENT_AFTER:?}")]
    Silent,
    #[error("{0} came")]
    Malformed(#[from] Malformed),
    #[error("another connection took its place")]
    Replaced,
}

/// The first of these to end; the other is given up.
async fn first<T>(a: impl Future<Output = T>, b: impl Future<Output = T>) -> T {
    let (mut a, mut b) = (pin!(a), pin!(b));
    std::future::poll_fn(|cx| match a.as_mut().poll(cx) {
        Poll::Pending => b.as_mut().poll(cx),
        ready => ready,
    })
    .await
}

impl<R: Runtime> Core<R> {
    /// Sends what `outgoing` has over a connection, until that ends.
    pub(super) async fn tell(&self, outgoing: &Outgoing, link: &impl Link) -> Over {
        let (heard, probe) = (Cell::new(self.monotonic()), Cell::new(false));
        let sends = async {
            loop {
                let changed = outgoing.changed.wait();
                let next = outgoing.window.borrow_mut().next_part();
                if let Some((place, part)) = next {
                    let (head, mut pieces) = (part_head(place), part.pieces());
                    pieces.insert(0, &head);
                    link.send(&pieces).await?;
                } else if probe.take() {
                    link.send(&[&Frame::Probe.encode()]).await?;
                } else {
                    changed.await;
                }
            }
        };
        let receives = async {
            loop {
                let frame = link.receive(ANSWER_BYTES_MAX).await?;
                heard.set(self.monotonic());
                let Frame::Ack { through } = Frame::decode(&frame)? else { return Err(Malformed.into()) };
                outgoing.window.borrow_mut().acknowledged(through)?;
                outgoing.changed.notify();
            }
        };
        let watches = async {
            loop {
                self.runtime.sleep(PROBE_EVERY).await;
                if self.monotonic().since(heard.get()) > SILENT_AFTER {
                    return Err(Over::Silent);
                }
                probe.set(true);
                outgoing.changed.notify();
            }
        };
        ended(first(watches, first(receives, sends)).await)
    }

    /// Takes in what comes over a connection, until that ends.
    pub(super) async fn hear(&self, incoming: &Rc<Incoming>, link: &impl Link) -> Over {
        let (heard, probed) = (&incoming.heard, Cell::new(false));
        let receives = async {
            loop {
                let frame = link.receive(PART_HEAD_BYTES + PART_BYTES_MAX).await?;
                heard.set(self.monotonic());
                // Whoever sends fast has the core no longer than others.
                let work = self.begin_work();
                match Frame::decode(&frame)? {
                    Frame::Part { place, .. } => {
                        let bytes = Bytes::from(frame).slice(PART_HEAD_BYTES..);
                        self.peers.take_in(incoming, place, bytes)?;
                    }
                    Frame::Probe => {
                        probed.set(true);
                        incoming.changed.notify();
                    }
                    Frame::Ack { .. } => return Err(Malformed.into()),
                }
                self.fair(work).await;
            }
        };
        let answers = async {
            loop {
                let changed = incoming.changed.wait();
                if incoming.is_over.get() {
                    return Err(Over::Replaced);
                }
                let now = self.monotonic();
                if probed.take() || incoming.intake.borrow().is_due(now) {
                    let through = incoming.intake.borrow_mut().acknowledge(now);
                    link.send(&[&Frame::Ack { through }.encode()]).await?;
                } else {
                    changed.await;
                }
            }
        };
        let watches = async {
            loop {
                // To the moment: a failover begins with this.
                match SILENT_AFTER.saturating_sub(self.monotonic().since(heard.get())) {
                    Duration::ZERO => return Err(Over::Silent),
                    left => self.runtime.sleep(left).await,
                }
            }
        };
        ended(first(watches, first(answers, receives)).await)
    }
}

fn ended(result: Result<std::convert::Infallible, Over>) -> Over {
    match result {
        Err(over) => over,
    }
}
