//! The per-partition part of a plan: the topic settings and the shape of the records.

use base::io::IO_BYTES_MAX;
use base::{CoreId, LeaderEpoch, PartitionKey, ProducerId, TopicId};
use metadata::config::{Cleanup, TopicSettings};
use sim_machine::random::Random;
use storage::partition::HostedPartition;
use uuid::Uuid;

/// The size of a record that exceeds the largest buffer.
pub(super) const BIG_BYTES: u32 = IO_BYTES_MAX as u32 + 20_000;

/// The smallest segment size at which the producer sends values that are large enough to be written directly to the
/// segment.
const SEGMENT_BYTES_EXTENT: u32 = 64 * 1024;

const HOUR_MS: u64 = 3_600_000;

/// The number of keys for a topic that is switched to compaction and had none.
const KEYS: u64 = 10;

/// The setup of one partition and its clients.
#[derive(Clone, Debug)]
pub(super) struct TopicPlan {
    pub(super) hosted: HostedPartition,
    pub(super) producer: Option<ProducerId>,
    /// Whether the producer occasionally sends a record of [`BIG_BYTES`].
    pub(super) big: bool,
    /// Whether the producer occasionally sends values that are large enough to be written directly to the segment.
    pub(super) extents: bool,
    /// The number of distinct keys, if the topic is compacted.
    pub(super) keys: Option<u64>,
}

impl TopicPlan {
    /// Generates the `n`-th partition for a machine with `cores` cores. With `large`, its segments can hold a record
    /// of [`BIG_BYTES`].
    pub(super) fn draw(n: u64, cores: u16, large: bool, random: &mut Random) -> TopicPlan {
        let segment_bytes =
            if large { 1024 * 1024 } else { [16 * 1024, SEGMENT_BYTES_EXTENT][random.index(2)] };
        let relaxed = random.within(0..5) == 0;
        let mut settings = TopicSettings {
            segment_bytes,
            retention_bytes: random.coin().then_some(2 * u64::from(segment_bytes)),
            retention_ms: random.coin().then_some(HOUR_MS),
            flush_messages: if relaxed { random.within(2..100) } else { 1 },
            index_interval_bytes: [512, 4096][random.index(2)],
            ..TopicSettings::default()
        };
        let keys = (!large && random.within(0..3) == 0).then(|| [3, 10, 50][random.index(3)]);
        if keys.is_some() {
            compact(&mut settings, random);
        }
        let key =
            PartitionKey { topic: TopicId(Uuid::from_u128(u128::from(n / 2) + 1)), index: (n % 2) as i32 };
        let core = CoreId(random.index(usize::from(cores)) as u16);
        let producer = (!relaxed && random.coin()).then_some(ProducerId(100 + n as i64));
        let big = n == 0 && settings.segment_bytes > BIG_BYTES && random.coin();
        let extents = settings.segment_bytes >= SEGMENT_BYTES_EXTENT && random.coin();
        let hosted = HostedPartition {
            topic_name: "test".to_owned(),
            key,
            core,
            leader_epoch: LeaderEpoch(0),
            settings,
        };
        TopicPlan { hosted, producer, big, extents, keys }
    }

    /// Makes the topic compacted, with tombstones that outlast most runs.
    pub(super) fn keep_tombstones(&mut self) {
        self.keys.get_or_insert(KEYS);
        (self.big, self.extents) = (false, false);
        let settings = &mut self.hosted.settings;
        settings.cleanup = Cleanup::Compact;
        settings.segment_bytes = 4 * 1024;
        settings.min_cleanable_dirty_ppm = 0;
        settings.min_compaction_lag_ms = 0;
        settings.delete_retention_ms = HOUR_MS;
    }

    /// Disables compaction for the topic.
    pub(super) fn leave_uncompacted(&mut self) {
        self.keys = None;
        self.hosted.settings.cleanup = Cleanup::Delete;
    }
}

/// Enables compaction, with segments small enough that some close during a run.
fn compact(settings: &mut TopicSettings, random: &mut Random) {
    let of = |random: &mut Random, times: &[u64]| times[random.index(times.len())];
    settings.cleanup = [Cleanup::Compact, Cleanup::Compact, Cleanup::CompactAndDelete][random.index(3)];
    settings.segment_bytes = [2, 4, 16][random.index(3)] * 1024;
    settings.retention_bytes = settings.retention_bytes.map(|_| 4 * u64::from(settings.segment_bytes));
    settings.min_cleanable_dirty_ppm = [0, 0, 500_000][random.index(3)];
    settings.delete_retention_ms = of(random, &[0, 20, 1_000, HOUR_MS]);
    settings.min_compaction_lag_ms = of(random, &[0, 0, 0, 50]);
    settings.max_compaction_lag_ms = of(random, &[u64::MAX, u64::MAX, u64::MAX, 1_000]);
}

/// Changes the retention settings, and for a topic with keys also the cleanup policy.
pub(super) fn alter(settings: &mut TopicSettings, has_keys: bool, random: &mut Random) {
    settings.retention_bytes = random.coin().then(|| random.within(1..4) * u64::from(settings.segment_bytes));
    settings.retention_ms = [None, Some(HOUR_MS), Some(2 * HOUR_MS)][random.index(3)];
    if has_keys {
        settings.cleanup = [Cleanup::Delete, Cleanup::Compact, Cleanup::CompactAndDelete][random.index(3)];
    }
}
