//! Tracks when each voter or observer last reported its log end, and when it last had all committed metadata
//! (KIP-836).

use base::Instant;

/// The last report of a voter or observer: a Raft response or a metadata fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaProgress {
    /// The replica has all entries up to this index.
    pub(super) end: u64,
    pub(super) at: Instant,
    pub(super) caught_up_at: Option<Instant>,
    /// The commit index at the time of the report.
    committed: u64,
}

impl ReplicaProgress {
    /// Returns the progress of a replica that reports the log end `end` at time `at`.
    ///
    /// Under constant changes a replica may never reach the current commit index. If it has reached the commit index
    /// of its `previous` report, it counts as caught up at the time of that report.
    pub(super) fn after(previous: Option<&Self>, end: u64, at: Instant, committed: u64) -> Self {
        let caught_up_at = match previous {
            _ if end >= committed => Some(at),
            Some(previous) if end >= previous.committed => Some(previous.at),
            _ => previous.and_then(|previous| previous.caught_up_at),
        };
        ReplicaProgress { end, at, caught_up_at, committed }
    }
}
