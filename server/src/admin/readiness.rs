//! `/health/ready` reports whether a load balancer may send clients to this broker, and whether an orchestrator may
//! stop another broker.
//!
//! A full disk, an offline partition and replica lag under load can affect all brokers at once. Clients must still be
//! able to bootstrap then, so none of these conditions fails the check. Replica lag fails it only while the broker
//! catches up after a restart or after being cut off from the cluster.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base::Instant;
use engine::node::LogDir;

use super::health::Health;
use super::state::CoreReport;

/// After a broker was cut off from the cluster, its metadata may still list it for this long in ISRs from which it
/// was removed.
const STALE_ISR_MAX: Duration = Duration::from_secs(5);

/// Remembers whether the broker has rejoined its ISRs.
#[derive(Default, Debug)]
pub(super) struct Readiness {
    in_sync_at: Mutex<Option<Instant>>,
}

impl Readiness {
    /// Checks whether the broker is ready. `dirs` must start with the metadata directory, and `cores` with core 0.
    pub(super) fn check(&self, dirs: &[LogDir], cores: &[CoreReport]) -> Health {
        let lagging: u64 =
            cores.iter().map(|core| core.partitions.out_of_sync - core.partitions.adding).sum();
        let mut in_sync_at = self.in_sync_at.lock().unwrap_or_else(PoisonError::into_inner);
        if lagging == 0 {
            *in_sync_at = Some(cores[0].at);
        }
        let stale_until = cores[0].membership_fault_at.map(|at| at.after(STALE_ISR_MAX));
        let has_rejoined = lagging == 0 || *in_sync_at > stale_until;
        // Stay ready if the disk is full, because the followers cannot rejoin the ISR until a client connects and
        // frees space.
        let is_full = cores.iter().any(|core| core.shard.disk_level > 0);
        let faults = [
            dirs[0].status.lost_reason().map(|reason| format!("{reason}\n")),
            cores[0].membership_fault.map(|fault| format!("{fault}\n")),
            (!has_rejoined && !is_full)
                .then(|| format!("{lagging} replicas on this broker have not rejoined the ISR\n")),
        ];
        Health { faults: faults.into_iter().flatten().collect(), warnings: String::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_only_until_the_broker_has_rejoined_after_a_restart_or_isolation() {
        let (readiness, dirs) = (Readiness::default(), [LogDir::new(uuid::Uuid::nil(), "/a".to_owned(), 1)]);
        let time = |seconds| Instant::default().after(Duration::from_secs(seconds));
        for (second, isolated_at, out_of_sync, adding, is_ready) in [
            (1, None, 2, 1, false),
            (2, None, 1, 1, true),
            (3, None, 2, 0, true),
            (11, Some(10), 0, 0, true),
            (20, Some(10), 2, 0, false),
            (21, Some(10), 0, 0, true),
            (22, Some(10), 2, 0, true),
        ] {
            let mut core = CoreReport {
                at: time(second),
                membership_fault_at: isolated_at.map(time),
                ..CoreReport::default()
            };
            (core.partitions.out_of_sync, core.partitions.adding) = (out_of_sync, adding);
            assert_eq!(readiness.check(&dirs, &[core]).faults.is_empty(), is_ready, "second {second}");
        }
    }
}
