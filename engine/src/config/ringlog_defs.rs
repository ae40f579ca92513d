//! The table of settings that Kafka has no name for.

use super::def::{Def, Kind};
use super::peers;
use super::security_defs::{secret, text};

const LONG: Kind = Kind::Long(0, i64::MAX);
/// A time that somebody waits, ms: a day at most.
const WAIT: Kind = Kind::Long(1, 86_400_000);
const MIB: i64 = 1024 * 1024;
/// Memory or a file, bytes: a TiB at most.
const BYTES_MAX: i64 = 1 << 40;

fn refuse_no_address(value: &str) -> Option<&'static str> {
    (!value.is_empty() && peers::address(value).is_none())
        .then_some("write ADDRESS:PORT (0.0.0.0 is every interface), or a port of this machine alone")
}

fn refuse_short_secret(value: &str) -> Option<&'static str> {
    // Who hears two brokers greet each other can try secrets as fast as machines go.
    (!value.is_empty() && value.len() < 16).then_some("it must have at least 16 characters, best random ones")
}

/// All of them, by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "admin.listen",
        Kind::Text,
        Some(""),
        "Address of the metrics page: a port of this machine alone (9644), or ADDRESS:PORT; empty is off.",
    )
    .fixed()
    .refuse(refuse_no_address),
    text("admin.ssl.keystore.location", None, "With it admin.listen speaks HTTPS: a private key and its certificates, as in ssl.keystore.location."),
    secret("admin.ssl.keystore.password", "The password of that file."),
    text("admin.ssl.truststore.location", None, "With it admin.listen serves only clients that show a certificate of these authorities."),
    secret("admin.ssl.truststore.password", "The password of that file."),
    // Kafka's `inter.broker.listener.name` picks one of the listeners that clients have, too. This port is none of them and
    // does not speak their protocol, so it has a name beside that one, which says the same to who knows Kafka; the secret is
    // shared as Kafka's `delegation.token.secret.key` is.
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
        "What brokers of a cluster know and nobody else does: the same text on all of them. It keeps strangers out of \
         interbroker.listen, and encrypts nothing.",
    )
    .fixed()
    .refuse(refuse_short_secret),
    text("interbroker.ssl.keystore.location", None, "With it brokers talk by mutual TLS 1.3, and need no interbroker.secret: this broker's private key and certificates, as in ssl.keystore.location."),
    secret("interbroker.ssl.keystore.password", "The password of that file."),
    text("interbroker.ssl.truststore.location", None, "The authority of this cluster's brokers. Whoever has a certificate of it is a broker, so it must sign nothing else."),
    secret("interbroker.ssl.truststore.password", "The password of that file."),
    Def::new("journal.file_bytes", Kind::Long(MIB, BYTES_MAX), Some("67108864"), "Size of a journal file, bytes.")
        .fixed(),
    Def::new("journal.files", Kind::Long(2, 1024), Some("4"), "Journal files of a core at most.").fixed(),
    Def::new(
        "journal.first_file_bytes",
        Kind::Long(MIB, BYTES_MAX),
        Some("8388608"),
        "Size of the first journal file of a core, bytes; at most journal.file_bytes.",
    )
    .fixed(),
    Def::new(
        "log.scrub.interval.ms",
        Kind::Long(1, i64::MAX),
        Some("604800000"),
        "How far apart passes of the scrub begin, which reads every segment to find damage; one at a time.",
    ),
    Def::new(
        "log.scrub.io.max.bytes.per.second",
        LONG,
        Some("10485760"),
        "How fast the scrub reads, bytes per second of the whole broker, shared by the cores; 0 turns it off.",
    ),
    Def::new(
        "memory.page_cache_reads",
        Kind::Bool,
        Some("true"),
        "Whether records that a second reader fetches from a slow disk stay in the system's page cache for further ones, as \
         far as the machine has idle memory. The first reader always reads directly.",
    )
    .fixed(),
    Def::new(
        "memory.pool_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("0"),
        "I/O memory of the whole broker, bytes; at least 4 MiB in effect. 0 is 64 MiB up to two cores and 32 MiB for \
         each further one.",
    )
    .fixed(),
    Def::new(
        "net.core_direct",
        Kind::Text,
        Some(""),
        "Name of a listener through which clients see a node for each core, at ports counted up from the \
         listener's, so that they connect to the core that owns a partition; empty is none.",
    )
    .fixed(),
    Def::new(
        "net.first_frame_ms",
        WAIT,
        Some("60000"),
        "How long a new connection may take to send its first request, ms.",
    )
    .fixed(),
    Def::new(
        "net.frame_ms",
        WAIT,
        Some("30000"),
        "How long the rest of a request may stand still, ms; a slow link is none.",
    )
    .fixed(),
    Def::new(
        "net.receive_bytes",
        Kind::Long(0, BYTES_MAX),
        Some("0"),
        "Memory for requests being received, and about as much for answers not read yet, whole broker, bytes; at \
         least 1 MiB in effect. 0 is 16 MiB up to two cores and 8 MiB for each further one. A core takes one request \
         above its share at a time.",
    )
    .fixed(),
    Def::new(
        "net.send_stall_ms",
        WAIT,
        Some("30000"),
        "How long a client may leave its replies unread, ms.",
    )
    .fixed(),
    text("ringlog.audit.topic", None, "A topic that gets what the audit log says, one JSON object a record. It is created where it is missing."),
    Def::new(
        "ringlog.disk.ballast.bytes",
        LONG,
        Some("67108864"),
        "Size of a file that holds nothing and is removed when the disk is full, so that the broker can start, take \
         deletions and move what it acknowledged from its journals to its segments there; made again when there is \
         space. At least half of memory.pool_bytes is sensible; 0 keeps none.",
    ),
    Def::new(
        "ringlog.disk.floor.bytes",
        Kind::Long(-1, i64::MAX),
        Some("-1"),
        "Free space of the data directory's file system below which producers get KAFKA_STORAGE_ERROR, which they \
         retry; reads, deletions and retention go on, and commits until 16 MiB are left (half of the floor if that is \
         less). Producers are served again an eighth above it. -1: 5 % of the file system, 1 GiB at most. 0: never \
         refused before the disk does.",
    ),
    Def::new(
        "ringlog.ssl.crl.location",
        Kind::Text,
        None,
        "Lists of revoked certificates, of clients and of other brokers: a PEM or DER file. It is read again when it changes.",
    )
    .fixed(),
    Def::new(
        "server.cores",
        Kind::Text,
        Some("auto"),
        "CPUs to run on, one executor each: auto leaves one to the kernel and to clients on this machine, all \
         leaves none; or a list such as 0,2-3.",
    )
    .fixed(),
    Def::new(
        "server.ring",
        Kind::Choice(&["auto", "plain", "glommio"]),
        Some("auto"),
        "What cores wait on. auto: a ring of their own, which is a plain one before Linux 5.19, and glommio's rings before 5.12. \
         The other two give that on any kernel: a way around a fault of the kernel's, and a way to measure.",
    )
    .fixed(),
    Def::new(
        "server.read_only",
        Kind::Bool,
        Some("false"),
        "Whether to serve only what is there: the journals are recovered, then appends, deletes, retention and every \
         change of the cluster are refused or left alone. For saving data from a disk that is not trusted any more. \
         A cluster member serves its own replicas, without a quorum.",
    )
    .fixed(),
    Def::new("server.stop_ms", WAIT, Some("10000"), "How long a stop waits for requests in flight, ms.").fixed(),
    Def::new(
        "server.tick_ms",
        Kind::Long(1, 1000),
        Some("50"),
        "How often ages are looked at (flush.ms, segment.ms, producer expiry), ms.",
    )
    .fixed(),
];
