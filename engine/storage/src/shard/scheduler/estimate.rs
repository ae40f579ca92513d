//! Learns the limits that were not stated.
//!
//! An overloaded disk shows the rates that it can do, but not which of them is limited. The estimate finds out by
//! experiment. It takes the achieved rates as limits, and withdraws them if the overload continues. It then *probes*:
//! it raises one limit at a time, until the overload returns or the limit is far above the load. A real limit is
//! probed less and less often, because each probe stalls a few commits.

use std::time::Duration;

use base::Instant;

use super::congestion::WINDOW;
use super::load::{Load, Resource};

/// How long a changed limit must go without overload to count as harmless. Throttling takes nine slices to detect.
const TRIAL: Duration = Duration::from_millis(1_500);

/// The first and the longest pause between two probes of a limit, or two trials of a remedy.
const BACKOFF_MIN: Duration = Duration::from_secs(4);
const BACKOFF_MAX: Duration = Duration::from_secs(64);

/// The lowest limits that are learned. A disk that achieves less is hung or nearly idle, not limited.
const OPS_MIN: u64 = 50;
const BYTES_MIN: u64 = 256 * 1024;

/// A limit is wrong if the disk achieves this many times as much without overload.
const DISPROOF_FACTOR: u64 = 4;

/// A limit that changes by less than 1/N is a correction of the same limit.
const CORRECTION_DIVISOR: u64 = 4;

/// If writes and flushes average this size, frames are already large, and spacing commits would save few operations.
const LARGE_OPERATION_BYTES: u64 = 32 * 1024;

/// Reads are suspected of causing an overload if they are more than 1/N of the operations or bytes.
const READS_DIVISOR: u64 = 8;

/// The evidence that a disk is overloaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Overload {
    /// Commits stall periodically.
    Throttled,
    /// Appends queue for bandwidth.
    Congested,
}

/// A set of limits that delays clients, and is therefore kept only if it ends the overload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    /// Limits reads and writes together.
    SharedBudget,
    /// Limits write operations.
    FewerCommits,
}

impl Remedy {
    fn resources(self) -> &'static [Resource] {
        match self {
            Remedy::SharedBudget => &[Resource::TotalOps, Resource::TotalBytes],
            Remedy::FewerCommits => &[Resource::WriteOps],
        }
    }
}

/// A pause that grows each time it is repeated.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    until: Instant,
    length: Duration,
}

impl Backoff {
    fn repeat(&mut self, now: Instant) {
        self.length = (self.length * 4).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.until = now.after(self.length);
    }
}

/// The learned limits of one disk.
#[derive(Debug, Default)]
pub(super) struct LimitEstimate {
    /// 0 is no limit.
    limits: Load,
    /// When each limit may be probed.
    probes: [Backoff; Resource::COUNT],
    /// When each remedy may be tried.
    retries: [Backoff; 2],
    probing: Option<Resource>,
    trying: Option<Remedy>,
    /// When an experiment last began or ended.
    changed: Instant,
    overloaded: Instant,
}

impl LimitEstimate {
    pub(super) fn limits(&self) -> Load {
        self.limits
    }

    /// Handles an overload during which the disk achieved `rates`. Returns true if an experiment began or ended, so
    /// that earlier stalls no longer count.
    pub(super) fn on_overload(&mut self, now: Instant, overload: Overload, rates: Load) -> bool {
        self.overloaded = now;
        if let Some(resource) = self.probing.take() {
            // The disk achieved at least this much when the probe began, so a lower rate means that it hung.
            let achieved = self.limits[resource] / 3;
            self.set(resource, rates);
            self.limits.0[resource as usize] = self.limits[resource].max(achieved);
            self.probes[resource as usize].repeat(now);
            self.changed = now;
            return true;
        }
        // A window that began before the last change shows the old limits.
        if overload == Overload::Congested && now.since(self.changed) < 2 * WINDOW && self.has_limits() {
            return false;
        }
        // This limit delays only background work, so it needs no trial.
        self.learn(Resource::WriteBytes, rates);
        let failed = self.trying.take();
        if let Some(remedy) = failed {
            remedy.resources().iter().for_each(|&resource| self.forget(resource));
            self.retries[remedy as usize].repeat(now);
        }
        self.try_remedy(now, overload, rates);
        let has_changed = failed.is_some() || self.trying.is_some();
        if has_changed {
            self.changed = now;
        }
        has_changed
    }

