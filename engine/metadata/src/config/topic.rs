//! A topic's settings. Topic overrides take precedence over broker settings, which take precedence over the defaults.

use std::collections::BTreeMap;

use base::WallMs;
use base::record::{Codec, Compression, Limits, TimestampType};

use super::alter::{self, AlterOp};
use super::def::{self, ConfigError, Def, Kind, Support, list_items};
use super::describe::{DescribedSetting, Source};
use super::inherit::{describe_one, inherited};
use super::layers::Defaults;
use super::tiered_topic::{self, TieredSettings};
pub use super::topic_defs::DEFS;
use super::{INFLATED_BYTES_MAX, PLAIN_BYTES_MAX};

/// A topic's `cleanup.policy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Cleanup {
    /// Whole segments are deleted by age and size.
    #[default]
    Delete,
    /// Records are removed once a later record has the same key.
    Compact,
    /// Segments are both compacted and deleted by age and size.
    CompactAndDelete,
    /// Nothing is removed (an empty `cleanup.policy`, KIP-1161).
    Keep,
}

impl Cleanup {
    /// Returns whether segments are deleted by age and size.
    #[must_use]
    pub fn deletes(self) -> bool {
        matches!(self, Cleanup::Delete | Cleanup::CompactAndDelete)
    }

    /// Returns whether the log is compacted, so that every record needs a key.
    #[must_use]
    pub fn compacts(self) -> bool {
        matches!(self, Cleanup::Compact | Cleanup::CompactAndDelete)
    }
}

/// A topic's resolved settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSettings {
    /// `cleanup.policy`.
    pub cleanup: Cleanup,
    /// The age at which segments are deleted, in milliseconds. `None` means no limit.
    pub retention_ms: Option<u64>,
    /// The partition size above which the oldest segments are deleted, in bytes. `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// The size at which a segment is rolled, in bytes. At least 1 MiB.
    pub segment_bytes: u32,
    /// The age at which a segment is rolled, in milliseconds. At least 1.
    pub segment_ms: u64,
    /// The maximum random jitter subtracted from `segment_ms`, in milliseconds.
    pub segment_jitter_ms: u64,
    /// The index size at which a segment is rolled, in bytes. At least [`INDEX_BYTES_MIN`].
    pub segment_index_bytes: u32,
    /// The number of log bytes between index entries.
    pub index_interval_bytes: u32,
    /// The maximum batch size in bytes, capped at [`super::BATCH_BYTES_MAX`].
    pub max_message_bytes: u32,
    /// The maximum decompressed size of a record in a compressed batch, in bytes.
    pub inflated_record_bytes_max: u32,
    /// The compression of stored batches. `None` keeps the producer's codec.
    pub compression: Option<Compression>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// How many milliseconds a timestamp may be in the past. `u64::MAX` means no limit.
    pub timestamp_before_max_ms: u64,
    /// How many milliseconds a timestamp may be in the future. `u64::MAX` means no limit.
    pub timestamp_after_max_ms: u64,
    /// The number of records between flushes, at least 1. `u64::MAX` means no limit.
    pub flush_messages: u64,
    /// The maximum time that a written record stays unflushed, in milliseconds. `u64::MAX` means no limit.
    pub flush_ms: u64,
    /// The minimum ISR size for `acks=all`, at least 1. It is capped at the partition's replica count.
    pub min_insync_replicas: u16,
    /// `unclean.leader.election.enable`: whether an out-of-sync replica may be elected if no other replica can lead.
    pub elects_unclean: bool,
    /// How long a file freed by compaction or topic deletion may be kept for reuse, in milliseconds.
    pub file_delete_delay_ms: u64,
    /// How long a tombstone is kept after the first compaction that processes it, in milliseconds.
    pub delete_retention_ms: u64,
    /// The minimum time that a record stays uncompacted, in milliseconds.
    pub min_compaction_lag_ms: u64,
    /// The maximum time that a record stays uncompacted, in milliseconds. `u64::MAX` means no limit.
    pub max_compaction_lag_ms: u64,
    /// The dirty ratio above which a log is compacted, in parts per million.
    pub min_cleanable_dirty_ppm: u32,
    /// The settings of tiered storage, if `remote.storage.enable` is true.
    pub tiered: Option<TieredSettings>,
}

