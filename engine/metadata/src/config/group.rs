//! Settings of consumer groups.

use std::collections::BTreeMap;
use std::time::Duration;

use super::def::ConfigError;
use super::share::ShareSettings;
use super::streams::StreamsSettings;

/// The group coordinator's settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSettings {
    /// `group.initial.rebalance.delay.ms`: how long an empty group's first rebalance waits for more members.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`: the maximum number of members in a classic group.
    pub members_max: usize,
    /// `offsets.retention.minutes`: how long offsets are kept after their group was last used.
    pub offsets_retention: Duration,
    /// `offset.metadata.max.bytes`.
    pub metadata_bytes_max: usize,
    /// `offsets.topic.num.partitions`.
    pub offsets_partitions: i32,
    /// `offsets.topic.replication.factor`, at least 1. This is the configured value, before it is capped at the
    /// number of live brokers.
    pub offsets_replication: i16,
    /// `offsets.topic.segment.bytes`.
    pub offsets_segment_bytes: i32,
    /// `offsets.retention.check.interval.ms`, at least 1.
    pub retention_check_interval: Duration,
    /// Groups that use the consumer protocol (KIP-848).
    pub consumer: ConsumerGroupSettings,
    /// The settings of share groups.
    pub share: ShareSettings,
    /// The settings of streams groups.
    pub streams: StreamsSettings,
}

/// Settings of groups that use the consumer protocol (KIP-848).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupSettings {
    /// `group.consumer.session.timeout.ms`: how long a member may go without a heartbeat.
    pub session: Duration,
    /// `group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`: the bounds for per-group
    /// overrides.
    pub session_bounds: (Duration, Duration),
    /// `group.consumer.heartbeat.interval.ms`: the heartbeat interval sent to members.
    pub heartbeat: Duration,
    /// `group.consumer.min.heartbeat.interval.ms` and `group.consumer.max.heartbeat.interval.ms`: the bounds for
    /// per-group overrides.
    pub heartbeat_bounds: (Duration, Duration),
    /// `group.consumer.max.size`: the maximum number of members in a group.
    pub members_max: usize,
    /// `group.consumer.assignors`. Never empty, and the first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration: Migration,
    /// Per-group overrides, by group ID.
    pub overrides: BTreeMap<String, GroupOverrides>,
}

impl ConsumerGroupSettings {
    /// Returns a group's session timeout.
    #[must_use]
    pub fn session_of(&self, group: &str) -> Duration {
        self.overrides.get(group).and_then(|own| own.session).unwrap_or(self.session)
    }

    /// Returns a group's heartbeat interval, which is always shorter than its session timeout.
    #[must_use]
    pub fn heartbeat_of(&self, group: &str) -> Duration {
        let heartbeat = self.overrides.get(group).and_then(|own| own.heartbeat).unwrap_or(self.heartbeat);
        let session = self.session_of(group);
        // A change of the broker's bounds may have clamped only the heartbeat interval or only the session timeout,
        // so the interval may no longer be the shorter one.
        if heartbeat < session { heartbeat } else { session / 2 }
    }
}

/// A server-side partition assignor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// Balances partitions evenly across members, while moving as few as possible.
    Uniform,
    /// Assigns each member a contiguous range of each topic's partitions.
    Range,
}

impl Assignor {
    /// Returns the assignor's name in Kafka.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Looks up an assignor by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|a| a.name() == name)
    }
}

/// The directions in which a non-empty group may migrate between protocols.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Migration {
    /// A classic group converts to the consumer protocol when the first KIP-848 member joins.
    pub upgrade: bool,
    /// A consumer group converts back to classic when the last KIP-848 member leaves.
    pub downgrade: bool,
}

impl Migration {
    /// Parses a value of `group.consumer.migration.policy`.
    #[must_use]
    pub fn named(word: &str) -> Migration {
        Migration {
            upgrade: matches!(word, "upgrade" | "bidirectional"),
            downgrade: matches!(word, "downgrade" | "bidirectional"),
        }
    }
}

impl Default for ConsumerGroupSettings {
    fn default() -> ConsumerGroupSettings {
        ConsumerGroupSettings {
            session: Duration::from_secs(45),
            session_bounds: (Duration::from_secs(45), Duration::from_secs(60)),
            heartbeat: Duration::from_secs(5),
            heartbeat_bounds: (Duration::from_secs(5), Duration::from_secs(15)),
            members_max: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            migration: Migration { upgrade: true, downgrade: true },
            overrides: BTreeMap::new(),
        }
    }
}

impl Default for GroupSettings {
    fn default() -> GroupSettings {
        GroupSettings {
            initial_rebalance_delay: Duration::from_secs(3),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(1800),
            members_max: i32::MAX as usize,
            offsets_retention: Duration::from_secs(7 * 24 * 3600),
            metadata_bytes_max: 4096,
            offsets_partitions: 50,
            offsets_replication: 3,
            offsets_segment_bytes: 100 << 20,
            retention_check_interval: Duration::from_secs(600),
            consumer: ConsumerGroupSettings::default(),
            share: ShareSettings::default(),
            streams: StreamsSettings::default(),
        }
    }
}

/// A group's overrides, clamped to the broker's current bounds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupOverrides {
    /// The session timeout.
    pub session: Option<Duration>,
    /// The heartbeat interval.
    pub heartbeat: Option<Duration>,
}

/// Checks the consumer protocol's default timeouts against their bounds. `long` returns the value of a broker setting.
pub(super) fn check_consumer_timeouts(long: impl Fn(&str) -> i64) -> Result<(), ConfigError> {
    let session = "group.consumer.session.timeout.ms";
    let heartbeat = "group.consumer.heartbeat.interval.ms";

    for (name, min, max) in [
        (session, "group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"),
        (heartbeat, "group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"),
    ] {
        let value = long(name);
        if !(long(min)..=long(max)).contains(&value) {
            let reason = format!("it must be between {min} and {max}");
            return Err(ConfigError::new(name, &value.to_string(), reason));
        }
    }

    if long(heartbeat) >= long(session) {
        let reason = format!("it must be less than {session}");
        return Err(ConfigError::new(heartbeat, &long(heartbeat).to_string(), reason));
    }
    Ok(())
}
