//! Decides when written records bypass the cache.
//!
//! Caching costs a copy, and page faults while the cache grows. That slows a shard that writes near its maximum rate,
//! and gains nothing while all readers are served from the partitions' tails.

use std::time::Duration;

use base::Instant;

/// After a read from a segment, all writes are cached for this long.
const READER_TIME: Duration = Duration::from_secs(300);

/// Writes may be ahead of the rate by this much time, because segments are written in bursts.
const BURST_TIME: Duration = Duration::from_millis(250);

/// Tracks a shard's write rate and its last read from a segment.
#[derive(Default, Debug)]
pub(super) struct WriteBypass {
    updated_at: Option<Instant>,
    /// How far the writes are ahead of the rate.
    ahead: Duration,
    bytes_read: u64,
    read_at: Option<Instant>,
}

impl WriteBypass {
    /// Notes the bytes `written` since the last call, and the total `bytes_read` from segments. Writes of up to `rate`
    /// bytes per second are always cached.
    pub(super) fn update(&mut self, now: Instant, rate: u64, written: usize, bytes_read: u64) {
        let elapsed = now.since(self.updated_at.replace(now).unwrap_or(now));
        let cost = Duration::from_micros(written as u64 * 1_000_000 / rate);
        self.ahead = (self.ahead + cost).saturating_sub(elapsed).min(2 * BURST_TIME);
        if std::mem::replace(&mut self.bytes_read, bytes_read) != bytes_read {
            self.read_at = Some(now);
        }
        self.read_at.take_if(|at| now.since(*at) >= READER_TIME);
    }

    pub(super) fn is_active(&self) -> bool {
        self.ahead > BURST_TIME && !self.has_lagging_reader()
    }

    pub(super) fn has_lagging_reader(&self) -> bool {
        self.read_at.is_some()
    }
}
