//! Decides when segment writes are deferred and background work yields.
//!
//! Neither delays a client, so a wrong decision only postpones background work.

use std::time::Duration;

use base::Instant;

use super::budget::BackgroundRate;

/// The disk is saturated if writing every record twice would take more than this percentage of its bandwidth. The rest
/// is for indexes and checkpoints, and keeps segment writes from falling behind.
const SATURATED_PERCENT: u64 = 85;

/// During a hold, background work may fill the disk up to this percentage of its throughput.
const BACKGROUND_PERCENT: u64 = 75;

/// A hold lasts this many times as long as its overload has, within the following bounds.
const HOLD_FACTOR: u32 = 4;
const HOLD_MIN: Duration = Duration::from_secs(3);
const HOLD_MAX: Duration = Duration::from_secs(60);

/// Congestion that returns within this time after a hold belongs to the same overload.
const RELAPSE_TIME: Duration = Duration::from_secs(3);

/// What all shards of a disk did in one window. The rates are in bytes per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskWindow {
    pub(super) is_congested: bool,
    pub(super) journaled: u64,
    pub(super) written: u64,
    /// Reads and writes together.
    pub(super) transferred: u64,
    /// The stated limit on `written`, or 0.
    pub(super) limit: u64,
}

/// How the disk's load is reduced during the next window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LoadRelief {
    pub(super) defers_copies: bool,
    /// `None` if background work need not yield.
    pub(super) background: Option<BackgroundRate>,
}

/// A period of repeated congestion.
///
/// Deferring and yielding end the congestion, which would return as soon as they stopped. They therefore continue for a
/// *hold*. It grows with the length of the overload, so a brief stall has no lasting effect.
#[derive(Clone, Copy, Debug)]
struct Overload {
    began: Instant,
    hold_until: Instant,
    /// The write rate that the disk achieved while it was congested.
    written: u64,
    /// The same for reads and writes together.
    transferred: u64,
}

/// The recent congestion of one disk.
#[derive(Debug, Default)]
pub(super) struct Saturation {
    overload: Option<Overload>,
    was_congested: bool,
}

impl Saturation {
    /// Handles the window that ends at `now`.
    pub(super) fn update(&mut self, now: Instant, window: DiskWindow) -> LoadRelief {
        let DiskWindow { is_congested, journaled, written, transferred, limit } = window;
        // Background work yields first. Otherwise a backfill that congests the disk would create new backlog.
        let stays_congested = std::mem::replace(&mut self.was_congested, is_congested) && is_congested;
        if is_congested {
            // One burst can congest a window in which the disk was partly idle, so that does not lower the rates.
            // Neither does a stall.
            let merge = if stays_congested && journaled > 0 { u64::midpoint } else { u64::max };
            let recent = self.overload.filter(|overload| now.since(overload.hold_until) <= RELAPSE_TIME);
            let before = recent.unwrap_or(Overload { began: now, hold_until: now, written, transferred });
            self.overload = Some(Overload {
                began: before.began,
                hold_until: now.after((now.since(before.began) * HOLD_FACTOR).clamp(HOLD_MIN, HOLD_MAX)),
                written: merge(written, before.written),
                transferred: merge(transferred, before.transferred),
            });
        }
        let held = self.overload.filter(|overload| limit == 0 && journaled > 0 && now <= overload.hold_until);
        let bandwidth = held.map_or(limit, |overload| overload.written);
        let is_short = bandwidth > 0 && 2 * journaled > bandwidth / 100 * SATURATED_PERCENT;
        let background = match is_congested {
            true => Some(BackgroundRate { throughput: transferred, spare: 0 }),
            false => held.map(|Overload { transferred: throughput, .. }| {
                let spare = (throughput / 100 * BACKGROUND_PERCENT).saturating_sub(2 * journaled);
                BackgroundRate { throughput, spare: if is_short { 0 } else { spare } }
            }),
        };
        LoadRelief { defers_copies: stays_congested || is_short, background }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONGESTED: DiskWindow =
        DiskWindow { is_congested: true, journaled: 700, written: 1_000, transferred: 1_000, limit: 0 };

    /// Returns for how many seconds a `calm` load is still deferred after `seconds` of congestion.
    fn hold_seconds(seconds: u64, calm: DiskWindow) -> usize {
        let mut saturation = Saturation::default();
        let mut defers =
            |second: u64, window| saturation.update(Instant(second * 1_000_000_000), window).defers_copies;
        assert!((0..=seconds).all(|second| defers(second, CONGESTED)));
        (1..1_000).filter(|later| defers(seconds + later, calm)).count()
    }

    #[test]
    fn hold_follows_the_length_of_the_overload() {
        let calm = DiskWindow { is_congested: false, ..CONGESTED };
        assert_eq!([0, 7, 500].map(|seconds| hold_seconds(seconds, calm)), [3, 28, 60]);
        assert_eq!(hold_seconds(7, DiskWindow { journaled: 400, ..calm }), 0, "the load fits twice");
        assert_eq!(hold_seconds(7, DiskWindow { limit: 2_000, ..calm }), 0, "a stated limit decides");
    }

    #[test]
    fn background_work_yields_before_a_light_load_is_deferred() {
        let mut saturation = Saturation::default();
        for (is_congested, defers_copies, spare) in [(true, false, 0), (true, true, 0), (false, false, 350)] {
            let relief =
                saturation.update(Instant(0), DiskWindow { is_congested, journaled: 200, ..CONGESTED });
            let background = Some(BackgroundRate { throughput: 1_000, spare });
            assert_eq!(relief, LoadRelief { defers_copies, background });
        }
    }
}
