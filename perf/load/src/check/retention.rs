//! Determines which unread records a topic's settings allow the broker to delete.
//!
//! Nearly every topic has a retention limit, so a limit explains a missing record only if the run reached that limit.

use std::collections::HashMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The allowance for clock differences. Record timestamps come from a cached clock, and the broker compares them with
/// its own clock.
pub(super) const CLOCK_SLACK_NS: u64 = 1_000_000_000;

/// The cleanup settings of one topic. The default deletes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TopicRetention {
    pub(super) compacted: bool,
    time_ms: Option<u64>,
    bytes: Option<u64>,
    /// The maximum number of bytes that one record of this run adds to the log.
    record_bytes_max: u64,
    /// Like `record_bytes_max`, for a record of another client. It is 0 if the run created the topic.
    foreign_bytes_max: u64,
}

impl TopicRetention {
    /// The settings that [`TopicRetention::new`] reads.
    pub const CONFIGS: [&str; 4] = ["cleanup.policy", "max.message.bytes", "retention.bytes", "retention.ms"];

    /// Reads the cleanup settings from a topic's `configs`. `record_bytes_max` is the maximum number of bytes that
    /// one record adds to the log. Set `existing` if the run did not create the topic, so other clients may write to
    /// it.
    #[must_use]
    pub fn new(configs: &HashMap<String, String>, record_bytes_max: u64, existing: bool) -> TopicRetention {
        // The value -1 (no limit) fails to parse as `u64`, and so becomes `None`.
        let limit = |name: &str| configs.get(name)?.parse::<u64>().ok();
        TopicRetention {
            compacted: configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            time_ms: limit("retention.ms"),
            bytes: limit("retention.bytes"),
            record_bytes_max,
            foreign_bytes_max: if existing { limit("max.message.bytes").unwrap_or(u64::MAX) } else { 0 },
        }
    }

    /// Returns whether `retention.ms` may delete a record of this age. The limit is lowered by a tenth to allow for
    /// clock skew.
    pub(super) fn expires_at_age(self, age_ns: u64) -> bool {
        self.time_ms.is_some_and(|ms| age_ns.saturating_add(CLOCK_SLACK_NS) / 1_000_000 >= ms - ms / 10)
    }

    /// How precisely the check needs to know when records were sent.
    pub(super) fn time_resolution_ns(self) -> u64 {
        self.time_ms.map_or(u64::MAX, |ms| (ms / 20).saturating_mul(1_000_000).max(CLOCK_SLACK_NS))
    }

    /// Returns the minimum number of this run's records that `retention.bytes` keeps in a partition to which other
    /// clients added `foreign` records. Records from before the run do not matter, because they are deleted first.
    pub(super) fn kept_records(self, foreign: u64) -> Option<u64> {
        let bytes = self.bytes?.saturating_sub(foreign.saturating_mul(self.foreign_bytes_max));
        Some(bytes / self.record_bytes_max.max(1))
    }
}

/// The cleanup settings of all topics of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Retention {
    /// Each topic's settings, with the index of its first partition when partitions are numbered across all topics.
    /// Sorted by that index.
    topics: Vec<(usize, TopicRetention)>,
    /// Each partition's log end offset before the run (`starts`) and after it (`ends`). The lists are empty if no
    /// topic has a size limit, or if the offsets are unknown.
    starts: Vec<i64>,
    pub(super) ends: Vec<i64>,
}

impl Retention {
    /// Creates the settings from each topic's partition count and cleanup settings, and each partition's log end
    /// offset before the run.
    #[must_use]
    pub fn new(topics: impl IntoIterator<Item = (usize, TopicRetention)>, starts: &[i64]) -> Retention {
        let (mut retention, mut first) = (Retention::default(), 0);
        for (partitions, topic) in topics {
            retention.topics.push((first, topic));
            first += partitions;
        }
        if retention.limits_size() {
            retention.starts = starts.to_vec();
        }
        retention
    }

    pub(super) fn limits_size(&self) -> bool {
        self.topics.iter().any(|(_, topic)| topic.bytes.is_some())
    }

    /// Merges the state of another thread. Only one thread of a run has the end offsets.
    pub(super) fn merge(&mut self, other: Retention) {
        if self.topics.is_empty() || !other.ends.is_empty() {
            *self = other;
        }
    }

    pub(super) fn of(&self, partition: u32) -> TopicRetention {
        let after = self.topics.partition_point(|(first, _)| *first <= partition as usize);
        self.topics[..after].last().map(|(_, topic)| *topic).unwrap_or_default()
    }

    /// The offsets that may have been written during the run.
    pub(super) fn written(&self, partition: u32) -> Range<u64> {
        let of = |offsets: &[i64]| u64::try_from(*offsets.get(partition as usize)?).ok();
        of(&self.starts).unwrap_or(0)..of(&self.ends).unwrap_or(u64::MAX)
    }
}

/// The expiry setting in worker results from older releases, which have no [`Retention`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum LegacyExpiry {
    Never,
    FromTheStart,
    Superseded,
}

impl From<LegacyExpiry> for TopicRetention {
    fn from(expiry: LegacyExpiry) -> TopicRetention {
        TopicRetention {
            compacted: matches!(expiry, LegacyExpiry::Superseded),
            bytes: matches!(expiry, LegacyExpiry::FromTheStart).then_some(0),
            ..TopicRetention::default()
        }
    }
}
