//! Limits on a coordinator's state, and timeouts that are not configurable.

use std::time::Duration;

/// How long a new member may wait for its first rebalance to complete, as in Kafka.
pub(super) const NEW_MEMBER_JOIN: Duration = Duration::from_secs(300);

/// A gap between two clock readings that is longer than this counts as a broker stall.
pub(super) const PAUSE: Duration = Duration::from_secs(2);

/// The maximum length of a group ID in bytes, which is what a record key can hold.
pub const GROUP_ID_BYTES_MAX: usize = 32_767;

/// The maximum length of a client-generated member ID (KIP-848), in bytes.
pub(super) const MEMBER_ID_BYTES_MAX: usize = 1024;

/// The maximum length of a classic member's IDs, protocol type and protocol names, in bytes. A record holds 32,767
/// bytes per string, and a generated member ID adds 37 bytes to the client or instance ID.
pub(super) const TEXT_BYTES_MAX: usize = 32_000;

/// The maximum number of protocols (assignors) per classic member. The limit bounds the cost of comparing the
/// protocols of all members. A join with more protocols fails with INCONSISTENT_GROUP_PROTOCOL.
pub(super) const PROTOCOLS_MAX: usize = 64;

/// The hard limit on an offset commit's metadata string, regardless of `offset.metadata.max.bytes`. A record cannot
/// hold more.
pub(super) const METADATA_BYTES_MAX: usize = 32_767;

/// The limit on the length of a group ID times the number of offsets in one commit. The request has the ID once, but
/// every record's key repeats it. A larger commit fails with INVALID_COMMIT_OFFSET_SIZE.
pub(super) const COMMIT_KEYS_BYTES_MAX: usize = 16 << 20;

/// The limit on the length of a group ID times the number of the group's offsets, which bounds the tombstones of its
/// deletion. Commits for further partitions fail with INVALID_COMMIT_OFFSET_SIZE.
pub(super) const GROUP_KEYS_BYTES_MAX: usize = 64 << 20;

/// The longest metadata with which a transaction may replace an offset while the budget is full. It lets running
/// applications continue, including Kafka Streams, which commits a timestamp there.
pub(super) const GUARANTEED_METADATA_BYTES: usize = 128;

/// The maximum number of character classes in a regex that needs Unicode. The parser expands them before any size
/// limit applies.
pub(super) const REGEX_UNICODE_CLASSES_MAX: usize = 128;

/// The same limit for a regex that also ignores case. Case folding can visit every code point of a class.
pub(super) const REGEX_FOLDED_CLASSES_MAX: usize = 8;

/// The same limit for any other regex. Parsing takes about a kilobyte per class.
pub(super) const REGEX_CLASSES_MAX: usize = 2048;

/// The first size limit under which a regex is compiled. Simple patterns fit in it, and others are compiled again
/// with a higher limit.
pub(super) const REGEX_SIMPLE_BYTES: usize = 4 << 10;

/// The maximum size of a short regex's automaton, in bytes. That is enough to repeat a class for each character of
/// the longest topic name.
pub(super) const REGEX_COMPILED_BYTES_MAX: usize = 64 << 10;

/// The automaton size that a long regex may have for each of its bytes. That is enough for a list of topics.
pub(super) const REGEX_COMPILED_PER_BYTE: usize = 80;

/// The maximum regex matching work that is done at once. A byte of a topic name costs at most the automaton's size in
/// KiB. For a simple pattern, the limit is 1,600 names of 20 bytes. Matching continues on later ticks, so that a
/// pattern cannot stall a core.
pub(super) const REGEX_WORK_MAX: usize = 128 << 10;

/// The work limit for matching created and deleted topics against all patterns at once. If a metadata change exceeds
/// the limit, every pattern restarts its incremental scan of all topics.
pub(super) const REGEX_CHANGED_WORK_MAX: usize = 8 * REGEX_WORK_MAX;

/// The maximum encoded size of the topic names that one pattern matches. The record that lists those names must fit in
/// a batch of Kafka's default size. A pattern that matches more fails with INVALID_REGULAR_EXPRESSION.
pub(super) const REGEX_MATCHED_BYTES_MAX: usize = 900 << 10;

/// The memory limit for one coordinator's compiled patterns and their matches, in bytes. Beyond it,
/// patterns are evicted, and recompiled when needed.
pub(super) const PATTERNS_BYTES_MAX: usize = 32 << 20;

/// The maximum number of distinct patterns in one group.
pub(super) const REGEXES_PER_GROUP_MAX: usize = 64;

/// The minimum interval between a group's checks for changed topic metadata.
pub(super) const METADATA_REFRESH: Duration = Duration::from_secs(1);

/// The delay before retrying a timeout that could not take effect, such as while the group had an update in flight.
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// The maximum number of members that one group update removes.
pub(super) const EXPELLED_MAX: usize = 10_000;

/// The maximum number of queued requests per group. Further requests get the retriable COORDINATOR_NOT_AVAILABLE.
pub(super) const WAITING_PER_GROUP_MAX: usize = 20_000;

/// The number of timers at which a coordinator rejects new members with GROUP_MAX_SIZE_REACHED. This bounds the
/// member IDs that are assigned but never used.
pub(super) const TIMERS_MAX: usize = 200_000;

/// The size in bytes at which a list of tombstones is split into several appends. The tombstones for all of a group's
/// offsets may not fit in one batch.
pub(super) const ENDS_BYTES: usize = 1 << 20;

/// The maximum number of committed offsets per group. Commits for further partitions fail with
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const OFFSETS_PER_GROUP_MAX: usize = 200_000;

/// The memory limit for one coordinator's members, including their subscriptions, assignments and matched topics.
/// Beyond it, joins fail with GROUP_MAX_SIZE_REACHED.
pub(super) const MEMBER_BYTES_MAX: usize = 64 << 20;

/// The memory limit that applies when a group leader sends its assignment. It is higher than `MEMBER_BYTES_MAX`,
/// because the members have already been admitted. Beyond this limit, SyncGroup fails with COORDINATOR_NOT_AVAILABLE.
pub(super) const ASSIGNED_BYTES_MAX: usize = 2 * MEMBER_BYTES_MAX;

/// The memory limit for all queued requests of one coordinator. Further requests get the retriable
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const WAITING_BYTES_MAX: usize = 32 << 20;

/// A replayed epoch above this value is treated as corrupt. Reaching it would take one rebalance per second for
/// decades.
pub(super) const EPOCH_MAX: i32 = i32::MAX / 2;

/// The memory limit for the delivery state of one coordinator's share groups. At the limit, which is about 400,000
/// idle partitions, the coordinator accepts no state for further partitions.
pub(super) const SHARE_STATE_BYTES_MAX: usize = 64 << 20;
