//! The producers' side of the data check: the sequence numbers that each producer sent to each partition.

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::sequence_set::SequenceSet;

/// The maximum number of send time samples that are kept per producer and partition.
const SEND_TIMES_MAX: usize = 64;

/// The records that one producer sent to one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SentSequences {
    /// The sequence of the next record.
    pub next: u64,
    /// Records that were rejected or never acknowledged. They may or may not be in the log.
    #[serde(default, skip_serializing_if = "SequenceSet::is_empty")]
    pub unsure: SequenceSet,
    /// Records that were retried without idempotence. Later records may overtake them, as with any Kafka producer.
    #[serde(default, skip_serializing_if = "SequenceSet::is_empty")]
    pub unordered: SequenceSet,
    /// The number of records sent before the load began.
    pub(super) prepared: u64,
    /// Samples of (time, first sequence number not yet sent at that time), in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) send_times: Vec<(u64, u64)>,
}

impl SentSequences {
    /// Adds a send time sample. If the list is full, first drops every second sample of its older half. That is safe,
    /// because a missing sample only makes records seem older.
    pub(super) fn push_send_time(&mut self, now_ns: u64) {
        if self.send_times.len() == SEND_TIMES_MAX {
            let (older, newer) = self.send_times.split_at(SEND_TIMES_MAX / 2);
            self.send_times = older.iter().step_by(2).chain(newer).copied().collect();
        }
        self.send_times.push((now_ns, self.next));
    }
}

/// The sequence numbers that a thread's producers have sent, by partition and producer.
#[derive(Clone, Debug, Default)]
pub struct Ledgers(FxHashMap<(u32, u32), SentSequences>);

impl Ledgers {
    /// Returns the sequence numbers that `producer` sent to `partition`, creating the entry on first use. Partitions
    /// are numbered across all topics, and producers across all workers.
    pub fn stream(&mut self, partition: usize, producer: usize) -> &mut SentSequences {
        self.0.entry((partition as u32, producer as u32)).or_default()
    }

    /// Marks everything sent so far as written before the load.
    pub fn mark_prepared(&mut self) {
        self.0.values_mut().for_each(|sent| sent.prepared = sent.next);
    }

    /// Returns all entries as (partition, producer, sequence numbers sent).
    pub(super) fn to_vec(&self) -> Vec<(u32, u32, SentSequences)> {
        self.0.iter().map(|((partition, producer), sent)| (*partition, *producer, sent.clone())).collect()
    }
}
