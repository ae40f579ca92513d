//! The producers' side of the data check.

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::sequence_set::SequenceSet;

/// The most send times that a stream keeps.
const SEND_TIMES_MAX: usize = 64;

/// The records that one producer sent to one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SentSequences {
    /// The sequence of the next record.
    pub next: u64,
    /// Records that were rejected or never acknowledged. They may or may not be in the log.
    #[serde(default, skip_serializing_if = "SequenceSet::is_empty")]
    pub unsure: SequenceSet,
    /// The number of records sent before the load began.
    pub(super) prepared: u64,
    /// Ascending samples of a time and the first sequence that had not been sent by then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) send_times: Vec<(u64, u64)>,
}

impl SentSequences {
    /// Thins out the older half of a full list. A missing sample only makes records seem older.
    pub(super) fn push_send_time(&mut self, now_ns: u64) {
        if self.send_times.len() == SEND_TIMES_MAX {
            let (older, newer) = self.send_times.split_at(SEND_TIMES_MAX / 2);
            self.send_times = older.iter().step_by(2).chain(newer).copied().collect();
        }
        self.send_times.push((now_ns, self.next));
    }
}

/// The streams that a thread's producers have written to.
#[derive(Clone, Debug, Default)]
pub struct Ledgers(FxHashMap<(u32, u32), SentSequences>);

impl Ledgers {
    /// The ledger for a flat partition index and a global producer index, created on first use.
    pub fn stream(&mut self, partition: usize, producer: usize) -> &mut SentSequences {
        self.0.entry((partition as u32, producer as u32)).or_default()
    }

    /// Marks everything sent so far as written before the load.
    pub fn mark_prepared(&mut self) {
        self.0.values_mut().for_each(|sent| sent.prepared = sent.next);
    }

    /// Partition, producer and ledger of every stream.
    pub(super) fn to_vec(&self) -> Vec<(u32, u32, SentSequences)> {
        self.0.iter().map(|((partition, producer), sent)| (*partition, *producer, sent.clone())).collect()
    }
}
