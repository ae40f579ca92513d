//! Timeouts of failure detection.

use std::time::Duration;

/// Shorter timeouts would expire on healthy brokers: connections are probed at this interval.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// When a broker or a follower is considered failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LivenessSettings {
    /// `broker.session.timeout.ms`: the active controller fences a broker that is disconnected for this long.
    pub session_timeout: Duration,
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long leaves the ISR.
    pub replica_lag_max: Duration,
    /// Whether `replica.lag.time.max.ms` was set explicitly.
    pub is_replica_lag_set: bool,
}
