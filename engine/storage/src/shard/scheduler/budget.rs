//! The token buckets that give each class of I/O its priority and its guaranteed share.
//!
//! A class may start I/O while the disk's whole load is below the class's *ceiling*, so the class with the lowest
//! ceiling yields first. It may also start while its own load is below its *share*, so no class starves. Both are
//! percentages of each limit, and each has a bucket per resource.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::Instant;

use super::load::{Load, Resource};

/// The unused budget that a bucket keeps. It absorbs random arrivals and late timers, and adds only 5 % to one of the
/// 100 ms slices in which a cgroup grants its budget.
const BURST: Duration = Duration::from_millis(5);

/// The unused operations that the ceiling of commits keeps, because one request makes many shards commit at once. That
/// ceiling is low enough that a slice still holds this burst.
const COMMIT_BURST: Duration = Duration::from_millis(12);

/// A kind of I/O with its own priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::shard) enum IoClass {
    Commit,
    /// Segment writes that were not deferred, and the preparation of journal files.
    SegmentWrite,
    Read,
    Compaction,
    Backfill,
    Scrub,
}

impl IoClass {
    pub(super) const COUNT: usize = 6;
    const ALL: [IoClass; IoClass::COUNT] =
        [Self::Commit, Self::SegmentWrite, Self::Read, Self::Compaction, Self::Backfill, Self::Scrub];

    /// Commits come first for bytes. For operations they come after the classes that move a fixed amount of data,
    /// because group commit uses any number of operations, and with fewer it only writes larger frames.
    fn ceiling_percent(self, resource: Resource) -> u64 {
        match (self, resource) {
            (Self::Commit, _) if resource.is_bytes() => 96,
            (Self::Commit, _) => 85,
            // A read that exceeds a limit on reads alone cannot stall a commit, so it needs less headroom.
            (Self::Read, Resource::ReadOps | Resource::ReadBytes) => 95,
            (Self::SegmentWrite, Resource::WriteBytes) => 93,
            (Self::SegmentWrite | Self::Read, _) => 88,
            (Self::Compaction | Self::Backfill, _) if !resource.is_bytes() => 87,
            (Self::Compaction, _) => 80,
            (Self::Backfill, _) => 75,
            (Self::Scrub, _) => 70,
        }
    }

    /// Compaction gets more than the other background work, because a compacted log grows until it runs.
    pub(super) fn share_percent(self) -> u64 {
        match self {
            Self::Commit => 50,
            Self::SegmentWrite => 40,
            Self::Read => 25,
            Self::Compaction => 10,
            Self::Backfill | Self::Scrub => 1,
        }
    }

    /// The longest wait of a commit, a segment write or a read. It is also the most debt that a ceiling remembers.
    pub(super) fn wait_max(self) -> Duration {
        Duration::from_millis(match self {
            Self::Commit => 50,
            // Read-ahead queues megabytes at once, and whatever exceeds this wait would run into the limit.
            Self::Read => 1_000,
            _ => 250,
        })
    }

    fn ceiling_burst(self, resource: Resource) -> Duration {
        if self == Self::Commit && !resource.is_bytes() { COMMIT_BURST } else { BURST }
    }
}

/// A token bucket, stored as the time up to which its budget is spent.
#[derive(Debug, Default)]
struct Bucket(AtomicU64);

impl Bucket {
    fn debt(&self, now: Instant) -> Duration {
        Instant(self.0.load(Relaxed)).since(now)
    }

    /// Spends `nanos` of budget, after dropping any debt beyond `debt_max` and any credit beyond `burst`.
    fn spend(&self, now: Instant, burst: Duration, debt_max: Duration, nanos: u64) {
        let (earliest, latest) = (now.0.saturating_sub(burst.as_nanos() as u64), now.after(debt_max).0);
        self.update(|spent| spent.clamp(earliest, latest).saturating_add(nanos));
    }

    fn update(&self, change: impl Fn(u64) -> u64) {
        let mut spent = self.0.load(Relaxed);
        while let Err(current) = self.0.compare_exchange_weak(spent, change(spent), Relaxed, Relaxed) {
            spent = current;
        }
    }
}

/// The limit and buckets of one resource. A limit of 0 is no limit.
#[derive(Debug, Default)]
struct Account {
    limit: AtomicU64,
    used: AtomicU64,
    ceilings: [Bucket; IoClass::COUNT],
    shares: [Bucket; IoClass::COUNT],
}

