//! The table of Ringlog-specific settings.

use super::def::{Def, Kind};
use super::peers;
use super::security_defs::{secret, text};

const LONG: Kind = Kind::Long(0, i64::MAX);
/// The type of a timeout setting: milliseconds, up to one day.
const WAIT: Kind = Kind::Long(1, 86_400_000);
const MIB: i64 = 1024 * 1024;
/// The upper bound for memory and file sizes: 1 TiB.
const BYTES_MAX: i64 = 1 << 40;

fn refuse_no_address(value: &str) -> Option<&'static str> {
    (!value.is_empty() && peers::address(value).is_none())
        .then_some("expected HOST:PORT (0.0.0.0 for all interfaces), or PORT for loopback")
}

fn refuse_no_size(value: &str) -> Option<&'static str> {
    (value != "auto" && value.parse::<u64>().is_err()).then_some("expected auto or a number of bytes")
}

fn refuse_tiny_memory(value: &str) -> Option<&'static str> {
    let is_valid = value == "auto" || value.parse::<u64>().is_ok_and(|bytes| bytes >= 64 << 20);
    (!is_valid).then_some("expected auto, or a number of bytes from 67108864 (64 MiB)")
}

fn refuse_short_secret(value: &str) -> Option<&'static str> {
    // An attacker who captures a handshake can brute-force the secret offline.
    (!value.is_empty() && value.len() < 16)
        .then_some("it must have at least 16 characters; use a random string")
}

