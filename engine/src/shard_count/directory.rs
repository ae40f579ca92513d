//! The shard count of one log directory, and the advice to change it.

use super::capacity::{CommitMeasurement, DiskCapacity, ProbeFailure, ProbeResult, SHARDS_PER_DISK_MIN};
use super::reason::ShardReason;

/// What a start found out about a directory's disk. It is stored, so that later starts need no probe.
/// Without it, a directory with more than four shards is allowed those, and a smaller one is probed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardAllowance {
    /// The count up to which the directory follows the CPUs.
    pub shards: usize,
    /// The measurement that gave this count, if one did.
    pub measurement: Option<CommitMeasurement>,
}

/// Everything that decides the shard count of a log directory with replicas.
#[derive(Clone, Copy, Debug)]
pub struct DirSizing {
    /// The count that the settings, the CPUs and the memory give.
    pub ceiling: usize,
    /// The reason for `ceiling`.
    pub ceiling_reason: ShardReason,
    /// The shards that the directory has, which is 0 for a new one.
    pub existing: usize,
    /// The number of such directories on the disk, including this one.
    pub dirs_on_disk: usize,
    /// The disk's stated or cgroup limit.
    pub stated: Option<DiskCapacity>,
    /// The allowance from an earlier start.
    pub stored: Option<ShardAllowance>,
    /// The result of this process's probe of the disk.
    pub probed: Option<ProbeResult>,
}

impl DirSizing {
    /// A directory whose `shards` are running, for advice on its disk's current limit.
    #[must_use]
    pub fn running(shards: usize, dirs_on_disk: usize, stated: Option<DiskCapacity>) -> DirSizing {
        DirSizing {
            ceiling: shards,
            ceiling_reason: ShardReason::Existing,
            existing: shards,
            dirs_on_disk,
            stated,
            stored: None,
            probed: None,
        }
    }

    /// Whether a measurement could show that the directory should have fewer shards than its ceiling.
    #[must_use]
    pub fn is_worth_probing(&self) -> bool {
        self.ceiling > SHARDS_PER_DISK_MIN && self.stated.is_none()
    }

    /// Whether startup must probe the disk. A directory with few shards and no allowance may be the result of a slow
    /// probe, which leaves no other trace.
    #[must_use]
    pub fn needs_probe(&self) -> bool {
        let has_no_allowance = self.stored.is_none() && self.existing <= SHARDS_PER_DISK_MIN;
        has_no_allowance && self.ceiling_reason.yields_to_disk() && self.is_worth_probing()
    }

    /// The allowance that this start must store before it creates or removes a shard.
    #[must_use]
    pub fn new_allowance(&self) -> Option<ShardAllowance> {
        if self.stored.is_none() && self.existing > SHARDS_PER_DISK_MIN {
            // Only the shards themselves record this count, and a start with fewer would lose it.
            return Some(ShardAllowance { shards: self.existing, measurement: None });
        }

        if let Some(stated) = self.stated {
            let allowance = ShardAllowance { shards: self.share_of(stated), measurement: None };
            return self.is_undecided().then_some(allowance);
        }
        if !self.needs_probe() {
            return None;
        }

        match self.probed? {
            Ok(measurement) => Some(ShardAllowance {
                shards: self.share_of(DiskCapacity::Measured(measurement)),
                measurement: Some(measurement),
            }),
            Err(failure) if self.awaits_next_probe(failure) => None,
            Err(_) => Some(ShardAllowance { shards: self.ceiling, measurement: None }),
        }
    }

    /// Returns the directory's shard count and the reason for it.
    #[must_use]
    pub fn choose(&self) -> (usize, ShardReason) {
        if !self.ceiling_reason.yields_to_disk() {
            return (self.ceiling, self.ceiling_reason);
        }
        if self.needs_probe()
            && let Err(failure) = self.probed.unwrap_or(Err(ProbeFailure::Skipped))
        {
            return self.choose_unmeasured(failure);
        }

        let allowance = self.new_allowance().or(self.stored);
        let allowed = match allowance {
            Some(allowance) => allowance.shards,
            None if self.existing == 0 => self.ceiling,
            // Added CPUs must not slow down a broker whose disk is unknown.
            None => SHARDS_PER_DISK_MIN,
        };
        let allowed = self.stated.map_or(allowed, |stated| allowed.min(self.share_of(stated)));
        if allowed >= self.ceiling {
            return (self.ceiling, self.ceiling_reason);
        }

        let count = allowed.max(self.existing).clamp(1, self.ceiling);
        let capacity = self.stated.or_else(|| allowance?.measurement.map(DiskCapacity::Measured));
        let decisive = capacity.filter(|capacity| self.share_of(*capacity) == count);
        (count, decisive.map_or(ShardReason::Existing, ShardReason::Disk))
    }

    fn choose_unmeasured(&self, failure: ProbeFailure) -> (usize, ShardReason) {
        if !self.awaits_next_probe(failure) {
            return (self.ceiling, ShardReason::Unmeasured(failure));
        }

        // A later start can add shards, but never removes any because of the disk.
        let count = (SHARDS_PER_DISK_MIN / self.dirs_on_disk).max(self.existing).max(1);
        match failure {
            ProbeFailure::Skipped => (count, ShardReason::Existing),
            _ => (count, ShardReason::Unmeasured(failure)),
        }
    }

    /// Whether the directory stays at few shards after this failure, and leaves the decision to a later start.
    fn awaits_next_probe(&self, failure: ProbeFailure) -> bool {
        failure == ProbeFailure::SlowCommits || self.existing > 0
    }

    /// Whether advice needs a measurement of the disk, and there is none.
    #[must_use]
    pub fn lacks_measurement(&self) -> bool {
        self.is_worth_probing() && self.known_capacity().is_none()
    }

    /// The count that suits the disk as it is now. It never exceeds a count that the user chose.
    fn advised(&self) -> usize {
        let (count, _) = self.choose();
        let Some(capacity) = self.known_capacity() else { return count };

        let fitting = self.share_of(capacity).min(self.ceiling);
        if capacity.distinguishes(fitting, count) { fitting } else { count }
    }

    fn known_capacity(&self) -> Option<DiskCapacity> {
        let measurement = self.probed.and_then(Result::ok).or_else(|| self.stored?.measurement);
        self.stated.or(measurement.map(DiskCapacity::Measured))
    }

    fn is_undecided(&self) -> bool {
        self.existing == 0 && self.ceiling_reason.yields_to_disk()
    }

    fn share_of(&self, capacity: DiskCapacity) -> usize {
        capacity.shards_per_dir(self.dirs_on_disk)
    }
}

/// Returns the total count that would suit the disks of `dirs` better than the chosen one, if there is any.
#[must_use]
pub fn advised_total(dirs: &[DirSizing]) -> Option<usize> {
    // `server.shards` is divided evenly, so the slowest disk decides.
    let total = dirs.iter().map(DirSizing::advised).min()? * dirs.len();

    let has_too_many = dirs.iter().any(|dir| dir.advised() < dir.choose().0);
    let chosen: usize = dirs.iter().map(|dir| dir.choose().0).sum();
    (has_too_many || total > chosen).then_some(total)
}
