//! Disks that keep a small, fixed capacity for the whole run.
//!
//! All sizes are scaled down together. A disk holds its journal files, the reserves, and everything that the ordinary
//! topics receive in a run. Only the [bulk topic](super::tiering) exceeds it, and its retention keeps almost nothing.

use std::time::Duration;

use engine::node::CoreSizes;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::log::set_aside::{SET_ASIDE_DIR, SetAsideReason};

use super::features::Feature;
use super::memory_limits::GROUP_RECORD_BYTES;
use super::plan::Plan;

/// The size of each journal file, and the number of files that a lane keeps without a backlog.
const JOURNAL_BYTES: u64 = 256 << 10;
const JOURNAL_FILES: usize = 2;

/// The space for the checkpoints and the topics that never expire.
const RETAINED_BYTES: u64 = 1 << 20;

/// The longest time between the arrival of a metadata snapshot and the kill that interrupts its effects.
pub(super) const KILL_WITHIN: Duration = Duration::from_millis(10);

/// The sizes of a run with small disks.
#[derive(Clone, Copy, Debug)]
pub(super) struct SmallDisks {
    /// The shards per log directory. The number never changes, because that is an operator's action that needs space.
    pub(super) cores: u64,
    /// The number of journal lanes that each shard may use.
    lanes: u64,
    /// The space for the data that no retention deletes.
    retained_bytes: u64,
    /// The additional capacity of each further broker, so that the disks do not always fill together.
    step_bytes: u64,
    /// Whether a returning broker always receives a metadata snapshot instead of log entries.
    pub(super) forces_snapshots: bool,
}

impl SmallDisks {
    pub(super) fn draw(plan: &Plan, random: &mut Random) -> SmallDisks {
        SmallDisks {
            cores: random.within(1..3),
            lanes: 1 + u64::from(plan.has(Feature::Durability)),
            retained_bytes: RETAINED_BYTES + u64::from(plan.has(Feature::MemoryLimits)) * GROUP_RECORD_BYTES,
            step_bytes: [0, 128 << 10][random.index(2)],
            forces_snapshots: random.coin(),
        }
    }

    /// The size of all journal files of a disk without a backlog.
    fn journal_bytes(&self) -> u64 {
        self.cores * self.lanes * JOURNAL_FILES as u64 * JOURNAL_BYTES
    }

    /// `ringlog.disk.ballast.bytes`. A broker must be able to start with this much space.
    pub(super) fn ballast_bytes(&self) -> u64 {
        self.journal_bytes()
    }

    /// `ringlog.disk.floor.bytes`.
    pub(super) fn floor_bytes(&self) -> u64 {
        3 * self.journal_bytes()
    }

    /// The capacity of each disk of a broker. Space is tight below one and a half times the floor.
    pub(super) fn capacity(&self, broker: usize) -> u64 {
        let reserves = self.floor_bytes() * 3 / 2 + self.ballast_bytes();
        reserves + self.journal_bytes() + self.retained_bytes + broker as u64 * self.step_bytes
    }

    pub(super) fn shrink_journals(sizes: &mut CoreSizes) {
        (sizes.journal_bytes, sizes.journal_bytes_first) = (JOURNAL_BYTES, JOURNAL_BYTES);
        sizes.journal_files = JOURNAL_FILES;
    }
}

/// The size of the files that do not count against a disk's capacity. The metadata log's limit is not scaled down.
/// Possible last copies of records stay until an operator deletes them, and are the only retained data that may not fit.
pub(super) fn uncounted_bytes(disk: &World) -> u64 {
    disk.used_by(|name| {
        name.starts_with("meta/log-")
            || name.starts_with(SET_ASIDE_DIR) && !name.contains(SetAsideReason::Reassigned.name())
            || name.contains("damaged-")
    })
}
