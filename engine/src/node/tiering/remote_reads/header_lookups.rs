//! The queue and the results of one core's header lookups.

use std::cell::RefCell;
use std::collections::VecDeque;

use base::record::{BatchHeader, TimestampType};
use base::{LeaderEpoch, Offset, PartitionKey, Signal};
use metadata::RemotePartition;
use rustc_hash::FxHashMap;

/// The fields of a batch header that lookups need.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSummary {
    pub(super) leader_epoch: LeaderEpoch,
    /// The timestamp of the first record, or −1.
    pub(super) timestamp: i64,
}

impl BatchSummary {
    pub(super) fn of(header: &BatchHeader) -> BatchSummary {
        // Compaction may have replaced the base timestamp before the topic was tiered.
        let has_base = header.attributes().timestamp_type() == TimestampType::CreateTime
            && header.delete_horizon().is_none()
            && header.record_count() > 0;
        let timestamp = if has_base { header.base_timestamp() } else { header.max_timestamp() };
        BatchSummary { leader_epoch: header.leader_epoch(), timestamp }
    }
}

/// A partition, its topic's generation and an offset. The batch there never changes.
pub(super) type LookupKey = (PartitionKey, u64, Offset);

pub(super) fn lookup_key(remote: &RemotePartition, offset: Offset) -> LookupKey {
    (remote.key, remote.generation, offset)
}

/// The header lookups of one core.
#[derive(Default)]
pub(super) struct HeaderLookups {
    /// The first entry is in flight.
    pub(super) queue: RefCell<VecDeque<LookupKey>>,
    pub(super) results: RefCell<FxHashMap<LookupKey, BatchSummary>>,
    /// Notified when a lookup ends.
    pub(super) ended: Signal,
}