/// The lower bound applied to `segment.index.bytes`: one 4 KiB block. Without this bound, a tiny value would roll a
/// segment for every batch.
pub const INDEX_BYTES_MIN: u32 = 4096;

/// The longest local retention that counts as short. Records that stay longer are likely to leave the record cache, and
/// are cheaper to read from a segment than from the journal.
const SHORT_LOCAL_RETENTION_MS: u64 = 5 * 60 * 1000;

impl TopicSettings {
    /// Returns whether records are acknowledged once written, without waiting for a flush.
    #[must_use]
    pub fn is_relaxed(&self) -> bool {
        self.flush_messages > 1 && self.flush_ms != 0
    }

    /// Returns whether the topic is tiered and its segments leave the disk soon after their upload.
    #[must_use]
    pub fn has_short_local_retention(&self) -> bool {
        self.tiered.is_some_and(|tiered| {
            let is_brief = tiered.local_retention_ms.is_some_and(|ms| ms <= SHORT_LOCAL_RETENTION_MS);
            let is_small =
                tiered.local_retention_bytes.is_some_and(|bytes| bytes <= self.segment_bytes.into());
            !tiered.copy_disabled && (is_brief || is_small)
        })
    }

    /// Returns the limits for validating a batch that is produced to this topic at `now`.
    #[must_use]
    #[inline]
    pub fn limits(&self, produce_version: i16, now: WallMs) -> Limits {
        Limits {
            max_bytes: self.max_message_bytes,
            segment_bytes: self.segment_bytes,
            produce_version,
            timestamp_type: self.timestamp_type,
            timestamp_before_max_ms: self.timestamp_before_max_ms,
            timestamp_after_max_ms: self.timestamp_after_max_ms,
            now,
            keys_required: self.cleanup.compacts(),
            inflate_bytes_max: if self.cleanup.compacts() { INFLATED_BYTES_MAX } else { PLAIN_BYTES_MAX },
            inflated_record_bytes_max: self.inflated_record_bytes_max as usize,
            in_transaction: false,
        }
    }

    /// Returns the age at which a segment is rolled, in milliseconds. For a compacted topic it is capped at the
    /// maximum compaction lag, because only closed segments are compacted.
    #[must_use]
    #[inline]
    pub fn roll_ms(&self) -> u64 {
        if self.cleanup.compacts() {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }

    /// Returns `durable` or `relaxed`, for reports and metrics.
    #[must_use]
    pub fn durability(&self) -> &'static str {
        if self.is_relaxed() { "relaxed" } else { "durable" }
    }
}

impl Default for TopicSettings {
    /// Kafka's defaults, except `flush.messages=1`.
    fn default() -> Self {
        let raw = |name: &str| def(name).default.unwrap_or_default().to_owned();
        resolve(&raw)
    }
}

/// The read-only setting through which DescribeConfigs reports a topic's durability mode.
pub const DURABILITY: &str = "ringlog.durability";

const DURABILITY_DOC: &str = "The topic's durability mode (read-only). In durable mode, records are flushed to disk before they \
    are acknowledged. In relaxed mode they are flushed later. A topic is relaxed if flush.messages is \
    above 1 and flush.ms is not 0.";

/// Resolves a topic's settings from its overrides and the broker's defaults.
///
/// # Errors
/// The first unknown or invalid override or broker default.
pub fn parse(
    overrides: &BTreeMap<String, String>,
    broker: &dyn Defaults,
) -> Result<TopicSettings, ConfigError> {
    for (name, value) in overrides {
        find(name, value)?.check(value.trim())?;
    }
    for def in DEFS {
        let (value, synonym) = inherited(def, broker);
        def.check(&value).map_err(|e| match synonym {
            Some(name) => ConfigError { name: name.to_owned(), ..e },
            None => e,
        })?;
    }
    let raw = |name: &str| match overrides.get(name) {
        Some(value) => value.trim().to_owned(),
        None => inherited(def(name), broker).0,
    };
    check_lags(&raw)?;
    Ok(resolve(&raw))
}

