//! Measures the round trip to each broker. Core 0 does so on its control connections, where no data is queued, and
//! shares the result with the other cores.
//!
//! A saturated link delays heartbeats too. Replication windows grow with the round trip and would lengthen that delay
//! in turn, so the estimate rises only during a pause in bulk transfers.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, Instant, NodeId, planted};

use super::queues::PeerRpc;
use crate::node::context::mailbox::message::{CoreMessage, core_task};

/// The estimate is the minimum of this many heartbeats, which span five seconds.
const SAMPLES_MAX: usize = 10;

/// A smaller change is not worth a message to every core.
const CHANGE_MIN: Duration = Duration::from_millis(2);

/// A backlog on a link produces parts of at least this size.
const BULK_PART_BYTES: usize = 16 * 1024;

/// The time after a bulk transfer by which the samples include one of the idle link.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The latest round trips of one connection.
#[derive(Default)]
pub(super) struct RoundTripSamples(VecDeque<Duration>);

impl RoundTripSamples {
    /// Adds a sample and returns the new estimate.
    pub(super) fn add(&mut self, sample: Duration) -> Duration {
        self.0.truncate(SAMPLES_MAX - 1);
        self.0.push_front(sample);
        self.0.iter().copied().fold(sample, Duration::min)
    }
}

impl<R: Runtime> PeerRpc<R> {
    /// The network's round trip to a broker, or `None` before the first connection.
    #[must_use]
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.round_trips.borrow().get(&node).copied().filter(|_| !planted(Bug::IgnoreRoundTrip))
    }

    /// Records that a part of a message was sent or received.
    pub(super) fn record_transfer(&self, bytes: usize) {
        if bytes >= BULK_PART_BYTES && self.time_since_bulk_transfer() > QUIET_TIME / 10 {
            self.context.node.bulk_transfer_at.store(self.context.monotonic().0, Ordering::Relaxed);
        }
    }

    fn time_since_bulk_transfer(&self) -> Duration {
        self.context.monotonic().since(Instant(self.context.node.bulk_transfer_at.load(Ordering::Relaxed)))
    }

    /// Publishes a new estimate, unless this broker's own traffic may have raised it.
    pub(super) fn update_round_trip(&self, node: NodeId, time: Duration) {
        // No window depends on this use, and a longer route must not make a follower look slow.
        if !planted(Bug::IgnoreRoundTrip) {
            self.context.node.admission.set_round_trip(node, time);
        }

        if self.round_trip(node).is_none_or(|known| time < known)
            || self.time_since_bulk_transfer() > QUIET_TIME
            || planted(Bug::RaiseRoundTripUnderLoad)
        {
            self.publish_round_trip(node, time);
        }
    }

    /// Sets the round trip to a broker on all cores. Call this on core 0.
    fn publish_round_trip(&self, node: NodeId, time: Duration) {
        if self.round_trip(node).is_some_and(|known| known.abs_diff(time) < CHANGE_MIN) {
            return;
        }

        self.round_trips.borrow_mut().insert(node, time);
        for other in (1..self.context.node.cores).map(CoreId) {
            let record = move |peers: &Rc<Self>| {
                peers.round_trips.borrow_mut().insert(node, time);
            };
            self.context.mailbox.send(other, CoreMessage::Run(core_task(record)));
        }
    }
}
