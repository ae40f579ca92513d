//! How a simulation run uses the journal backlog (records whose copy from the journal to the segments is deferred),
//! and the checks of the backlog's size limit.
//!
//! Runs are too short and their batches too small to saturate a disk, so buggify sites force the copies to be
//! deferred.

use base::Site;
use engine::node::Setup;
use metadata::config::BacklogLimit::{self, Bytes, FollowsDisk, Unlimited};
use sim_machine::WriteCap;
use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::sites::{ALWAYS, SiteRates, site_named};
use sim_machine::world::World;
use storage::shard::{Shard, ShardSettings, ShutdownBudget};

use super::topic::CheckResult;

/// The journal backlog limits to choose from: a small limit that runs reach, a large one that they do not, no
/// limit, and the default. The last two can keep a backlog across a clean shutdown.
const LIMITS: [BacklogLimit; 4] = [Bytes(32 << 10), Bytes(1 << 30), Unlimited, FollowsDisk];

/// The bytes that a clean shutdown copies under the default limit. Some backlogs are smaller and some are larger.
const SHUTDOWN_BYTES: u64 = 8 << 10;

/// The journal files that a shard may retain under the default limit, in runs without a broker.
const FILES_MAX: usize = 8;

/// The disk bandwidth caps to choose from. They are slow enough to reorder writes and flushes, and fast enough that
/// no request times out.
const CAPS: [WriteCap; 2] = [WriteCap::steady(40 << 20), WriteCap::cgroup(10 << 20)];

/// The journal backlog settings of a simulation run. The default limit is zero, which disables the backlog.
#[derive(Clone, Debug, Default)]
pub(super) struct BacklogPlan {
    /// The journal backlog limits from which each broker start picks one at random.
    limits: Vec<BacklogLimit>,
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
            false => [&LIMITS[..], &[Bytes(0)]].concat(),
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
            "backlogs_full" => (Bytes(4 << 10), ALWAYS),
            "backfills" => (Bytes(1 << 30), 0),
            "backlogs_left" => (FollowsDisk, ALWAYS),
            "deferrals"
            | "backlog_reads"
            | "backlog_crashes"
            | "maps_rebuilt"
            | "copies_skipped"
            | "backlog_corruptions" => (Unlimited, ALWAYS),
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
    pub(super) fn draw_limit(&self, world: &World) -> DrawnLimit {
        let mut limit = Bytes(0);
        if self.is_enabled() {
            limit = self.limits[world.random(|random| random.index(self.limits.len()))];
            world.note(&[14], || format!("the backlog limit is {limit:?}"));
        }
        DrawnLimit { limit, shutdown_budget: ShutdownBudget::new(SHUTDOWN_BYTES) }
    }
}

/// The journal backlog limit of one broker start.
#[derive(Clone, Debug, Default)]
pub(super) struct DrawnLimit {
    limit: BacklogLimit,
    shutdown_budget: ShutdownBudget,
}

impl DrawnLimit {
    /// The limit that `settings` give a shard.
    pub(super) fn of(settings: &ShardSettings) -> DrawnLimit {
        DrawnLimit { limit: settings.backlog_limit, shutdown_budget: settings.shutdown_budget.clone() }
    }

    pub(super) fn apply_to_shard(&self, settings: &mut ShardSettings) {
        settings.backlog_limit = self.limit;
        settings.backlog_files_max = FILES_MAX;
        settings.shutdown_budget = self.shutdown_budget.clone();
    }

    pub(super) fn apply_to_broker(&self, setup: &mut Setup) {
        setup.settings.backlog_limit = self.limit;
        setup.shutdown_budget = self.shutdown_budget.clone();
    }

    /// Checks that a shard has not let its journal backlog grow beyond the limit, and that a clean shutdown has copied
    /// as much of it to the segments as the limit requires.
    pub(super) fn check(&self, shard: &Shard<SimDisk>, is_closed: bool) -> CheckResult {
        let stats = shard.stats();
        let (bytes, deferred) = (stats.backlog_bytes, stats.backlog_bytes_deferred);
        let may_remain = match self.limit {
            Bytes(limit) if deferred > 0 && (bytes > limit || limit == 0) => {
                return Err(format!(
                    "{deferred} bytes were deferred and {bytes} remain, but the backlog limit is {limit}"
                ));
            }
            Bytes(_) => false,
            FollowsDisk => self.shutdown_budget.is_spent(),
            Unlimited => true,
        };
        if is_closed && bytes > 0 && !may_remain {
            return Err(format!("a clean shutdown left a backlog of {bytes} bytes"));
        }
        Ok(())
    }
}

/// Whether a clean shutdown has copied a part of the shard's backlog and left the rest.
pub(super) fn has_left_backlog(shard: &Shard<SimDisk>) -> bool {
    let stats = shard.stats();
    stats.backlog_bytes > 0 && stats.backlog_bytes_backfilled > 0
}
