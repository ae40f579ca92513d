//! Client traffic by topic. It is counted per core and not per replica, so a counter never decreases when a replica
//! moves away. Prometheus would take a decrease for a restart and show a spike.

use std::cell::RefCell;
use std::ops::AddAssign;

use base::TopicId;
use rustc_hash::FxHashMap;

/// The data that clients have produced to and fetched from a topic. Replication is not included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientTraffic {
    /// Records appended for producers, without duplicates.
    pub produced_records: u64,
    /// The total size of the batches appended for producers.
    pub produced_bytes: u64,
    /// Bytes of batches returned to consumers.
    pub fetched_bytes: u64,
}

impl AddAssign for ClientTraffic {
    fn add_assign(&mut self, other: ClientTraffic) {
        self.produced_records += other.produced_records;
        self.produced_bytes += other.produced_bytes;
        self.fetched_bytes += other.fetched_bytes;
    }
}

/// One core's client traffic since startup.
#[derive(Default, Debug)]
pub(in crate::node) struct TopicTraffic(RefCell<FxHashMap<TopicId, ClientTraffic>>);

impl TopicTraffic {
    #[inline]
    pub(in crate::node) fn add_produced(&self, topic: TopicId, produced_records: u64, produced_bytes: u64) {
        *self.0.borrow_mut().entry(topic).or_default() +=
            ClientTraffic { produced_records, produced_bytes, fetched_bytes: 0 };
    }

    pub(in crate::node) fn add_fetched(&self, topic: TopicId, bytes: u64) {
        self.0.borrow_mut().entry(topic).or_default().fetched_bytes += bytes;
    }

    pub(in crate::node) fn get(&self, topic: TopicId) -> Option<ClientTraffic> {
        self.0.borrow().get(&topic).copied()
    }

    pub(in crate::node) fn remove(&self, topic: TopicId) {
        self.0.borrow_mut().remove(&topic);
    }
}
