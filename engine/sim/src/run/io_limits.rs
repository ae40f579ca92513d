//! The IOPS limit and write cache of a simulation run's disks, and what the broker knows about them.

use sim_machine::{IoCap, Random, World};
use storage::shard::DiskScheduler;

/// The caps to choose from. They are low enough that the short bursts of a run are throttled or paced, and high enough
/// that no request times out.
const CAPS: [IoCap; 4] = [
    IoCap::cgroup(500, 20 << 20),
    IoCap::cgroup(1_000, 40 << 20).shared(),
    IoCap::cgroup(2_000, 40 << 20).shared().steady(),
    IoCap::token_bucket(1_000, 40 << 20),
];

/// The I/O limits of a run. The default is no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IoLimitPlan {
    cap: Option<IoCap>,
    /// Whether the scheduler is given the limits.
    is_stated: bool,
    is_write_through: bool,
    /// What the scheduler is given for `is_write_through`, which may be wrong.
    reports_write_through: bool,
}

impl IoLimitPlan {
    /// Enables limits for one seed in eight, and write-through disks for one in four. It uses its own generator, so
    /// the runs of the other seeds do not change.
    pub(super) fn of_seed(seed: u64) -> IoLimitPlan {
        let mut random = Random::new(seed ^ 0x10b5);
        let plan =
            if random.index(8) == 0 { IoLimitPlan::enabled(&mut random) } else { IoLimitPlan::default() };
        if random.index(4) == 0 { plan.with_write_through(&mut random) } else { plan }
    }

    /// Makes the disk write-through, or makes it only claim to be, or hides that it is.
    pub(super) fn with_write_through(self, random: &mut Random) -> IoLimitPlan {
        let (is_write_through, reports_write_through) = match random.index(8) {
            0 => (true, false),
            1 | 2 => (false, true),
            _ => (true, true),
        };
        IoLimitPlan { is_write_through, reports_write_through, ..self }
    }

    pub(super) fn enabled(random: &mut Random) -> IoLimitPlan {
        IoLimitPlan {
            cap: Some(CAPS[random.index(CAPS.len())]),
            is_stated: random.coin(),
            ..IoLimitPlan::default()
        }
    }

    /// Replaces the cap and whether it is stated, if `cap` is set.
    pub(super) fn overridden(self, cap: Option<(IoCap, bool)>) -> IoLimitPlan {
        cap.map_or(self, |(cap, is_stated)| IoLimitPlan { cap: Some(cap), is_stated, ..self })
    }

    /// Changes the cap of a disk that is in use.
    pub(super) fn change_cap(self, disk: &World, scheduler: &DiskScheduler) {
        disk.faults(|faults| faults.io_cap = self.cap);
        scheduler.set_limits(self.cap.filter(|_| self.is_stated).map(IoCap::limits).unwrap_or_default());
    }

    /// Caps the disk, and returns a scheduler for the shards of one broker start.
    pub(super) fn apply(self, disk: &World) -> DiskScheduler {
        disk.faults(|faults| (faults.io_cap, faults.is_write_through) = (self.cap, self.is_write_through));
        let scheduler = DiskScheduler::default();
        scheduler.set_write_through(self.reports_write_through);
        if let Some(cap) = self.cap.filter(|_| self.is_stated) {
            scheduler.set_limits(cap.limits());
        }
        scheduler
    }
}

/// Returns how much of the journal is zero-filled while the disk is idle: nothing, a part or all of it.
pub(super) fn journal_fill_bytes(world_seed: u64) -> u64 {
    [0, 3 << 20, 1 << 30][(world_seed % 3) as usize]
}
