//! The table of topic settings.

use super::def::{Def, Kind, Support, Synonym, list_items};

const HOUR: i64 = 3_600_000;
const LONG_MAX: &str = "9223372036854775807";
const LONG: Kind = Kind::Long(0, i64::MAX);
const NO_COPY_LAG: Support = Support::NoEffect("closed segments are uploaded without delay");
pub(super) const COMPRESSION_TYPES: Kind =
    Kind::Choice(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]);
pub(super) const COMPRESSION_TYPE_DOC: &str = "Compression codec for stored batches. `producer` keeps the producer's codec. With any other value, a \
    batch in a different codec is recompressed before the append, and rejected if it then exceeds \
    max.message.bytes.";

const fn named(name: &'static str) -> Synonym {
    Synonym { name, scale: 1 }
}

/// Rejects a malformed list of throttled replicas, which would otherwise silently throttle nothing.
fn refuse_no_replicas(value: &str) -> Option<&'static str> {
    let is_number = |text: &str| text.parse::<i32>().is_ok_and(|n| n >= 0);
    let is_one = |item: &str| item.split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b));
    (value.trim() != "*" && !list_items(value).all(is_one))
        .then_some("expected * or a comma-separated list of PARTITION:BROKER")
}

/// The definitions of all topic settings, sorted by name.
pub const DEFS: &[Def] = &[
    Def::new(
        "cleanup.policy",
        Kind::List(&["delete", "compact"]),
        Some("delete"),
        "How old data is removed. `delete` removes segments according to retention.ms and \
         retention.bytes. `compact` keeps the latest record of each key and rejects records without a \
         key. An empty list keeps all data.",
    )
    .synonyms(&[named("log.cleanup.policy")]),
    Def::new(
        "compression.gzip.level",
        Kind::Int(-1, 9),
        Some("-1"),
        "Compression level when compression.type is gzip, from 1 (fastest) to 9 (smallest). -1 selects \
         gzip's default of 6, and 0 disables compression.",
    )
    .synonyms(&[named("compression.gzip.level")]),
    Def::new(
        "compression.lz4.level",
        Kind::Int(1, 17),
        Some("9"),
        "Compression level when compression.type is lz4. Higher levels compress better but more slowly, \
         except that the default of 9 selects the fastest compressor, as in Kafka.",
    )
    .synonyms(&[named("compression.lz4.level")]),
    Def::new(
        "compression.type",
        COMPRESSION_TYPES,
        Some("producer"),
        COMPRESSION_TYPE_DOC,
    )
    .synonyms(&[named("compression.type")]),
    Def::new(
        "compression.zstd.level",
        Kind::Int(-131_072, 22),
        Some("3"),
        "Compression level when compression.type is zstd. Higher levels compress better but more slowly.",
    )
    .synonyms(&[named("compression.zstd.level")]),
    Def::new(
        "delete.retention.ms",
        LONG,
        Some("86400000"),
        "How long a tombstone is retained in a compacted topic, measured from the first compaction that \
         processes it.",
    )
    .synonyms(&[named("log.cleaner.delete.retention.ms")]),
    Def::new(
        "errors.deadletterqueue.group.enable",
        Kind::Bool,
        Some("false"),
        "Whether share groups may write their dead letters to this topic.",
    ),
    Def::new(
        "file.delete.delay.ms",
        LONG,
        Some("60000"),
        "How long a segment file freed by compaction or topic deletion may be kept for reuse, capped at \
         one minute. Files freed by retention are kept for up to seven minutes.",
    )
    .synonyms(&[named("log.segment.delete.delay.ms")]),
    Def::new(
        "flush.messages",
        Kind::Long(1, i64::MAX),
        Some("1"),
        "Number of records between flushes. With 1 the topic is durable: records are flushed to disk \
         before they are acknowledged. Above 1, unless flush.ms is 0, the topic is relaxed: records are \
         acknowledged once written, and a power failure can lose unflushed records. Kafka's default is \
         unlimited.",
    )
    .synonyms(&[named("log.flush.interval.messages")]),
    Def::new(
        "flush.ms",
        LONG,
        Some(LONG_MAX),
        "Maximum time that a record in a relaxed topic stays unflushed. 0 makes the topic durable \
         regardless of flush.messages.",
    )
    .synonyms(&[named("log.flush.interval.ms")]),
    Def::new(
        "follower.replication.throttled.replicas",
        Kind::List(&[]),
        Some(""),
        "Followers that are limited by follower.replication.throttled.rate while they catch up: a list \
         of PARTITION:BROKER, or * for all.",
    )
    .refuse(refuse_no_replicas),
    Def::new(
        "index.interval.bytes",
        Kind::Int(0, i32::MAX),
        Some("4096"),
        "Number of log bytes between offset index entries.",
    )
    .synonyms(&[named("log.index.interval.bytes")]),
    Def::new(
        "leader.replication.throttled.replicas",
        Kind::List(&[]),
        Some(""),
        "Leaders that are limited by leader.replication.throttled.rate while their followers catch up: a \
         list of PARTITION:BROKER, or * for all.",
    )
    .refuse(refuse_no_replicas),
    Def::new(
        "local.retention.bytes",
        Kind::Long(-2, i64::MAX),
        Some("-2"),
        "Local partition size of a tiered topic above which the oldest uploaded segments are deleted from the disk. -2 \
         selects retention.bytes, and -1 means no limit.",
    )
    .synonyms(&[named("log.local.retention.bytes")]),
    Def::new(
        "local.retention.ms",
        Kind::Long(-2, i64::MAX),
        Some("-2"),
        "Age at which the uploaded segments of a tiered topic are deleted from the disk. -2 selects retention.ms, and -1 \
         means no limit.",
    )
    .synonyms(&[named("log.local.retention.ms")]),
    Def::new(
        "max.compaction.lag.ms",
        Kind::Long(1, i64::MAX),
        Some(LONG_MAX),
        "Maximum time that a record stays uncompacted. Segments of a compacted topic are also rolled at this age.",
    )
    .synonyms(&[named("log.cleaner.max.compaction.lag.ms")]),
    Def::new(
        "max.decompressed.message.bytes",
        Kind::Int(1, 2_147_483_639),
        Some("2147483639"),
        "Maximum decompressed size of a record in a compressed batch. A batch with a larger record is rejected.",
    )
    .synonyms(&[named("max.decompressed.message.bytes")]),
    Def::new(
        "max.message.bytes",
        Kind::Int(0, i32::MAX),
        Some("1048588"),
        "Maximum size of a record batch after compression. Values above 128 MiB count as 128 MiB.",
    )
    .synonyms(&[named("message.max.bytes")]),
    Def::new("message.downconversion.enable", Kind::Bool, Some("true"), "Whether to down-convert records for consumers that need an older format.")
        .support(Support::NoEffect("only record format v2 is supported")),
    Def::new("message.format.version", Kind::Text, None, "The record format to write.")
        .support(Support::Dropped),
    Def::new(
        "message.timestamp.after.max.ms",
        LONG,
        Some("3600000"),
        "How far a record's timestamp may be ahead of the broker's clock (CreateTime only).",
    )
    .synonyms(&[named("log.message.timestamp.after.max.ms")]),
    Def::new(
        "message.timestamp.before.max.ms",
        LONG,
        Some(LONG_MAX),
        "How far a record's timestamp may be behind the broker's clock (CreateTime only).",
    )
    .synonyms(&[named("log.message.timestamp.before.max.ms")]),
    Def::new("message.timestamp.difference.max.ms", LONG, Some(LONG_MAX), "Maximum difference between a record's timestamp and the broker's clock.")
        .support(Support::Dropped),
    Def::new(
        "message.timestamp.type",
        Kind::Choice(&["CreateTime", "LogAppendTime"]),
        Some("CreateTime"),
        "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).",
    )
    .synonyms(&[named("log.message.timestamp.type")]),
    Def::new(
        "min.cleanable.dirty.ratio",
        Kind::Double(0.0, 1.0),
        Some("0.5"),
        "Fraction of uncompacted bytes above which a log is compacted.",
    )
    .synonyms(&[named("log.cleaner.min.cleanable.ratio")]),
    Def::new("min.compaction.lag.ms", LONG, Some("0"), "Minimum time that a record stays uncompacted.")
        .synonyms(&[named("log.cleaner.min.compaction.lag.ms")]),
    Def::new(
        "min.insync.replicas",
        Kind::Int(1, i16::MAX as i32),
        Some("1"),
        "Minimum ISR size for writes with acks=all, capped at the replication factor.",
    )
    .synonyms(&[named("min.insync.replicas")]),
    Def::new("preallocate", Kind::Bool, Some("false"), "Whether to preallocate a segment file when it is created.")
        .synonyms(&[named("log.preallocate")])
    .support(Support::NoEffect("segment files are allocated incrementally as they grow")),
    Def::new(
        "remote.copy.lag.bytes",
        Kind::Long(-1, i64::MAX),
        Some("-1"),
        "How many bytes may accumulate before they are copied to remote storage.",
    )
    .synonyms(&[named("log.remote.copy.lag.bytes")])
    .support(NO_COPY_LAG),
    Def::new(
        "remote.copy.lag.ms",
        Kind::Long(-1, i64::MAX),
        Some("0"),
        "How long a segment waits before it is copied to remote storage.",
    )
    .synonyms(&[named("log.remote.copy.lag.ms")])
    .support(NO_COPY_LAG),
    Def::new(
        "remote.log.copy.disable",
        Kind::Bool,
        Some("false"),
        "Stops uploading a tiered topic. The uploaded records stay readable until they expire.",
    ),
    Def::new(
        "remote.log.delete.on.disable",
        Kind::Bool,
        Some("false"),
        "Permits setting remote.storage.enable back to false, which deletes the uploaded records.",
    ),
    Def::new("remote.storage.enable", Kind::Bool, Some("false"), "Uploads closed segments to the object store at tiering.url, so that local.retention.* can delete them from the disk."),
    Def::new(
        "retention.bytes",
        Kind::Long(-1, i64::MAX),
        Some("-1"),
        "Partition size above which the oldest segments are deleted. -1 means no limit.",
    )
    .synonyms(&[named("log.retention.bytes")]),
    Def::new(
        "retention.ms",
        Kind::Long(-1, i64::MAX),
        Some("604800000"),
        "Age at which a segment is deleted, measured from its newest record. -1 means no limit.",
    )
    .synonyms(&[
        named("log.retention.ms"),
        Synonym { name: "log.retention.minutes", scale: 60_000 },
        Synonym { name: "log.retention.hours", scale: HOUR },
    ]),
    Def::new(
        "segment.bytes",
        Kind::Int(1024 * 1024, i32::MAX),
        Some("1073741824"),
        "Size at which the active segment is rolled.",
    )
    .synonyms(&[named("log.segment.bytes")]),
    Def::new(
        "segment.index.bytes",
        Kind::Int(4, i32::MAX),
        Some("10485760"),
        "Index size at which the active segment is rolled. Values below 4096 count as 4096.",
    )
    .synonyms(&[named("log.index.size.max.bytes")]),
    Def::new(
        "segment.jitter.ms",
        LONG,
        Some("0"),
        "Maximum random jitter subtracted from segment.ms, so that partitions do not all roll at once.",
    )
    .synonyms(&[
        named("log.roll.jitter.ms"),
        Synonym { name: "log.roll.jitter.hours", scale: HOUR },
    ]),
    Def::new(
        "segment.ms",
        Kind::Long(1, i64::MAX),
        Some("604800000"),
        "Age at which the active segment is rolled even if it is not full.",
    )
    .synonyms(&[named("log.roll.ms"), Synonym { name: "log.roll.hours", scale: HOUR }]),
    Def::new(
        "unclean.leader.election.enable",
        Kind::Bool,
        Some("false"),
        "Whether a replica outside the ISR may become leader once all in-sync replicas have been offline \
         for 9 seconds. The partition loses the records that the new leader lacks. A replica that returns with \
         them keeps them under set-aside/, where consumers cannot read them.",
    )
    .synonyms(&[named("unclean.leader.election.enable")]),
];