    fn try_remedy(&mut self, now: Instant, overload: Overload, rates: Load) {
        let may_try = |remedy: Remedy| now >= self.retries[remedy as usize].until;
        let has_reads = rates[Resource::ReadOps] * READS_DIVISOR > rates[Resource::TotalOps]
            || rates[Resource::ReadBytes] * READS_DIVISOR > rates[Resource::TotalBytes];
        let may_lack_ops = overload == Overload::Throttled
            && rates[Resource::WriteBytes] < rates[Resource::WriteOps] * LARGE_OPERATION_BYTES;
        if has_reads && may_try(Remedy::SharedBudget) {
            self.trying = Some(Remedy::SharedBudget);
            self.learn(Resource::TotalBytes, rates);
            if may_lack_ops {
                self.learn(Resource::TotalOps, rates);
            }
        } else if may_lack_ops && may_try(Remedy::FewerCommits) {
            self.trying = Some(Remedy::FewerCommits);
            self.learn(Resource::WriteOps, rates);
        }
    }

    /// Handles a window without congestion in which the disk did `rates`.
    pub(super) fn on_calm(&mut self, now: Instant, rates: Load) {
        // A hang leaves limits near the minimum, and probes would take half a minute to raise each of them.
        for (resource, limit) in self.limits.used() {
            if rates[resource] / DISPROOF_FACTOR > limit {
                self.forget(resource);
            }
        }
        if now.since(self.changed.max(self.overloaded)) < TRIAL {
            return;
        }
        if let Some(remedy) = self.trying.take() {
            self.retries[remedy as usize] = Backoff::default();
        }
        while let Some(resource) = self.probing.take().or_else(|| self.next_probe(now)) {
            let limit = self.limits[resource];
            if rates[resource] >= limit / 2 {
                self.limits.0[resource as usize] = limit + limit / 2;
                (self.probing, self.changed) = (Some(resource), now);
                return;
            }
            self.forget(resource);
        }
    }

    /// Handles a window without commits, in which background work cannot delay a producer.
    pub(super) fn on_idle(&mut self) {
        self.forget(Resource::WriteBytes);
    }

    /// The limit to probe next. Limits on bytes come first, because a wrong one holds back more.
    fn next_probe(&self, now: Instant) -> Option<Resource> {
        let due = self.limits.used().map(|(resource, _)| resource);
        due.filter(|&resource| now >= self.probes[resource as usize].until).max_by_key(|r| r.is_bytes())
    }

    fn has_limits(&self) -> bool {
        self.limits != Load::default()
    }

    fn set(&mut self, resource: Resource, rates: Load) {
        self.limits.0[resource as usize] =
            rates[resource].max(if resource.is_bytes() { BYTES_MIN } else { OPS_MIN });
    }

    /// Sets a limit outside a probe. A new limit is probed soon. A correction keeps its pause, because a probe often
    /// leaves a limit slightly too high, and each probe would otherwise cause the next one.
    fn learn(&mut self, resource: Resource, rates: Load) {
        let previous = self.limits[resource];
        self.set(resource, rates);
        if self.limits[resource].abs_diff(previous) >= previous / CORRECTION_DIVISOR {
            self.probes[resource as usize] = Backoff::default();
        }
    }

    fn forget(&mut self, resource: Resource) {
        self.limits.0[resource as usize] = 0;
        self.probing = self.probing.filter(|probed| *probed != resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(seconds * 1_000_000_000)
    }

    #[test]
    fn limits_learned_during_a_hang_are_dropped_when_the_disk_recovers() {
        let mut estimate = LimitEstimate::default();
        estimate.on_overload(at(10), Overload::Congested, Load::reads(1, 4_096));
        assert_eq!(estimate.limits()[Resource::TotalBytes], BYTES_MIN);
        estimate.on_calm(at(11), Load::writing(50 << 20));
        assert_eq!(estimate.limits(), Load::default());
    }

    #[test]
    fn only_a_large_change_of_a_limit_ends_the_pause_between_its_probes() {
        for (ops, expected) in [(2_800, 2_800), (1_000, 1_500)] {
            let (mut estimate, writes) = (LimitEstimate::default(), |ops| Load::writes(ops, 4_096));
            estimate.on_overload(at(10), Overload::Throttled, writes(3_000));
            estimate.on_calm(at(12), writes(2_500));
            estimate.on_overload(at(13), Overload::Throttled, writes(3_100));
            estimate.on_overload(at(14), Overload::Throttled, writes(ops));
            estimate.on_calm(at(16), writes(ops));
            assert_eq!(estimate.limits()[Resource::WriteOps], expected);
        }
    }

    #[test]
    fn a_hang_during_a_probe_at_most_halves_the_limit() {
        let mut estimate = LimitEstimate::default();
        estimate.on_overload(at(10), Overload::Throttled, Load::writes(3_000, 3_000 * 4_096));
        estimate.on_calm(at(12), Load::writes(2_500, 4_096));
        assert_eq!(estimate.limits()[Resource::WriteOps], 4_500);
        estimate.on_overload(at(13), Overload::Congested, Load::default());
        assert_eq!(estimate.limits()[Resource::WriteOps], 1_500);
    }
}
