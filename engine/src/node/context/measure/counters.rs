//! Per-core event counters. They are plain cells, because only the owning core accesses them; other threads receive
//! snapshots.

use std::cell::Cell;

use super::refusal::RefusalCause;

/// The reason that a client connection closed. Each reason has a counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// The client closed the connection.
    Client,
    /// The socket failed.
    Socket,
    /// No traffic for `connections.max.idle.ms`.
    Idle,
    /// A request stalled before it was received completely.
    SlowFrame,
    /// The client stopped reading its responses.
    SlowReader,
    /// The frame length was negative or too large, or the client used another protocol.
    BadFrame,
    /// A request could not be parsed.
    BadRequest,
    /// The API key or version is not supported.
    Unsupported,
    /// A Produce with acks=0 failed, and closing the connection is the only way to report it.
    SilentError,
    /// The client did not authenticate, or authentication failed.
    Login,
    /// The core's journal failed, so appended records cannot be acknowledged.
    Offline,
    /// The broker is shutting down.
    Stopping,
    /// More idempotent batches were rejected than the connection can keep in order.
    Rejections,
    /// The client's credential or certificate was revoked.
    Revoked,
}

impl CloseReason {
    /// The number of variants.
    pub const COUNT: usize = 14;

    /// Names for metrics, in the order of the variants.
    pub const NAMES: [&'static str; CloseReason::COUNT] = [
        "client",
        "socket",
        "idle",
        "slow_frame",
        "slow_reader",
        "bad_frame",
        "bad_request",
        "unsupported",
        "silent_error",
        "login",
        "offline",
        "stopping",
        "rejections",
        "revoked",
    ];
}

/// A monotonically increasing counter.
#[derive(Default, Debug)]
pub struct Counter(Cell<u64>);

impl Counter {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.set(self.0.get().wrapping_add(n));
    }

    /// Returns the current count.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

macro_rules! counters {
    ($($name:ident: $doc:literal,)*) => {
        /// The counters of one core, cumulative since startup.
        #[derive(Default, Debug)]
        pub struct Counters {
            $(#[doc = $doc] pub $name: Counter,)*
            /// The time for which produce requests were held back, summed over connections.
            pub produce_held_nanos: Counter,
            /// Connections closed, by [`CloseReason`].
            pub closed: [Counter; CloseReason::COUNT],
            /// Partition entries that followers refused, by [`RefusalCause`].
            pub replication_refusals: [Counter; RefusalCause::COUNT],
        }

        impl Counters {
            /// The name, description and value of every counter except `produce_held_nanos` and the arrays.
            pub fn all(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                [$((stringify!($name), $doc, self.$name.get()),)*].into_iter()
            }
        }
    };
}

counters! {
    accepts: "Connections accepted.",
    accepts_refused: "Connections rejected because a connection limit was reached.",
    requests: "Complete requests received.",
    bytes_in: "Bytes received from clients.",
    bytes_out: "Bytes sent to clients.",
    frames_bad: "Request frames with an invalid or excessive length.",
    requests_bad: "Requests that were malformed or used an unsupported API key or version.",
    sends_blocked: "Sends that blocked because the client's socket buffer was full.",
    receive_waits: "Times a connection waited for receive buffer memory.",
    produce_requests: "Produce requests.",
    produce_batches: "Valid batches received from producers, including retries.",
    produce_bytes: "Bytes of valid batches received from producers, including retries.",
    produce_records: "Records appended for producers. Replication and duplicates are not included.",
    produce_errors: "Partition errors returned in Produce responses.",
    produce_waits: "Times an append waited for journal capacity.",
    fetch_requests: "Fetch requests.",
    fetch_bytes: "Bytes of record batches returned in Fetch and ShareFetch responses.",
    fetch_parked: "Fetches that waited for more data.",
    fetch_partitions_checked: "Partitions whose logs were checked for fetches. Idle partitions are not checked.",
    fetch_over_budget: "Fetches that could not wait for changes because the memory for fetches was exhausted.",
    fetch_lease_waits: "Fetches that waited because unsent responses held all read memory.",
    share_fetch_requests: "ShareFetch requests.",
    share_acknowledge_requests: "ShareAcknowledge requests.",
    share_records_acquired: "Records delivered to share consumers, including redeliveries.",
    share_records_redelivered: "Records delivered to a share group for the second or a later time.",
    share_records_accepted: "Records that share consumers accepted.",
    share_records_released: "Records that share consumers released for another delivery.",
    share_records_rejected: "Records that share consumers rejected.",
    share_locks_expired: "Records whose lock expired before a share consumer acknowledged them.",
    share_acknowledge_errors: "Partition errors returned for the acknowledgements of share consumers.",
    share_dead_letters: "Records written to the dead-letter topics of share groups.",
    share_dead_letters_dropped: "Waiting dead letters discarded because their group's dead-letter topic was unset.",
    share_state_writes: "Share partition states sent to group coordinators.",
    share_partition_loads: "Share partition states loaded from group coordinators.",
    replication_bytes_in: "Bytes of record batches received from partition leaders.",
    replication_bytes_out: "Bytes of record batches sent to followers.",
    replication_entries: "Partition entries in the replication requests sent to followers.",
    replication_high_watermark_lists: "Lists of high watermarks sent to followers.",
    replication_requests: "Replication requests sent to followers.",
    mails_sent: "Batches of messages sent to other shards. Each wakes its receiver at most once.",
    core_messages: "Messages sent to other shards.",
    record_bytes_copied: "Record bytes copied to the heap, for a produce to another shard or for a fetch response.",
    moves: "Connections moved to the shard that owns all the partitions they fetch.",
    unclean_leader_elections: "Unclean leader elections run by this broker. Each may have lost committed records.",
    partitions_moved: "Partitions moved from this shard to another.",
    loans: "Fetch results shared with another shard without copying.",
    tls_handshakes_failed: "Connections closed before the TLS handshake completed.",
    logins: "Successful client authentications.",
    logins_refused: "Failed client authentications.",
    authorizations_refused: "Operations denied by ACLs.",
    audit_events_dropped: "Audit events dropped before they reached ringlog.audit.topic.",
    throttled: "Requests throttled because the client exceeded its quota.",
}
