//! Slow links: one that the producers and consumers share, and one between a broker and the rest of the cluster.
//!
//! The brokers' network buffers are made small enough to run out. Invariant: no client is disconnected for being slow.

use engine::node::CoreSizes;
use sim_machine::network::Net;

use super::brokers::Brokers;
use super::features::Feature;

/// The bandwidth of the clients' link outside the fault phase, in bytes per second.
pub(super) const FAST: u64 = 1 << 30;

/// The links and memory budgets of a run with [`Feature::SlowLinks`].
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowLinksPlan {
    client_bytes_per_second: u64,
    broker: usize,
    broker_bytes_per_second: u64,
    buffer_bytes: usize,
}

impl SlowLinksPlan {
    pub(super) fn draw(seed: u64, brokers: usize) -> SlowLinksPlan {
        let mut random = Feature::SlowLinks.random(seed).split();
        SlowLinksPlan {
            client_bytes_per_second: 1 << random.within(14..21),
            broker: random.index(brokers),
            broker_bytes_per_second: 1 << random.within(15..22),
            buffer_bytes: 1 << random.within(15..19),
        }
    }

    pub(super) fn shrink_buffers(&self, sizes: &mut CoreSizes) {
        (sizes.receive_bytes, sizes.copy_bytes) = (self.buffer_bytes, self.buffer_bytes);
    }

    /// Slows the links down until the faults end.
    pub(super) fn start(&self, net: &Net, brokers: &Brokers) {
        net.limit_bandwidth(self.broker, self.broker_bytes_per_second);
        brokers.client_link.bytes_per_second.set(self.client_bytes_per_second);
    }
}