/// Resolves stored overrides, which may have been validated under older rules or different broker settings.
///
/// Overrides that are now invalid are skipped and returned as errors. An invalid retention limit is treated as
/// unlimited, so that no data is deleted by mistake.
#[must_use]
pub fn stored(
    overrides: &BTreeMap<String, String>,
    broker: &dyn Defaults,
) -> (TopicSettings, Vec<ConfigError>) {
    let mut ignored = Vec::new();
    let mut kept = BTreeMap::new();
    for (name, value) in overrides {
        match find(name, value).and_then(|def| def.check(value.trim())) {
            Ok(()) => _ = kept.insert(name.clone(), value.clone()),
            Err(error) => {
                ignored.push(error);
                if RETENTION.contains(&name.as_str()) {
                    kept.insert(name.clone(), KEEP_ALL.to_owned());
                }
            }
        }
    }
    for lag in ["min.compaction.lag.ms", "max.compaction.lag.ms"] {
        if let Err(error) = parse(&kept, broker)
            && kept.remove(lag).is_some()
        {
            ignored.push(error);
        }
    }
    let settings = parse(&kept, broker).unwrap_or_else(|error| {
        ignored.push(error);
        let defaults =
            parse(&BTreeMap::new(), broker).expect("checked when the broker's settings were resolved");
        TopicSettings { retention_ms: None, retention_bytes: None, ..defaults }
    });
    (settings, ignored)
}

/// Returns whether the overrides enable tiered storage, which has no broker default.
#[must_use]
pub fn is_tiered(overrides: &BTreeMap<String, String>) -> bool {
    overrides.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Validates the combination of a topic's tiering settings. `was_tiered` is false for a new topic, and `has_store` is
/// whether this broker has an object store.
///
/// # Errors
/// The first setting that conflicts with another one.
pub fn check_tiering(
    overrides: &BTreeMap<String, String>,
    broker: &dyn Defaults,
    was_tiered: bool,
    has_store: bool,
) -> Result<(), ConfigError> {
    let values = |name: &str| match overrides.get(name).map(|value| value.trim()) {
        Some(value) if def(name).check(value).is_ok() => value.to_owned(),
        Some(_) if RETENTION.contains(&name) => KEEP_ALL.to_owned(),
        _ => inherited(def(name), broker).0,
    };
    tiered_topic::check(&values, was_tiered, has_store)
}

/// The retention settings, which cause records to be deleted. The value `KEEP_ALL` disables them.
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
const KEEP_ALL: &str = "-1";

/// Rejects a minimum compaction lag that exceeds the maximum.
fn check_lags(raw: &dyn Fn(&str) -> String) -> Result<(), ConfigError> {
    let ms = |name: &str| raw(name).parse::<i64>().expect("validated against the setting's definition");
    let (lowest, highest) = (ms("min.compaction.lag.ms"), ms("max.compaction.lag.ms"));
    if lowest <= highest {
        return Ok(());
    }
    let reason = format!("it must not exceed max.compaction.lag.ms, which is {highest}");
    Err(ConfigError::new("min.compaction.lag.ms", &lowest.to_string(), reason))
}

/// Describes every setting of a topic with its value and source, for DescribeConfigs.
#[must_use]
pub fn describe(overrides: &BTreeMap<String, String>, broker: &dyn Defaults) -> Vec<DescribedSetting> {
    let mut out: Vec<DescribedSetting> = DEFS
        .iter()
        .filter(|def| def.support != Support::Dropped || overrides.contains_key(def.name))
        .map(|def| describe_one(def, overrides.get(def.name), Source::TopicOverride, broker))
        .collect();
    let mode = stored(overrides, broker).0.durability();
    out.push(DescribedSetting {
        name: DURABILITY.into(),
        value: Some(mode.to_owned()),
        source: Source::Default,
        read_only: true,
        sensitive: false,
        value_type: Kind::Text.value_type(),
        synonyms: Vec::new(),
        documentation: DURABILITY_DOC.to_owned(),
    });
    out
}

/// Applies `ops` to a topic's overrides, and returns the result after validating it as a whole.
///
/// # Errors
/// The first rejected change, in which case nothing is changed.
pub fn alter(
    overrides: &BTreeMap<String, String>,
    ops: &[(String, AlterOp)],
    broker: &dyn Defaults,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let current =
        |def: &'static Def| overrides.get(def.name).cloned().unwrap_or_else(|| inherited(def, broker).0);
    let altered = alter::apply(overrides, ops, find, &current)?;
    parse(&alter::sound(overrides, &altered, known), broker)?;
    Ok(altered)
}

fn find(name: &str, value: &str) -> Result<&'static Def, ConfigError> {
    if name == DURABILITY {
        return Err(ConfigError::new(name, value, "it is read-only; set flush.messages and flush.ms"));
    }
    def::find(DEFS, name, value)
}

