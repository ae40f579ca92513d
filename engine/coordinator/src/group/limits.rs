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

/// The maximum number of protocols (assignors) per classic member, since they are compared across all members. A join
/// with more fails with INCONSISTENT_GROUP_PROTOCOL.
pub(super) const PROTOCOLS_MAX: usize = 64;

/// The hard limit on an offset commit's metadata string, regardless of `offset.metadata.max.bytes`. A record cannot
/// hold more.
pub(super) const METADATA_BYTES_MAX: usize = 32_767;

/// The maximum length of a subscription regex, in bytes.
pub(super) const REGEX_PATTERN_BYTES_MAX: usize = 4096;

/// The automaton size limit that is tried first, and that simple patterns fit in.
pub(super) const REGEX_SIMPLE_BYTES: usize = 4 << 10;

/// The maximum automaton size of any pattern, in bytes, which allows about a thousand characters of alternatives.
/// Matching a name costs at most this size times the name's length.
pub(super) const REGEX_COMPILED_BYTES_MAX: usize = 32 << 10;

/// The regex matching work done in one step, measured as name bytes × automaton KiB. That is 1,600 names of 20 bytes
/// for a simple pattern. The rest continues on later ticks, so that a pattern cannot stall a core.
pub(super) const REGEX_WORK_MAX: usize = 128 << 10;

/// The work limit for matching created and deleted topics against all patterns at once. Beyond it, all patterns
/// restart their incremental scan.
pub(super) const REGEX_CHANGED_WORK_MAX: usize = 8 * REGEX_WORK_MAX;

/// The maximum total size of the topic names that one pattern matches, so that its record fits in a batch of Kafka's
/// default size. A pattern that exceeds it fails with INVALID_REGULAR_EXPRESSION.
pub(super) const REGEX_MATCHED_BYTES_MAX: usize = 900 << 10;

/// The memory limit for one coordinator's compiled patterns and their matches, in bytes. Beyond it, the least
/// recently used patterns are evicted, and recompiled when needed.
pub(super) const PATTERNS_BYTES_MAX: usize = 32 << 20;

/// The maximum number of distinct patterns in one group.
pub(super) const REGEXES_PER_GROUP_MAX: usize = 64;

/// The minimum interval between a group's checks for changed topic metadata.
pub(super) const METADATA_REFRESH: Duration = Duration::from_secs(1);

/// The delay before retrying a timeout that fired while the group had an update in flight.
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// The maximum number of members that one step removes.
pub(super) const EXPELLED_MAX: usize = 10_000;

/// The maximum number of queued requests per group. Further requests get the retriable COORDINATOR_NOT_AVAILABLE.
pub(super) const WAITING_PER_GROUP_MAX: usize = 20_000;

/// The maximum number of groups per coordinator. Creating more fails with COORDINATOR_NOT_AVAILABLE.
pub(super) const GROUPS_MAX: usize = 100_000;

/// The number of timers at which a coordinator rejects new members with GROUP_MAX_SIZE_REACHED. This bounds the
/// member IDs that are assigned but never used.
pub(super) const TIMERS_MAX: usize = 200_000;

/// The size at which tombstones are split into another append. The tombstones for all of a group's offsets may not
/// fit in one batch.
pub(super) const ENDS_BYTES: usize = 1 << 20;

/// The maximum number of committed offsets per group. Commits for further partitions fail with
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const OFFSETS_PER_GROUP_MAX: usize = 200_000;

/// The memory limit for one coordinator's members, including their subscriptions, assignments and matched topics.
/// Beyond it, joins fail with GROUP_MAX_SIZE_REACHED.
pub(super) const MEMBER_BYTES_MAX: usize = 64 << 20;

/// The higher memory limit that applies to a group leader's assignment, which arrives after its members were
/// admitted. Beyond it, SyncGroup fails with COORDINATOR_NOT_AVAILABLE.
pub(super) const ASSIGNED_BYTES_MAX: usize = 2 * MEMBER_BYTES_MAX;

/// The memory limit for all queued requests of one coordinator. Further requests get the retriable
/// COORDINATOR_NOT_AVAILABLE.
pub(super) const WAITING_BYTES_MAX: usize = 32 << 20;

/// A replayed epoch above this is corrupt: reaching it would take one rebalance per second for decades.
pub(super) const EPOCH_MAX: i32 = i32::MAX / 2;

/// The memory for share state at which a coordinator stops accepting new partitions: about 400,000 idle ones.
pub(super) const SHARE_STATE_BYTES_MAX: usize = 64 << 20;
