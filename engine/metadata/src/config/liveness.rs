//! Timeouts of failure detection.

use std::time::Duration;

/// The minimum failure detection timeout. Connections are probed at this interval, so a shorter timeout would expire
/// on healthy brokers.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The timeouts after which a broker or a follower is considered failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LivenessSettings {
    /// `broker.session.timeout.ms`: the active controller fences a broker that is disconnected for this long.
    pub session_timeout: Duration,
    /// `replica.lag.time.max.ms`: a silent follower that has not caught up for this long leaves the ISR.
    pub replica_lag_max: Duration,
}

impl LivenessSettings {
    /// The default of `replica.lag.time.max.ms`.
    pub const REPLICA_LAG_DEFAULT: Duration = Duration::from_secs(5);
}
