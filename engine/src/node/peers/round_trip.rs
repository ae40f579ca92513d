//! Measures the round trip to each broker. Core 0 does so on its control connections, where no data is queued, and
//! shares the result with the other cores.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, NodeId};

use super::queues::PeerRpc;
use crate::node::mailbox::message::{CoreMessage, core_task};

/// The estimate is the minimum of this many heartbeats, which span five seconds.
const SAMPLES_MAX: usize = 10;

/// A smaller change is not worth a message to every core.
const CHANGE_MIN: Duration = Duration::from_millis(2);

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
    /// The network's round trip to a broker, or `None` before the first connection. For an older release, it is
    /// estimated from the handshake.
    #[must_use]
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.round_trips.borrow().get(&node).copied()
    }

    /// Sets the round trip to a broker on all cores. Call this on core 0.
    pub(super) fn publish_round_trip(&self, node: NodeId, time: Duration) {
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