fn known(name: &str) -> Option<&'static Def> {
    DEFS.iter().find(|d| d.name == name)
}

fn def(name: &str) -> &'static Def {
    known(name).expect("the setting is defined")
}

/// Builds the typed settings from validated values.
fn resolve(raw: &dyn Fn(&str) -> String) -> TopicSettings {
    let long = |name: &str| raw(name).parse::<i64>().expect("validated against the setting's definition");
    let unsigned =
        |name: &str| u64::try_from(long(name)).expect("validated against the setting's definition");
    let int = |name: &str| u32::try_from(long(name)).expect("validated against the setting's definition");
    let limit = |name: &str| match long(name) {
        i64::MAX => u64::MAX,
        n => u64::try_from(n).expect("validated against the setting's definition"),
    };
    let policies = raw("cleanup.policy");
    let names = |policy: &str| list_items(&policies).any(|word| word == policy);
    let tiered = TieredSettings::resolve(raw, names("delete"));
    // A tiered topic can still inherit compaction from a changed broker default. Its uploads must stay complete.
    let cleanup = match (names("compact") && tiered.is_none(), names("delete")) {
        (true, true) => Cleanup::CompactAndDelete,
        (true, false) => Cleanup::Compact,
        (false, true) => Cleanup::Delete,
        (false, false) => Cleanup::Keep,
    };
    let level = |name: &str| raw(name).parse().expect("validated against the setting's definition");
    let compression = match raw("compression.type").as_str() {
        "uncompressed" => Some(Compression::of(Codec::None)),
        "gzip" => Some(Compression { codec: Codec::Gzip, level: level("compression.gzip.level") }),
        "snappy" => Some(Compression::of(Codec::Snappy)),
        "lz4" => Some(Compression { codec: Codec::Lz4, level: level("compression.lz4.level") }),
        "zstd" => Some(Compression { codec: Codec::Zstd, level: level("compression.zstd.level") }),
        _ => None,
    };
    let ratio: f64 =
        raw("min.cleanable.dirty.ratio").parse().expect("validated against the setting's definition");
    TopicSettings {
        cleanup,
        retention_ms: u64::try_from(long("retention.ms")).ok(),
        retention_bytes: u64::try_from(long("retention.bytes")).ok(),
        segment_bytes: int("segment.bytes"),
        segment_ms: unsigned("segment.ms"),
        segment_jitter_ms: unsigned("segment.jitter.ms"),
        segment_index_bytes: int("segment.index.bytes").max(INDEX_BYTES_MIN),
        index_interval_bytes: int("index.interval.bytes"),
        max_message_bytes: int("max.message.bytes").min(super::BATCH_BYTES_MAX),
        inflated_record_bytes_max: int("max.decompressed.message.bytes"),
        compression,
        timestamp_type: match raw("message.timestamp.type").as_str() {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        },
        timestamp_before_max_ms: limit("message.timestamp.before.max.ms"),
        timestamp_after_max_ms: limit("message.timestamp.after.max.ms"),
        flush_messages: limit("flush.messages"),
        flush_ms: limit("flush.ms"),
        min_insync_replicas: u16::try_from(long("min.insync.replicas"))
            .expect("validated against the setting's definition"),
        elects_unclean: raw("unclean.leader.election.enable").eq_ignore_ascii_case("true"),
        file_delete_delay_ms: unsigned("file.delete.delay.ms"),
        delete_retention_ms: unsigned("delete.retention.ms"),
        min_compaction_lag_ms: unsigned("min.compaction.lag.ms"),
        max_compaction_lag_ms: limit("max.compaction.lag.ms"),
        min_cleanable_dirty_ppm: (ratio * 1e6) as u32,
        tiered,
    }
}
