//! The faults and counters of a [`SimBucket`](super::SimBucket).

use std::ops::Range;
use std::time::Duration;

/// The faults that a bucket injects. Rates are per request, in parts per million.
#[derive(Clone, Debug)]
pub struct BucketFaults {
    /// The time that a request takes to arrive, and its response to return, in microseconds.
    pub latency_us: Range<u64>,
    /// The time after which a request without a response fails.
    pub timeout: Duration,
    /// Every request is refused and has no effect.
    pub is_down: bool,
    /// Every request times out and has no effect.
    pub is_hanging: bool,
    /// Every PUT and DELETE is refused, while reads succeed.
    pub is_read_only: bool,
    /// A request is refused and has no effect.
    pub error_ppm: u32,
    /// A request times out and has no effect.
    pub hang_ppm: u32,
    /// A PUT or DELETE times out, but takes effect after `late_by_ms`, even if its caller has crashed by then.
    pub late_ppm: u32,
    /// The time from the start of a late PUT or DELETE to its effect, in milliseconds.
    pub late_by_ms: Range<u64>,
    /// The PUT of an object with records is acknowledged, but stores nothing.
    pub lost_put_ppm: u32,
    /// The PUT of an object with records arrives with one flipped bit. A store that verifies checksums refuses it.
    pub corrupt_put_ppm: u32,
    /// The objects that exist, but that a GET cannot read.
    pub archived: Vec<String>,
    /// A GET returns one flipped bit. The stored object stays intact.
    pub corrupt_get_ppm: u32,
}

impl Default for BucketFaults {
    fn default() -> BucketFaults {
        BucketFaults {
            latency_us: 1_000..15_000,
            timeout: Duration::from_secs(2),
            is_down: false,
            is_hanging: false,
            is_read_only: false,
            error_ppm: 0,
            hang_ppm: 0,
            late_ppm: 0,
            late_by_ms: 0..6_000,
            lost_put_ppm: 0,
            corrupt_put_ppm: 0,
            archived: Vec::new(),
            corrupt_get_ppm: 0,
        }
    }
}

/// The requests that a bucket has received, and their effects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BucketCounters {
    /// PUT requests, including failed ones.
    pub puts: u64,
    /// GET requests, including failed ones.
    pub gets: u64,
    /// LIST requests, including failed ones.
    pub lists: u64,
    /// DELETE requests, including failed ones.
    pub deletes: u64,
    /// Bytes that GET requests have returned.
    pub bytes_read: u64,
    /// Objects with records that have been stored. Markers and claims do not count.
    pub segments_stored: u64,
    /// Objects with records that DELETE requests have removed.
    pub segments_deleted: u64,
    /// Requests that were refused or timed out without an effect, and PUTs that were lost.
    pub failed: u64,
    /// PUT and DELETE requests that timed out, but take effect.
    pub late: u64,
    /// PUT requests and GET responses with a flipped bit.
    pub corrupted: u64,
}
