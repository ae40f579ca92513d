//! Which unread records a topic's settings allow the broker to delete.
//!
//! Nearly every topic has a retention limit, so a limit explains a missing record only if the run reached it.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

/// Record timestamps come from a cached clock, and the broker compares them with its own.
const CLOCK_SLACK_MS: u64 = 1_000;

/// The cleanup settings of one topic. The default deletes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TopicRetention {
    pub(super) compacted: bool,
    time_ms: Option<u64>,
    /// The fewest records of this run that `retention.bytes` leaves in a partition.
    kept_records: Option<u64>,
}

impl TopicRetention {
    /// The settings that [`TopicRetention::new`] reads.
    pub const CONFIGS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

    /// `record_bytes_max` bounds the growth of the log per record. It is `None` if other data can fill the log.
    #[must_use]
    pub fn new(configs: &HashMap<String, String>, record_bytes_max: Option<u64>) -> TopicRetention {
        // -1, for no limit, does not parse.
        let limit = |name: &str| configs.get(name)?.parse::<u64>().ok();
        TopicRetention {
            compacted: configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            time_ms: limit("retention.ms"),
            kept_records: limit("retention.bytes").map(|bytes| record_bytes_max.map_or(0, |max| bytes / max)),
        }
    }

    /// Whether `retention.ms` may delete a record of this age. A tenth of the limit allows for clock skew.
    pub(super) fn expires_at_age(self, age_ns: u64) -> bool {
        self.time_ms.is_some_and(|ms| age_ns / 1_000_000 + CLOCK_SLACK_MS >= ms - ms / 10)
    }

    /// How many of the records sent to a partition `retention.bytes` may delete.
    pub(super) fn excess_records(self, sent: u64) -> u64 {
        self.kept_records.map_or(0, |kept| sent.saturating_sub(kept))
    }
}

/// The cleanup settings of all topics of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Retention {
    /// In the plan's order.
    pub topics: Vec<TopicRetention>,
    /// Maps a flat partition index to its topic.
    pub partitions_per_topic: usize,
}

impl Retention {
    pub(super) fn of(&self, partition: u32) -> TopicRetention {
        self.topics.get(partition as usize / self.partitions_per_topic.max(1)).copied().unwrap_or_default()
    }
}

/// What worker results without a [`Retention`] store instead.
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
            time_ms: None,
            kept_records: matches!(expiry, LegacyExpiry::FromTheStart).then_some(0),
        }
    }
}
