//! Fixed limits that are not configurable.

use std::time::Duration;

/// The most in-flight requests per connection. At the limit, the broker stops reading from the connection.
pub const IN_FLIGHT_REQUESTS_MAX: usize = 256;

/// The most unsent response bytes per connection. Above the limit, the broker stops reading from the connection.
pub const REPLY_BYTES_MAX: usize = 1024 * 1024;

/// How long a fetch waits for response memory before it returns no records. It is well below the clients' request
/// timeouts, and lets the connection's other requests proceed.
pub const FETCH_MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);

/// The size in bytes above which each core handles requests one at a time, because decoding and responding can take a
/// multiple of the request's size in memory. Requests that carry records or wait for other requests are exempt.
pub const SMALL_REQUEST_BYTES_MAX: usize = 1024 * 1024;

/// The size in bytes up to which a request's items are not charged, so that heartbeats never wait for wide requests.
pub const UNCHARGED_REQUEST_BYTES_MAX: usize = 2048;

/// The codec's limit on the items of a request, for handlers that count items differently.
pub const ITEMS_PER_REQUEST_MAX: usize = wire::codec::REQUEST_ITEMS_MAX as usize;

/// The number of request items processed before yielding to other tasks.
pub const ITEMS_PER_YIELD: u32 = 256;

/// The most bytes of group data in one response, not counting the group that crosses the limit. Later groups get
/// COORDINATOR_NOT_AVAILABLE, which makes clients retry them.
pub const GROUPS_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The size from which the remaining resources of a request get an error instead of a description. This fits the
/// documented settings of 20,000 topics. A core with less memory for responses has a lower limit.
pub const WIDE_RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The lowest value of that limit, however short memory is.
pub const WIDE_RESPONSE_BYTES_MIN: usize = 64 * 1024 * 1024;

/// The largest partition count for which a fetch's allocations are reused by the connection's next fetch.
pub const FETCH_REUSED_PARTITIONS_MAX: usize = 1024;

/// How many more partitions than the cluster has a fetch may list if the memory budget does not admit it. Consumers
/// list the partitions of deleted topics until they refresh their metadata.
pub const FETCH_SURPLUS_PARTITIONS_MAX: usize = 20_000;

/// The most unknown or unauthorized partitions that a fetch may retain for each of its other partitions.
pub const FETCH_SKIPPED_PER_READABLE_MAX: usize = 16;

/// The memory limit for one core's fetch sessions. At the limit, older sessions are evicted according to KIP-227, or
/// the client fetches without a session.
pub const FETCH_SESSION_BYTES_MAX: usize = 24 * 1024 * 1024;

/// The maximum bytes of produced batches that a core has forwarded to another core without an acknowledgement. At the
/// limit, producer connections wait.
pub const CROSS_CORE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The most bytes of uncommitted records per coordinator. Above the limit, requests that would write more get
/// COORDINATOR_NOT_AVAILABLE.
pub const COORDINATOR_APPENDS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The most topics created, reconfigured or deleted in one metadata change.
pub const TOPICS_PER_CHANGE_MAX: usize = 1000;

/// The most partitions, ACLs, quotas or users in one metadata change. A wider request becomes several changes.
pub const CHANGE_COST_MAX: usize = 10_000;

/// The most committed-offset series on the metrics page, across all cores. A metric counts the omitted ones.
pub const GROUP_SERIES_MAX: usize = 5000;

/// The maximum total bytes of group and topic names in the committed-offset series on the metrics page. A single
/// group id can be 32 KiB long.
pub const GROUP_SERIES_BYTES_MAX: usize = 1024 * 1024;

/// The most committed offsets per core whose lag is computed. Each takes about 200 bytes during a scrape.
pub const LAG_OFFSETS_MAX: usize = 100_000;

/// The maximum number of partitions in one lag request. The limit keeps the request from delaying replication on the
/// same connection.
pub const LAG_QUERY_PARTITIONS_MAX: usize = 1024;

/// How long a group coordinator waits for a leader's response to a lag request.
pub const LAG_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a broker waits for another broker's status report. Building that report may itself take up to
/// [`LAG_QUERY_TIMEOUT`].
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

/// The most partitions per lag request for which the timestamp of the first unconsumed record is read from disk. Later
/// scrapes cover the remaining partitions.
pub const LAG_COLD_READS_MAX: usize = 16;

/// The most topics listed on the metrics page. A metric counts the omitted ones.
pub const TOPIC_SERIES_MAX: usize = 2000;

/// The most partitions listed on the metrics page.
pub const PARTITION_SERIES_MAX: usize = 5000;

/// The most partitions in one share session. A fetch that adds more gets SHARE_SESSION_LIMIT_REACHED.
pub const SHARE_SESSION_PARTITIONS_MAX: usize = 10_000;

/// The most share partitions, which are pairs of a group and a partition, that one core holds in memory.
pub const SHARE_PARTITIONS_PER_CORE_MAX: usize = 20_000;

/// The longest member ID in a share session, in bytes. Clients use 22.
pub const SHARE_MEMBER_ID_BYTES_MAX: usize = 255;

/// How long a share request waits for the group coordinator to load or store state.
pub const SHARE_STATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum record bytes in a ShareFetch response, unless its first batch is larger. Memory is reserved before the
/// size of the acquired records is known, so without this limit a few members could reserve all of the memory.
pub const SHARE_FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;