/// The definitions of the Ringlog-specific settings, sorted by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "admin.listen",
        Kind::Text,
        Some(""),
        "Address of the admin HTTP server, which serves the metrics: HOST:PORT, or a PORT such as \
         9644 for loopback only. Empty disables the server.",
    )
    .fixed()
    .refuse(refuse_no_address),
    text("admin.ssl.keystore.location", None, "Enables HTTPS on admin.listen. The file holds the private key and certificate chain, in any \
        format that ssl.keystore.location accepts."),
    secret("admin.ssl.keystore.password", "Password for admin.ssl.keystore.location."),
    text("admin.ssl.truststore.location", None, "CA certificates for admin.listen. When set, clients must present a certificate issued by one of \
        these CAs."),
    secret("admin.ssl.truststore.password", "Password for admin.ssl.truststore.location."),
    text("cluster.id", None, "The cluster ID that clients see; the variable CLUSTER_ID also sets it. A new cluster takes this \
        ID, so set it on all initial nodes. A node refuses to start in a cluster with another ID. By default, an ID is \
        generated."),
    Def::new(
        "disk.allow_volatile",
        Kind::Bool,
        Some("false"),
        "Whether durable topics may use a log directory that cannot keep a flush, such as one on tmpfs. A reboot or \
         a power failure then loses acknowledged records.",
    )
    .fixed(),
    Def::new(
        "disk.max_bytes_per_second",
        LONG,
        Some("0"),
        "The bandwidth limit of each log directory's volume, for reads and writes together. The broker paces its \
         I/O to stay below it. With 0, the broker uses the limit of its cgroup, if there is one.",
    )
    .fixed(),
    Def::new(
        "disk.max_iops",
        LONG,
        Some("0"),
        "The IOPS limit of each log directory's volume, for reads, writes and flushes together. The broker spaces \
         its commits to stay below it. With 0, the broker uses the limit of its cgroup, if there is one.",
    )
    .fixed(),
    // Kafka's `inter.broker.listener.name` selects one of the client listeners. Ringlog's inter-broker port is
    // separate and does not speak the Kafka protocol, so it has its own, similar name. Like Kafka's
    // `delegation.token.secret.key`, its secret is shared by all brokers.
    Def::new(
        peers::LISTEN,
        Kind::Text,
        Some(""),
        "Where this broker accepts connections from other brokers: PORT (loopback), HOST:PORT, or :PORT (all interfaces). It needs \
         interbroker.secret or interbroker.ssl.keystore.location beyond loopback, and whenever clients are authenticated or \
         authorized. If empty, the controller listener is used when the quorum settings name other nodes; otherwise the broker is \
         standalone.",
    )
    .fixed(),
    Def::new(
        peers::SECRET,
        Kind::Password,
        Some(""),
        "Shared secret that authenticates brokers on interbroker.listen. It must be the same on all \
         brokers and at least 16 characters long. It does not encrypt traffic.",
    )
    .fixed()
    .refuse(refuse_short_secret),
    text("interbroker.ssl.keystore.location", None, "Enables mutual TLS 1.3 between brokers, which makes interbroker.secret unnecessary. The file \
        holds this broker's private key and certificate chain, in any format that ssl.keystore.location \
        accepts."),
    secret("interbroker.ssl.keystore.password", "Password for interbroker.ssl.keystore.location."),
    text("interbroker.ssl.truststore.location", None, "The CA that issues this cluster's broker certificates. Any holder of a certificate from this CA \
        is trusted as a broker, so use the CA for nothing else."),
    secret("interbroker.ssl.truststore.password", "Password for interbroker.ssl.truststore.location."),
    Def::new(
        "journal.backlog_bytes",
        Kind::Long(-1, i64::MAX),
        None,
        "Limit of the journal backlog across all shards. While the disk is saturated, records stay in journal \
         files and are copied to segments later. At the limit, new records are written twice, which lowers \
         throughput. If unset, the backlog may grow to four times the remaining free space and to 16,384 \
         journal files per log directory, and a graceful shutdown copies up to 2 GiB of it. With a size, a \
         shutdown copies all of it. 0 disables the backlog. -1 removes the limit, and a shutdown then leaves \
         the backlog in place.",
    )
    .fixed(),
    Def::new("journal.file_bytes", Kind::Long(MIB, BYTES_MAX), Some("67108864"), "Size of each journal (write-ahead log) file. The files for relaxed topics are up to four times smaller on a shard with few partitions, but not below 16 MiB.")
        .fixed(),
    Def::new("journal.files", Kind::Long(2, 1024), Some("4"), "Maximum number of journal files that recovery replays, per shard and durability mode. Files kept only for the backlog do not count.").fixed(),
    Def::new(
        "journal.fill_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("4294967296"),
        "Total size of the journal files that the shards of one disk create and fill with zeros while that disk is \
         idle, which makes the first commits to them faster. Each shard gets an equal share. 0 disables this.",
    )
    .fixed(),
    Def::new(
        "journal.first_file_bytes",
        Kind::Long(MIB, BYTES_MAX),
        Some("8388608"),
        "Size of each shard's first journal file, at most journal.file_bytes.",
    )
    .fixed(),
    Def::new(
        "log.scrub.interval.ms",
        Kind::Long(1, i64::MAX),
        Some("604800000"),
        "Interval between the starts of two scrub passes. A pass reads every segment to detect \
         corruption. Passes do not overlap.",
    ),
    Def::new(
        "log.scrub.io.max.bytes.per.second",
        LONG,
        Some("10485760"),
        "Maximum bytes per second that the scrubber reads, across all shards. 0 disables scrubbing.",
    ),
    Def::new(
        "memory.cache_bytes",
        Kind::Text,
        Some("auto"),
        "Maximum size of the record cache across all shards, in bytes. `auto` selects almost half of the memory \
         limit, and 0 disables the cache. The cache grows as needed, and always shrinks when memory is short.",
    )
    .fixed()
    .refuse(refuse_no_size),
    Def::new(
        "memory.limit_bytes",
        Kind::Text,
        Some("auto"),
        "The memory that the broker may use, in bytes. Set it for a limit that the broker cannot see, such as that \
         of a cgroup outside its container. A lower limit of the machine, a cgroup or a NUMA binding still applies.",
    )
    .fixed()
    .refuse(refuse_tiny_memory),
    Def::new(
        "memory.pool_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("0"),
        "Size of the I/O buffer pool across all shards, with an effective minimum of 4 MiB. 0 selects 64 \
         MiB for up to two shards, plus 32 MiB for each additional shard. CPUs that a slow disk leaves \
         without a shard also add 32 MiB each.",
    )
    .fixed(),
    Def::new(
        "memory.tiering_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("0"),
        "Memory for uploads to and reads from the object store, across all shards. 0 selects a share of the memory limit.",
    )
    .fixed(),
    Def::new(
        "net.core_direct",
        Kind::Text,
        Some(""),
        "Name of a listener that advertises each shard as a separate node, so that clients connect \
         directly to the shard that owns a partition. The shards use consecutive ports, counting up from \
         the listener's. Empty disables this.",
    )
    .fixed(),
    Def::new(
        "net.first_frame_ms",
        WAIT,
        Some("60000"),
        "How long a new connection may take to send its first request.",
    )
    .fixed(),
    Def::new(
        "net.frame_ms",
        WAIT,
        Some("30000"),
        "How long a partially received request may make no progress. A slow but steady transfer does not \
         time out.",
    )
    .fixed(),
    Def::new(
        "net.receive_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("0"),
        "Memory for incoming requests across all shards, with an effective minimum of 1 MiB. About as \
         much again is allowed for unsent responses. 0 guarantees up to 32 MiB per shard, and borrows more \
         while memory is free. Each shard may exceed its share by one request at a time.",
    )
    .fixed(),
    Def::new(
        "net.send_stall_ms",
        WAIT,
        Some("30000"),
        "How long a client may read nothing while a response waits for space in its socket. A slow but \
         steady reader does not time out.",
    )
    .fixed(),
    Def::new(
        "net.zero_copy",
        Kind::Choice(&["auto", "always", "never"]),
        Some("auto"),
        "Whether large fetch responses and replication requests without TLS are sent without copying. With `auto`, a \
         connection uses `SENDMSG_ZC` (Linux 6.2) until the kernel reports that it copied the data, as it does on \
         loopback, and otherwise splices from the record cache. `always` ignores that report and is meant for testing.",
    )
    .fixed(),
    text("ringlog.audit.topic", None, "Topic that receives the audit log, with one JSON object per record. The topic is created if it \
        does not exist."),
    Def::new(
        "ringlog.disk.ballast.bytes",
        LONG,
        Some("67108864"),
        "Size of a ballast file that reserves disk space. When the disk is full the broker deletes the \
         file, so that it can still start, process deletions and copy acknowledged records from journals \
         to segments. The file is recreated when space is available. Use at least half of \
         memory.pool_bytes. 0 disables the file.",
    ),
    Def::new(
        "ringlog.disk.floor.bytes",
        Kind::Long(-1, i64::MAX),
        Some("-1"),
        "Free disk space below which producers receive the retriable KAFKA_STORAGE_ERROR. Reads, \
         deletions and retention continue. Offset commits continue until 16 MiB or half of this value is \
         left, whichever is less. Producers resume when free space exceeds this value by one eighth. -1 \
         selects 5% of the file system, up to 1 GiB. 0 disables the check.",
    ),
    Def::new(
        "ringlog.ssl.crl.location",
        Kind::Text,
        None,
        "PEM or DER file with certificate revocation lists for client and broker certificates. It is \
         reloaded when it changes.",
    )
    .fixed(),
    Def::new(
        "server.busy_poll_us",
        Kind::Long(0, 1_000_000),
        Some("0"),
        "How many microseconds an idle shard polls for work before it sleeps. On a dedicated host, a value \
         such as 1000 lowers latency, but a shard with steady traffic then uses its whole CPU. 0 disables \
         busy polling. The `glommio` fallback of server.ring ignores this setting.",
    )
    .fixed(),
    Def::new(
        "server.cores",
        Kind::Text,
        Some("auto"),
        "CPUs to run on. `auto` leaves one CPU for the kernel and local clients, and runs fewer shards than CPUs on \
         a slow disk. `all` runs a shard on every CPU, and a list such as `0,2-3` on each of those. `auto:all` and \
         `auto:0,2-3` select the same CPUs, but fit the number of shards to the disk.",
    )
    .fixed(),
    Def::new(
        "server.ring",
        Kind::Choice(&["auto", "io_uring", "plain", "glommio", "epoll"]),
        Some("auto"),
        "The I/O backend. `auto` uses io_uring, and falls back to `epoll` with a warning if the kernel \
         denies or lacks it, or if locked memory is too short. `io_uring` refuses to start instead. Both use \
         `plain` (io_uring without newer features) before Linux 5.19 and `glommio` (that library's rings) before \
         5.12. Force a fallback to work around a kernel bug or to compare performance.",
    )
    .fixed(),
    Def::new(
        "server.read_only",
        Kind::Bool,
        Some("false"),
        "Whether to serve existing data only, for example to rescue it from a failing disk. The broker \
         recovers its journals, then rejects appends, deletions and metadata changes, and suspends \
         retention. A cluster member serves its local replicas without a quorum.",
    )
    .fixed(),
    Def::new(
        "server.rebalance_cores",
        Kind::Bool,
        Some("true"),
        "Whether the broker moves replicas between its shards to keep them evenly loaded, for example \
         after a reassignment or a change in the number of CPUs.",
    )
    .fixed(),
    Def::new(
        "server.shards",
        Kind::Long(0, 1024),
        Some("0"),
        "Number of shards, which are assigned to the CPUs of server.cores in turn and may outnumber them. 0 runs \
         up to one per CPU for each log directory. With server.cores=auto, a new directory gets only as many as its \
         disk can commit for, but each disk gets at least four. With `auto` or several directories, 0 also runs at \
         most one per 128 MiB of memory. Neither rule removes existing shards, and each directory gets at least one.",
    )
    .fixed(),
    Def::new("server.stop_ms", WAIT, Some("10000"), "How long a graceful shutdown waits for requests in flight. Completing the segment files afterwards stops after 70 s, unless journal.backlog_bytes is a size.").fixed(),
    Def::new(
        "server.tick_ms",
        Kind::Long(1, 1000),
        Some("50"),
        "How often time-based limits such as flush.ms, segment.ms and producer expiry are checked.",
    )
    .fixed(),
    text("tiering.access_key_id", None, "The access key for the bucket. Without it, the broker uses the AWS_* environment variables, or the role of \
        its pod, container or instance."),
    Def::new(
        "tiering.delete_delay_ms",
        Kind::Long(1000, 30 * 86_400_000),
        Some("300000"),
        "How long expired objects stay in the object store. A copy of the cluster that uses the same store must be \
         detected within this time.",
    )
    .fixed(),
    text("tiering.endpoint", None, "The URL of an S3-compatible server, such as https://s3.example.com. The default is Amazon S3."),
    text("tiering.region", None, "The bucket's region. The default is the variable AWS_REGION, or us-east-1."),
    secret("tiering.secret_access_key", "The secret of tiering.access_key_id."),
    text("tiering.url", None, "Enables tiered storage, and names the object store: s3://BUCKET, s3://BUCKET/PREFIX or file:///PATH. All \
        brokers must use the same store."),
];
