//! Tracks when any core last made records durable, so that background work can wait until the broker is idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;

/// The broker is idle after this long without a write.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// The time of the last durable write on any core. Cores update and read it once per tick, not per record.
#[derive(Clone, Debug, Default)]
pub struct LastWrite(Arc<AtomicU64>);

impl LastWrite {
    /// Notes that a core has made records durable since its last tick.
    pub fn record(&self, now: Instant) {
        self.0.fetch_max(now.0, Ordering::Relaxed);
    }

    /// Whether no core has recorded a write in the last second.
    #[must_use]
    pub fn is_idle(&self, now: Instant) -> bool {
        now.since(Instant(self.0.load(Ordering::Relaxed))) > IDLE_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_on_any_core_makes_the_broker_busy() {
        let local = LastWrite::default();
        let remote = local.clone();
        let at = |ms: u64| Instant(ms * 1_000_000);
        assert!(local.is_idle(at(5_000)));
        remote.record(at(5_000));
        remote.record(at(4_000));
        assert!(!local.is_idle(at(5_900)));
        assert!(local.is_idle(at(6_100)));
    }
}
