//! The IOPS limit of a simulation run's disks, and whether the broker is told about it.

use sim_machine::{IoCap, Random, World};
use storage::shard::DiskScheduler;

/// The caps to choose from. They are low enough that the short bursts of a run are throttled or paced, and high enough
/// that no request times out.
const CAPS: [IoCap; 3] = [
    IoCap::cgroup(500, 20 << 20),
    IoCap::cgroup(1_000, 40 << 20).shared(),
    IoCap::cgroup(2_000, 40 << 20).shared().steady(),
];

/// The I/O limits of a run. The default is no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IoLimitPlan {
    cap: Option<IoCap>,
    /// Whether the scheduler is given the limits. Otherwise it has to learn them.
    is_stated: bool,
}

impl IoLimitPlan {
    /// Enables limits for one seed in eight. It uses its own generator, so the runs of the other seeds do not change.
    pub(super) fn of_seed(seed: u64) -> IoLimitPlan {
        let mut random = Random::new(seed ^ 0x10b5);
        if random.index(8) == 0 { IoLimitPlan::enabled(&mut random) } else { IoLimitPlan::default() }
    }

    pub(super) fn enabled(random: &mut Random) -> IoLimitPlan {
        IoLimitPlan { cap: Some(CAPS[random.index(CAPS.len())]), is_stated: random.coin() }
    }

    /// Caps the disk, and returns a scheduler for the shards of one broker start.
    pub(super) fn apply(self, disk: &World) -> DiskScheduler {
        disk.faults(|faults| faults.io_cap = self.cap);
        let scheduler = DiskScheduler::default();
        if let Some(cap) = self.cap.filter(|_| self.is_stated) {
            scheduler.set_limits(cap.limits());
        }
        scheduler
    }
}
