//! How a simulation run uses the journal backlog (records whose copy from the journal to the segments is deferred),
//! and the checks of the backlog's size limit.
//!
//! Runs are too short and their batches too small to saturate a disk, so buggify sites force the copies to be
//! deferred.

use base::Site;
use sim_machine::WriteCap;
use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::sites::{ALWAYS, SiteRates, site_named};
use sim_machine::world::World;
use storage::shard::Shard;

use super::topic::CheckResult;

/// The journal backlog limits to choose from: a small limit that runs reach, a large one that they do not, and no
/// limit. Only an unlimited backlog is kept across a clean shutdown.
const LIMITS: [Option<u64>; 4] = [Some(32 << 10), Some(1 << 30), None, None];

/// The disk bandwidth caps to choose from. They are slow enough to reorder writes and flushes, and fast enough that
/// no request times out.
const CAPS: [WriteCap; 2] = [WriteCap::steady(40 << 20), WriteCap::cgroup(10 << 20)];

/// The journal backlog settings of a simulation run. The default limit is zero, which disables the backlog.
#[derive(Clone, Debug, Default)]
pub(super) struct BacklogPlan {
    /// The journal backlog limits from which each broker start picks one at random.
    limits: Vec<Option<u64>>,
    pub(super) site_rates: SiteRates,
    pub(super) write_cap: Option<WriteCap>,
}

impl BacklogPlan {
    /// Randomly enables the journal backlog, in half of the runs.
    pub(super) fn draw(random: &mut Random) -> BacklogPlan {
        if random.coin() { BacklogPlan::enabled(random) } else { BacklogPlan::default() }
    }

    pub(super) fn enabled(random: &mut Random) -> BacklogPlan {
        let limits = match random.coin() {
            true => vec![LIMITS[random.index(LIMITS.len())]],
            false => [&LIMITS[..], &[Some(0)]].concat(),
        };
        let mut site_rates = vec![
            (Site::DeferCopy, [ALWAYS, ALWAYS, ALWAYS / 4 * 3][random.index(3)]),
            (Site::HoldBackfill, [ALWAYS, ALWAYS / 10 * 9, 0][random.index(3)]),
        ];
        // Without these buggify sites, most batches would stay in memory and in the first journal file until the next
        // crash.
        let helpers = [Site::WriteAtOnce, Site::EvictTails, Site::CheckpointAtOnce, Site::JournalFull];
        site_rates.extend(helpers.into_iter().filter(|_| random.coin()).map(|site| (site, ALWAYS / 16)));
        BacklogPlan { limits, site_rates, write_cap: CAPS.get(random.index(4 * CAPS.len())).copied() }
    }

    /// Adjusts the plan so that the coverage event `event` occurs. For an event of the journal backlog, chooses a
    /// suitable limit and buggify rates, and returns true. Otherwise enables the buggify site of that name, if there
    /// is one, and returns false.
    pub(super) fn aim_at(&mut self, event: &str) -> bool {
        let (limit, hold_ppm) = match event {
            "backlogs_full" => (Some(4 << 10), ALWAYS),
            "backfills" => (Some(1 << 30), 0),
            "deferrals"
            | "backlog_reads"
            | "backlog_crashes"
            | "maps_rebuilt"
            | "copies_skipped"
            | "backlog_corruptions" => (None, ALWAYS),
            _ => {
                self.site_rates.extend(site_named(event).map(|site| (site, ALWAYS / 4)));
                return false;
            }
        };
        self.limits = vec![limit];
        self.site_rates = vec![
            (Site::DeferCopy, ALWAYS),
            (Site::HoldBackfill, hold_ppm),
            (Site::WriteAtOnce, ALWAYS / 4),
            (Site::EvictTails, ALWAYS / 4),
            (Site::CheckpointAtOnce, ALWAYS / 16),
            (Site::JournalFull, ALWAYS / 16),
        ];
        true
    }

    pub(super) fn is_enabled(&self) -> bool {
        !self.limits.is_empty()
    }

    /// Picks the journal backlog limit for one broker start. The limit may be below the size of the backlog that
    /// already exists on disk.
    pub(super) fn draw_limit(&self, world: &World) -> Option<u64> {
        if !self.is_enabled() {
            return Some(0);
        }
        let limit = self.limits[world.random(|random| random.index(self.limits.len()))];
        world.note(&[14], || format!("the backlog limit is {limit:?}"));
        limit
    }
}

/// Checks that a shard has not let its journal backlog grow beyond `limit`. If there is a limit, also checks that a
/// clean shutdown has copied the whole backlog to the segments.
pub(super) fn check_limit(shard: &Shard<SimDisk>, limit: Option<u64>, is_closed: bool) -> CheckResult {
    let (Some(limit), stats) = (limit, shard.stats()) else { return Ok(()) };
    let (bytes, deferred) = (stats.backlog_bytes, stats.backlog_bytes_deferred);
    if deferred > 0 && (bytes > limit || limit == 0) {
        return Err(format!(
            "{deferred} bytes were deferred and {bytes} remain, but the backlog limit is {limit}"
        ));
    }
    if is_closed && bytes > 0 {
        return Err(format!("a clean shutdown left a backlog of {bytes} bytes"));
    }
    Ok(())
}