/// The time in which `percent` of `limit` per second adds up to `amount`.
fn nanos_for(amount: u64, limit: u64, percent: u64) -> u64 {
    let nanos = u128::from(amount) * 100_000_000_000 / (u128::from(limit) * u128::from(percent));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

/// The lower of two limits, where 0 is no limit.
pub(super) fn lower_limit(a: u64, b: u64) -> u64 {
    if a == 0 || b == 0 { a.max(b) } else { a.min(b) }
}

/// The budget of one disk. Several threads use it without locks. Two that check a bucket at the same moment may both
/// start, and the next operation then waits longer.
#[derive(Debug, Default)]
pub(super) struct Budget([Account; Resource::COUNT]);

impl Budget {
    pub(super) fn set_limits(&self, limits: Load) {
        self.0.iter().zip(limits.0).for_each(|(account, limit)| account.limit.store(limit, Relaxed));
    }

    /// The stated limit, or 0 if there is none.
    pub(super) fn limit(&self, resource: Resource) -> u64 {
        self.0[resource as usize].limit.load(Relaxed)
    }

    /// The running total of the disk's I/O.
    pub(super) fn used(&self) -> Load {
        Load(self.0.each_ref().map(|account| account.used.load(Relaxed)))
    }

    /// Yields each resource of `load` that has a limit, with its account, the amount and the limit.
    fn limited(&self, load: Load) -> impl Iterator<Item = (Resource, &Account, u64, u64)> {
        load.used().filter_map(move |(resource, amount)| {
            let account = &self.0[resource as usize];
            let limit = self.limit(resource);
            (limit > 0).then_some((resource, account, amount, limit))
        })
    }

    /// Whether any limit applies to this load.
    pub(super) fn is_limited(&self, load: Load) -> bool {
        self.limited(load).next().is_some()
    }

    /// Counts I/O that is starting, whatever its class.
    pub(super) fn record(&self, load: Load, now: impl FnOnce() -> Instant) {
        let mut is_limited = false;
        for (resource, amount) in load.used() {
            self.0[resource as usize].used.fetch_add(amount, Relaxed);
            is_limited |= self.limit(resource) > 0;
        }
        if is_limited {
            let now = now();
            IoClass::ALL.into_iter().for_each(|class| self.reserve(class, load, now));
        }
    }

    /// How long `class` must wait before it starts `load`. The size of the load delays only the I/O after it, so a
    /// request to an idle disk never waits.
    pub(super) fn delay(&self, class: IoClass, load: Load, now: Instant) -> Duration {
        let i = class as usize;
        let debts = self
            .limited(load)
            .map(|(_, account, ..)| account.ceilings[i].debt(now).min(account.shares[i].debt(now)));
        debts.max().unwrap_or_default()
    }

    /// Charges a load that starts after `delay` to the class's share. Earlier I/O that the ceiling admitted leaves no
    /// debt here, so the share is available as soon as the disk becomes busy.
    pub(super) fn admit(&self, class: IoClass, load: Load, now: Instant, delay: Duration) {
        for (_, account, amount, limit) in self.limited(load) {
            account.shares[class as usize].spend(
                now,
                BURST,
                delay,
                nanos_for(amount, limit, class.share_percent()),
            );
        }
    }

    /// Charges a load to the class's ceiling. Doing so while the load waits makes later requests queue behind it.
    pub(super) fn reserve(&self, class: IoClass, load: Load, now: Instant) {
        for (resource, account, amount, limit) in self.limited(load) {
            let nanos = nanos_for(amount, limit, class.ceiling_percent(resource));
            account.ceilings[class as usize].spend(
                now,
                class.ceiling_burst(resource),
                class.wait_max(),
                nanos,
            );
        }
    }

    /// Undoes [`Self::reserve`] when the wait ends, because [`Self::record`] then charges the actual I/O.
    pub(super) fn release(&self, class: IoClass, load: Load) {
        for (resource, account, amount, limit) in self.limited(load) {
            let nanos = nanos_for(amount, limit, class.ceiling_percent(resource));
            account.ceilings[class as usize].update(|spent| spent.saturating_sub(nanos));
        }
    }
}

/// What an overloaded disk has for background work, in bytes per second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BackgroundRate {
    /// Each class is guaranteed its share of this.
    pub(super) throughput: u64,
    /// Compaction and backfill may use this instead, if it is more.
    pub(super) spare: u64,
}

/// Holds each class of background work to a [`BackgroundRate`].
#[derive(Debug, Default)]
pub(super) struct BackgroundShares {
    /// The bytes per second of each class, or 0 while it need not yield.
    rates: [AtomicU64; IoClass::COUNT],
    shares: [Bucket; IoClass::COUNT],
}

impl BackgroundShares {
    /// A hung disk transfers nothing, and a share of that would stop background work long after the disk recovers.
    const THROUGHPUT_MIN: u64 = 1 << 20;

    /// Starts or continues to yield at this rate, or stops with `None`.
    pub(super) fn set_rate(&self, now: Instant, rate: Option<BackgroundRate>) {
        for class in [IoClass::Compaction, IoClass::Backfill, IoClass::Scrub] {
            let allowed = rate.map_or(0, |BackgroundRate { throughput, spare }| {
                let share = throughput.max(Self::THROUGHPUT_MIN) / 100 * class.share_percent();
                if class == IoClass::Scrub { share } else { share.max(spare) }
            });
            let before = self.rates[class as usize].swap(allowed, Relaxed);
            // The debt is a time, so convert it to the new rate.
            let share = &self.shares[class as usize];
            let debt = (share.debt(now).as_nanos() * u128::from(before)).checked_div(allowed.into());
            share.update(|_| now.0.saturating_add(debt.unwrap_or(0) as u64));
        }
    }

    pub(super) fn delay(&self, class: IoClass, now: Instant) -> Duration {
        self.shares[class as usize].debt(now)
    }

    pub(super) fn admit(&self, class: IoClass, load: Load, now: Instant) {
        let rate = self.rates[class as usize].load(Relaxed);
        if rate > 0 {
            let nanos = nanos_for(load[Resource::TotalBytes], rate, 100);
            self.shares[class as usize].spend(now, BURST, Duration::ZERO, nanos);
        }
    }
}
