//! The table of broker settings.

use super::def::{Def, Kind, Support, list_items};
use super::topic_defs::{COMPRESSION_TYPE_DOC, COMPRESSION_TYPES};

const LONG_MAX: &str = "9223372036854775807";
const LONG: Kind = Kind::Long(0, i64::MAX);
const HOURS: Kind = Kind::Int(-1, i32::MAX);

const NO_REPLICATION: Support = Support::NoEffect("this aspect of replication is not configurable");
const KERNEL_BUFFERS: Support = Support::NoEffect("the kernel sizes socket buffers automatically");
const OWN_THREADS: Support =
    Support::NoEffect("the broker runs one thread per CPU, as selected by server.cores");

/// The largest node ID. The limit leaves space within 31 bits for one virtual node ID per core.
const NODE_ID_MAX: i32 = 1_000_000;

fn refuse_no_assignor(value: &str) -> Option<&'static str> {
    list_items(value).next().is_none().then_some("it must name an assignor")
}

fn refuse_no_directory(value: &str) -> Option<&'static str> {
    list_items(value).next().is_none().then_some("it must name a directory")
}

/// The definitions of the supported Kafka broker settings, sorted by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "advertised.listeners",
        Kind::Text,
        None,
        "Addresses advertised to clients, as NAME://host:port. A listener without an entry is advertised \
         as given in listeners. An empty host means the machine's host name, and port 0 means the bound \
         port. 0.0.0.0 is not allowed.",
    )
    .fixed(),
    Def::new(
        "auto.create.topics.enable",
        Kind::Bool,
        Some("true"),
        "Whether to create a topic automatically when a client requests one that does not exist.",
    )
    .fixed(),
    Def::new("auto.leader.rebalance.enable", Kind::Bool, Some("true"), "Whether to move leadership back to preferred replicas automatically.").fixed(),
    Def::new("background.threads", Kind::Int(1, i32::MAX), Some("10"), "Number of background threads.")
        .support(OWN_THREADS),
    Def::new("broker.id", Kind::Int(-1, NODE_ID_MAX), Some("-1"), "Legacy alias of node.id. -1 means unset.")
        .fixed()
        .alias_of("node.id"),
    Def::new(super::roles::MAINTENANCE, Kind::Bool, Some("false"), "Ringlog only. Moves all leadership off this broker, \
        except where no other replica can lead. It can only be set dynamically, for one broker."),
    Def::new("broker.rack", Kind::Text, None, "This broker's rack, which is reported to clients. A partition's replicas are placed in different \
        racks where possible.").fixed(),
    Def::new(
        "broker.session.timeout.ms",
        Kind::Int(i32::MIN, i32::MAX),
        Some("500"),
        "How long a broker may be disconnected from the active controller before it is fenced. A silent connection is closed \
         after 2 s. Values below 500 count as 500. Kafka's default is 9000.",
    )
    .fixed(),
    Def::new("compression.gzip.level", Kind::Int(-1, 9), Some("-1"), "Default for the topic setting compression.gzip.level."),
    Def::new("compression.lz4.level", Kind::Int(1, 17), Some("9"), "Default for the topic setting compression.lz4.level."),
    Def::new("compression.type", COMPRESSION_TYPES, Some("producer"), COMPRESSION_TYPE_DOC),
    Def::new("compression.zstd.level", Kind::Int(-131_072, 22), Some("3"), "Default for the topic setting compression.zstd.level."),
    Def::new(
        "connections.max.idle.ms",
        Kind::Long(-1, i64::MAX),
        Some("600000"),
        "How long a connection may be idle before it is closed. -1 disables the timeout.",
    )
    .fixed(),
    Def::new(
        "controller.listener.names",
        Kind::List(&[]),
        Some(""),
        "Names of controller listeners, which do not serve clients. In a cluster, the first one is the \
         default for interbroker.listen. A standalone broker opens none.",
    )
    .fixed(),
    // Kafka defaults to false, because its operators size the controller quorum explicitly. Ringlog defaults to true:
    // any broker can be a voter, and a cluster grown from one broker would otherwise keep a single voter without the
    // operator noticing.
    Def::new(
        "controller.quorum.auto.join.enable",
        Kind::Bool,
        Some("true"),
        "Whether this broker may be promoted to a voter of the metadata quorum automatically. A cluster \
         of three or more brokers grows its quorum to three voters, and replaces a voter that is \
         permanently gone. Kafka's default is false.",
    )
    .fixed(),
    Def::new(
        "controller.quorum.bootstrap.servers",
        Kind::List(&[]),
        Some(""),
        "Inter-broker addresses (HOST:PORT) of a cluster that a broker with an empty data directory joins. One running broker is \
         enough. New brokers that all list each other's controller listeners, and their own, create a cluster together. \
         An initial voter creates a cluster only after each of these nodes has reported that it has none.",
    )
    .fixed(),
    Def::new(
        "controller.quorum.voters",
        Kind::List(&[]),
        Some(""),
        "The initial voters of the metadata quorum, as ID@HOST:PORT. All must be running to create the cluster. A broker that is \
         not listed joins them. These addresses replace the ones stored in the metadata.",
    )
    .fixed(),
    Def::new(
        "cordoned.log.dirs",
        Kind::List(&[]),
        Some(""),
        "The absolute paths of log directories that get no new replicas, or * for the whole broker. Existing \
         replicas stay.",
    ),
    Def::new(
        "default.replication.factor",
        Kind::Int(1, i16::MAX as i32),
        Some("1"),
        "Default replication factor for new topics.",
    )
    .fixed(),
    Def::new(
        "delete.topic.enable",
        Kind::Bool,
        Some("true"),
        "Whether topics can be deleted.",
    )
    .fixed(),
    Def::new(
        "fetch.max.bytes",
        Kind::Int(1024, i32::MAX),
        Some("57671680"),
        "Maximum bytes of records in a Fetch response. The first batch is always returned in full.",
    )
    .fixed(),
    Def::new(
        "group.consumer.assignors",
        Kind::List(&["uniform", "range"]),
        Some("uniform,range"),
        "Server-side assignors for the consumer group protocol (KIP-848). The first is the default.",
    )
    .fixed()
    .refuse(refuse_no_assignor),
    Def::new(
        "follower.replication.throttled.rate",
        Kind::Long(0, i64::MAX),
        Some("9223372036854775807"),
        "Maximum bytes per second that this broker receives for out-of-sync replicas listed in a topic's \
         follower.replication.throttled.replicas. Set it dynamically, so that the leaders see it.",
    ),
    Def::new(
        "group.consumer.heartbeat.interval.ms",
        Kind::Int(1, i32::MAX),
        Some("5000"),
        "Heartbeat interval for members that use the consumer group protocol (KIP-848).",
    )
    .fixed(),
    Def::new(
        "group.consumer.max.heartbeat.interval.ms",
        Kind::Int(1, i32::MAX),
        Some("15000"),
        "The upper bound of group.consumer.heartbeat.interval.ms.",
    )
    .fixed(),
    Def::new(
        "group.consumer.max.session.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("60000"),
        "The upper bound of group.consumer.session.timeout.ms.",
    )
    .fixed(),
    Def::new(
        "group.consumer.max.size",
        Kind::Int(1, i32::MAX),
        Some("2147483647"),
        "Maximum number of members in a group that uses the consumer group protocol (KIP-848).",
    )
    .fixed(),
    Def::new(
        "group.consumer.migration.policy",
        Kind::Choice(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        Some("bidirectional"),
        "Directions in which a non-empty group may migrate between the classic and the consumer group \
         protocol (KIP-848).",
    )
    .fixed(),
    Def::new(
        "group.consumer.min.heartbeat.interval.ms",
        Kind::Int(1, i32::MAX),
        Some("5000"),
        "The lower bound of group.consumer.heartbeat.interval.ms.",
    )
    .fixed(),
    Def::new(
        "group.consumer.min.session.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("45000"),
        "The lower bound of group.consumer.session.timeout.ms.",
    )
    .fixed(),
    Def::new(
        "group.consumer.session.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("45000"),
        "Session timeout for members that use the consumer group protocol (KIP-848).",
    )
    .fixed(),
    Def::new(
        "group.initial.rebalance.delay.ms",
        Kind::Int(0, i32::MAX),
        Some("3000"),
        "How long the first rebalance of an empty group waits for more members to join.",
    )
    .fixed(),
    Def::new(
        "group.max.session.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("1800000"),
        "Maximum session timeout that a classic group member may request.",
    )
    .fixed(),
    Def::new(
        "group.max.size",
        Kind::Int(1, i32::MAX),
        Some("2147483647"),
        "Maximum number of members in a classic group.",
    )
    .fixed(),
    Def::new(
        "group.min.session.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("6000"),
        "Minimum session timeout that a classic group member may request.",
    )
    .fixed(),
    Def::new("leader.imbalance.check.interval.seconds", Kind::Long(1, i64::MAX), Some("300"), "How often leader imbalance is checked.")
        .support(NO_REPLICATION).fixed(),
    Def::new(
        "leader.replication.throttled.rate",
        Kind::Long(0, i64::MAX),
        Some("9223372036854775807"),
        "Maximum bytes per second that this broker sends to out-of-sync followers of the partitions \
         listed in a topic's leader.replication.throttled.replicas.",
    ),
    Def::new(
        "listener.security.protocol.map",
        Kind::Text,
        Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        "Maps listener names to security protocols, as NAME:PROTOCOL. The protocols are PLAINTEXT, SSL, \
         SASL_PLAINTEXT and SASL_SSL.",
    )
    .fixed(),
    Def::new(
        "listeners",
        Kind::Text,
        Some("PLAINTEXT://127.0.0.1:9092"),
        "Comma-separated addresses to listen on, as NAME://host:port. The name defaults to PLAINTEXT. An \
         empty host binds all IPv4 and IPv6 interfaces and advertises the machine's host name. Port 0 \
         picks a free port. The default is loopback only, but with a server.properties file it is all \
         interfaces, as in Kafka.",
    )
    .fixed(),
    Def::new(
        "log.cleaner.backoff.ms",
        LONG,
        Some("15000"),
        "How long the log cleaner sleeps when no log needs compaction.",
    ),
    Def::new(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long(1024 * 1024, i64::MAX),
        Some("134217728"),
        "Maximum size of the log cleaner's offset map, in bytes. Each key takes 24 bytes. \
         The memory is allocated only during a compaction round, and only as much as the round's records \
         need. Shards that compact at the same time exceed this size together only while memory is free.",
    ),
    Def::new("log.cleaner.delete.retention.ms", LONG, Some("86400000"), "Default for the topic setting delete.retention.ms."),
    Def::new("log.cleaner.enable", Kind::Bool, Some("true"), "Whether log compaction is enabled."),
    Def::new(
        "log.cleaner.io.buffer.load.factor",
        Kind::Double(0.0, 1.0),
        Some("0.9"),
        "Maximum load factor of the log cleaner's offset map.",
    ),
    Def::new("log.cleaner.io.buffer.size", Kind::Int(0, i32::MAX), Some("524288"), "Memory for the log cleaner's I/O buffers.")
        .support(Support::NoEffect("the log cleaner reads 512 KiB at a time into buffers from the shard's I/O pool")),
    Def::new(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double(1.0, f64::MAX),
        Some("1.7976931348623157E308"),
        "Maximum bytes per second that the log cleaner reads and writes, across all shards.",
    ),
    Def::new("log.cleaner.max.compaction.lag.ms", Kind::Long(1, i64::MAX), Some("9223372036854775807"), "Default for the topic setting max.compaction.lag.ms."),
    Def::new("log.cleaner.min.cleanable.ratio", Kind::Double(0.0, 1.0), Some("0.5"), "Default for the topic setting min.cleanable.dirty.ratio."),
    Def::new("log.cleaner.min.compaction.lag.ms", LONG, Some("0"), "Default for the topic setting min.compaction.lag.ms."),
    Def::new("log.cleaner.threads", Kind::Int(0, i32::MAX), Some("1"), "Number of log cleaner threads.")
        .support(OWN_THREADS),
    Def::new("log.cleanup.policy", Kind::List(&["delete", "compact"]), Some("delete"), "Default for the topic setting cleanup.policy."),
    Def::new("log.dir", Kind::Text, Some("data"), "Alias of log.dirs.")
        .fixed()
        .refuse(refuse_no_directory)
        .alias_of("log.dirs"),
    Def::new("log.dirs", Kind::Text, Some("data"), "The data directories, comma-separated. Use one per disk.").fixed().refuse(refuse_no_directory),
    Def::new(
        "log.flush.interval.messages",
        Kind::Long(1, i64::MAX),
        Some("1"),
        "Default for the topic setting flush.messages. With 1, records are flushed to disk before they \
         are acknowledged. Kafka's default is unlimited.",
    ),
    Def::new("log.flush.interval.ms", LONG, None, "Default for the topic setting flush.ms."),
    Def::new("log.index.interval.bytes", Kind::Int(0, i32::MAX), Some("4096"), "Default for the topic setting index.interval.bytes."),
    Def::new("log.index.size.max.bytes", Kind::Int(4, i32::MAX), Some("10485760"), "Default for the topic setting segment.index.bytes."),
    Def::new("log.local.retention.bytes", Kind::Long(-2, i64::MAX), Some("-2"), "Default for the topic setting local.retention.bytes."),
    Def::new("log.local.retention.ms", Kind::Long(-2, i64::MAX), Some("-2"), "Default for the topic setting local.retention.ms."),
    Def::new(
        "log.message.timestamp.after.max.ms",
        LONG,
        Some("3600000"),
        "Default for the topic setting message.timestamp.after.max.ms.",
    ),
    Def::new(
        "log.message.timestamp.before.max.ms",
        LONG,
        Some(LONG_MAX),
        "Default for the topic setting message.timestamp.before.max.ms.",
    ),
    Def::new(
        "log.message.timestamp.type",
        Kind::Choice(&["CreateTime", "LogAppendTime"]),
        Some("CreateTime"),
        "Default for the topic setting message.timestamp.type.",
    ),
    Def::new("log.preallocate", Kind::Bool, Some("false"), "Default for the topic setting preallocate.")
        .support(Support::NoEffect("segment files are allocated incrementally as they grow")),
    Def::new("log.retention.bytes", Kind::Long(-1, i64::MAX), Some("-1"), "Default for the topic setting retention.bytes."),
    Def::new(
        "log.retention.check.interval.ms",
        Kind::Long(1, i64::MAX),
        Some("300000"),
        "How often retention checks for segments to delete.",
    )
    .fixed(),
    Def::new("log.retention.hours", HOURS, Some("168"), "Default for the topic setting retention.ms, in hours. log.retention.ms and log.retention.minutes \
        take precedence.")
        .fixed(),
    Def::new("log.retention.minutes", HOURS, None, "Default for the topic setting retention.ms, in minutes. log.retention.ms takes precedence.").fixed(),
    Def::new("log.retention.ms", Kind::Long(-1, i64::MAX), None, "Default for the topic setting retention.ms."),
    Def::new("log.roll.hours", Kind::Int(1, i32::MAX), Some("168"), "Default for the topic setting segment.ms, in hours. log.roll.ms takes precedence.")
        .fixed(),
    Def::new("log.roll.jitter.hours", Kind::Int(0, i32::MAX), Some("0"), "Default for the topic setting segment.jitter.ms, in hours.")
        .fixed(),
    Def::new("log.roll.jitter.ms", LONG, None, "Default for the topic setting segment.jitter.ms."),
    Def::new("log.roll.ms", Kind::Long(1, i64::MAX), None, "Default for the topic setting segment.ms."),
    Def::new("log.segment.bytes", Kind::Int(1024 * 1024, i32::MAX), Some("1073741824"), "Default for the topic setting segment.bytes."),
    Def::new("log.segment.delete.delay.ms", LONG, Some("60000"), "Default for the topic setting file.delete.delay.ms."),
    Def::new(
        "max.connection.creation.rate",
        Kind::Int(0, i32::MAX),
        Some("2147483647"),
        "Maximum number of new client connections per second. Excess connections are delayed for up to \
         one second or closed. Use listener.name.NAME.max.connection.creation.rate to also limit a single listener.",
    ),
    Def::new("max.connections", Kind::Int(1, i32::MAX), Some("2147483647"), "Maximum number of concurrent connections. Use listener.name.NAME.max.connections to also limit a \
        single listener."),
    Def::new(
        "max.connections.per.ip",
        // The minimum is 1, because a limit of 0 would also lock out an administrator trying to revert the change.
        Kind::Int(1, i32::MAX),
        Some("2147483647"),
        "Maximum number of concurrent connections from one IP address.",
    ),
    Def::new(
        "max.connections.per.ip.overrides",
        Kind::Text,
        Some(""),
        "Limits for single addresses, as ADDRESS:COUNT, comma-separated; 0 blocks an address. Host names are resolved only at \
         startup. An unresolved name is refused if it lowers the limit, and otherwise ignored.",
    ),
    Def::new(
        "max.decompressed.message.bytes",
        Kind::Int(1, 2_147_483_639),
        Some("2147483639"),
        "Default for the topic setting max.decompressed.message.bytes.",
    ),
    Def::new(
        "max.incremental.fetch.session.cache.slots",
        Kind::Int(0, i32::MAX),
        Some("1000"),
        "Maximum number of incremental fetch sessions (KIP-227) across all shards. Further clients fetch \
         without a session.",
    )
    .fixed(),
    Def::new(
        "message.max.bytes",
        Kind::Int(0, i32::MAX),
        Some("1048588"),
        "Default for the topic setting max.message.bytes.",
    ),
    Def::new(
        "metadata.log.dir",
        Kind::Text,
        None,
        "The directory in which a new broker stores the cluster metadata; by default the first of log.dirs. It holds \
         partitions only if it is also in log.dirs. Existing metadata is not moved.",
    )
    .fixed(),
    Def::new(
        "min.insync.replicas",
        Kind::Int(1, i16::MAX as i32),
        Some("1"),
        "Default for the topic setting min.insync.replicas.",
    ),
    Def::new("node.id", Kind::Int(0, NODE_ID_MAX), Some("1"), "This broker's ID, which must be unique in the cluster.").fixed(),
    Def::new("num.io.threads", Kind::Int(1, i32::MAX), Some("8"), "Number of request handler threads.")
        .support(OWN_THREADS),
    Def::new("num.network.threads", Kind::Int(1, i32::MAX), Some("3"), "Number of network threads.")
        .support(OWN_THREADS),
    Def::new("num.partitions", Kind::Int(1, i32::MAX), Some("1"), "Default number of partitions for new topics.")
        .fixed(),
    Def::new("num.recovery.threads.per.data.dir", Kind::Int(1, i32::MAX), Some("2"), "Number of threads that recover logs after a crash.")
        .support(Support::NoEffect("each shard recovers its own journal")),
    Def::new("num.replica.fetchers", Kind::Int(1, i32::MAX), Some("1"), "Number of replica fetchers per source broker.")
        .support(NO_REPLICATION),
    Def::new(
        "offset.metadata.max.bytes",
        Kind::Int(0, i32::MAX),
        Some("4096"),
        "Maximum size of the metadata string in an offset commit.",
    )
    .fixed(),
    Def::new(
        "offsets.retention.check.interval.ms",
        Kind::Long(1, i64::MAX),
        Some("600000"),
        "How often to check for expired committed offsets.",
    )
    .fixed(),
    Def::new(
        "offsets.retention.minutes",
        Kind::Int(1, i32::MAX),
        Some("10080"),
        "How long committed offsets are retained after their group was last used.",
    )
    .fixed(),
    Def::new(
        "offsets.topic.num.partitions",
        Kind::Int(1, 10_000),
        Some("50"),
        "Number of partitions of __consumer_offsets. Applies only when the topic is created.",
    )
    .fixed(),
    Def::new(
        "offsets.topic.replication.factor",
        Kind::Short(1, i16::MAX),
        Some("3"),
        "Replication factor of __consumer_offsets, capped at the number of uncordoned brokers. An existing topic \
         gains replicas up to this factor as brokers join, but never loses any.",
    )
    .fixed(),
    Def::new(
        "offsets.topic.segment.bytes",
        Kind::Int(1 << 20, i32::MAX),
        Some("104857600"),
        "Segment size of __consumer_offsets. Applies only when the topic is created.",
    )
    .fixed(),
    Def::new(
        "process.roles",
        Kind::List(&["broker", "controller"]),
        Some("broker,controller"),
        "Roles of this node. With only controller, it hosts no replicas and opens no client listener. With only \
         broker, it is not promoted to a voter of the metadata quorum.",
    )
    .fixed(),
    Def::new(
        "producer.id.expiration.ms",
        Kind::Int(1, i32::MAX),
        Some("86400000"),
        "How long the sequence numbers of an idle idempotent producer are retained.",
    ),
    Def::new("replica.alter.log.dirs.io.max.bytes.per.second", Kind::Long(0, i64::MAX), Some("9223372036854775807"),
        "Maximum bytes per second that this broker copies when it moves replicas between its log directories."),
    Def::new("replica.fetch.max.bytes", Kind::Int(0, i32::MAX), Some("1048576"), "Maximum bytes per partition in a replica fetch.")
        .support(NO_REPLICATION).fixed(),
    Def::new(
        "replica.lag.time.max.ms",
        LONG,
        Some("5000"),
        "How long a silent follower may lag before it leaves the ISR. A follower that keeps responding gets at least 30 s, \
         unless this is below its default. Above the default, a disk is not reported as slow before a flush takes this long. \
         A shard that does not run for this long counts as hung. Values below 500 count as 500. Kafka's default is 30000.",
    )
    .fixed(),
    Def::new(
        "replica.selector.class",
        Kind::Text,
        None,
        "Selects the replica that consumers fetch from. With \
         org.apache.kafka.common.replica.RackAwareReplicaSelector, consumers that set client.rack are \
         redirected to an in-sync replica in their rack. With any other value they fetch from the \
         leader.",
    )
    .fixed(),
    Def::new("socket.receive.buffer.bytes", Kind::Int(-1, i32::MAX), Some("102400"), "Socket receive buffer size (SO_RCVBUF). -1 uses the kernel's default.")
        .support(KERNEL_BUFFERS).fixed(),
    Def::new(
        "socket.request.max.bytes",
        Kind::Int(1, i32::MAX),
        Some("104857600"),
        "Maximum request size. A larger Produce request gets MESSAGE_TOO_LARGE if it is for one partition and acks \
         is not 0. Any other larger request closes the connection.",
    )
    .fixed(),
    Def::new("socket.send.buffer.bytes", Kind::Int(-1, i32::MAX), Some("102400"), "Socket send buffer size (SO_SNDBUF). -1 uses the kernel's default.")
        .support(KERNEL_BUFFERS).fixed(),
    Def::new(
        "telemetry.max.bytes",
        Kind::Int(1, i32::MAX),
        Some("1048576"),
        "Largest push of client metrics, both before and after decompression.",
    )
    .fixed(),
    Def::new(
        "transaction.max.timeout.ms",
        Kind::Int(1, i32::MAX),
        Some("900000"),
        "Maximum transaction timeout that a producer may request.",
    )
    .fixed(),
    Def::new(
        "transaction.partition.verification.enable",
        Kind::Bool,
        Some("true"),
        "Whether to verify with the coordinator that a partition belongs to an older client's \
         transaction before appending the transaction's first batch (KIP-890).",
    ),
    Def::new(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        Kind::Int(1, i32::MAX),
        Some("3600000"),
        "How often to check for expired transactional IDs.",
    )
    .fixed(),
    Def::new(
        "transaction.state.log.min.isr",
        Kind::Int(1, i32::MAX),
        Some("2"),
        "min.insync.replicas of __transaction_state, capped at its replication factor. Applies only when \
         the topic is created.",
    )
    .fixed(),
    Def::new(
        "transaction.state.log.num.partitions",
        Kind::Int(1, i32::MAX),
        Some("50"),
        "Number of partitions of __transaction_state, capped at 10,000. Applies only when the topic is created.",
    )
    .fixed(),
    Def::new(
        "transaction.state.log.replication.factor",
        Kind::Short(1, i16::MAX),
        Some("3"),
        "Replication factor of __transaction_state, capped at the number of uncordoned brokers. An existing topic \
         gains replicas up to this factor as brokers join, but never loses any.",
    )
    .fixed(),
    Def::new(
        "transaction.state.log.segment.bytes",
        Kind::Int(1, i32::MAX),
        Some("104857600"),
        "Segment size of __transaction_state. Values below 1 MiB count as 1 MiB. Applies only when the \
         topic is created.",
    )
    .fixed(),
    Def::new(
        "transactional.id.expiration.ms",
        Kind::Int(1, i32::MAX),
        Some("604800000"),
        "How long an unused transactional ID is retained.",
    )
    .fixed(),
    Def::new(
        "unclean.leader.election.enable",
        Kind::Bool,
        Some("false"),
        "Default for the topic setting unclean.leader.election.enable.",
    ),
];
