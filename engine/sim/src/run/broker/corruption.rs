//! The corruption injected into a broker's disk, the losses that it may cause, and how the broker must report them.
//!
//! | corrupt file | allowed consequence |
//! |---|---|
//! | journal or checkpoint | startup fails; or the affected partitions lose records, are reported and reject appends |
//! | segment | reads of the batches in and around the corrupt page fail, and their offset range is reported |
//! | segment of `__consumer_offsets` | the coordinator does not load, and reports no offset |
//! | index | none |

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use base::PartitionKey;
use coordinator::group::partition_of;
use engine::node::OFFSETS_TOPIC;
use sim_machine::world::World;
use storage::log::CorruptRange;
use storage::shard::KnownCorruption;
use wire::ErrorCode;

use super::clients::Clients;
use super::group_members::group_name;
use super::partition::Partition;
use super::topics::INDEX_INTERVAL_BYTES_MAX;
use crate::run::fault_atlas::{FaultAtlas, dir_of, judge};
use crate::run::plan::OfflineCorruption;
use crate::run::topic::CheckResult;

/// The corruption injected over all incarnations of the broker.
#[derive(Default)]
pub(super) struct InjectedCorruption {
    atlas: RefCell<FaultAtlas>,
    /// The groups that may have lost stored state, and are therefore no longer checked.
    groups: RefCell<BTreeSet<usize>>,
    /// The number of reads that failed because they reached a range quarantined as corrupt.
    pub(super) fenced: Cell<u64>,
    /// The number of starts that failed because of corruption or reported a corrupt journal.
    pub(super) told: Cell<u64>,
}

impl InjectedCorruption {
    /// Corrupts a page while the broker is down.
    pub(super) fn harm(&self, world: &World, rot: &OfflineCorruption) {
        if let Some(place) = self.atlas.borrow_mut().damage(world, rot) {
            world.note(&[8], || format!("{place} is damaged: {:?}", rot.harm));
        }
    }

    /// Returns whether the injected corruption may make startup fail.
    pub(super) fn may_refuse(&self) -> bool {
        self.atlas.borrow().has_any()
    }

    /// Returns the number of corrupted journal pages that held records not yet copied to their segments.
    pub(super) fn backlog_pages(&self) -> u64 {
        self.atlas.borrow().backlog_pages
    }

    pub(super) fn tell(&self) {
        self.told.set(self.told.get() + 1);
    }
}

impl Clients {
    /// Returns the corruption that `GET /damage` would list.
    fn damages(&self) -> impl Iterator<Item = KnownCorruption> {
        self.node.cores.iter().flat_map(|core| core.shard.known_corruptions())
    }

    /// Returns whether any file of the partition was ever corrupted.
    pub(super) fn is_damaged(&self, partition: &Partition) -> bool {
        let dir = dir_of(&partition.key);
        self.world.is_damaged(|name| name.starts_with(&dir))
    }

    /// Handles a failed read at offset `at`. If the broker has reported a corrupt range there, checks that the range
    /// really is corrupt, and returns the offset after the range.
    pub(super) fn pass_over(
        &self,
        partition: &Partition,
        at: i64,
        error: ErrorCode,
    ) -> Result<Option<i64>, String> {
        if ![ErrorCode::CorruptMessage, ErrorCode::KafkaStorageError].contains(&error) {
            return Ok(None);
        }
        let holds = |range: &CorruptRange| (range.first.0..range.end.0).contains(&at);
        let listed = self.damages().find_map(|part| match part {
            KnownCorruption::Range(key, range) if key == partition.key && holds(&range) => Some(range),
            _ => None,
        });
        // If the range only had a transient read error, do not skip it: the caller reads it again.
        let is_passing = |range: &CorruptRange| !range.cause.is_lasting() && !self.is_damaged(partition);
        let Some(range) = listed.filter(|range| !is_passing(range)) else { return Ok(None) };
        self.damage.fenced.set(self.damage.fenced.get() + 1);
        self.world.note(&[12, range.first.0 as u64, range.end.0 as u64], || {
            partition.told(&format!("fences {} to {}: {}", range.first, range.end, range.cause.name()))
        });
        let most = INDEX_INTERVAL_BYTES_MAX + 2 * partition.largest();
        judge(&self.world, &partition.key, &range, most).map_err(|e| partition.told(&e))?;
        partition.pass_over(range.end.0);
        Ok(Some(range.end.0))
    }

    /// Checks the result of journal recovery. Only partitions with data in corrupt files may be quarantined, and
    /// quarantined partitions reject appends from now on.
    pub(super) fn hear_of_journals(&self, partitions: &[Rc<Partition>]) -> CheckResult {
        let fenced: Vec<PartitionKey> = self
            .damages()
            .filter_map(|part| if let KnownCorruption::Journal(key, _) = part { Some(key) } else { None })
            .collect();
        let atlas = self.damage.atlas.borrow();
        if let Some(intact) = fenced.iter().find(|key| !atlas.is_suspect(key)) {
            return Err(format!("{intact} is fenced, and no damage was done to it"));
        }
        let given_up = partitions.iter().filter(|partition| fenced.contains(&partition.key));
        given_up.for_each(|partition| partition.is_given_up.set(true));
        if self.is_told() {
            self.damage.tell();
        }
        Ok(())
    }

    /// Whether a partition is offline because corruption took its first frame. Only its segment file then has its records,
    /// and no state describes that file. Like a refused start, this needs an operator.
    pub(super) fn awaits_salvage(&self, partition: &Partition) -> bool {
        let mut logs = self.node.cores.iter().map(|core| core.shard.replica_log());
        partition.is_given_up.get()
            && logs.any(|log| {
                log.is_incomplete(partition.key)
                    && log.replica_offsets(partition.key).is_some_and(|ends| ends.log_end.0 == 0)
            })
    }

    /// Returns whether the broker reports a corrupt journal to the operator.
    fn is_told(&self) -> bool {
        self.world.has_file(|name| name.contains("/damaged-journal-"))
            || self.damages().any(|part| matches!(part, KnownCorruption::Journal(..)))
    }

    /// Returns whether the partition may have lost data to a corrupt journal or checkpoint that the broker has
    /// reported.
    pub(super) fn may_have_lost(&self, key: &PartitionKey) -> bool {
        self.damage.atlas.borrow().is_suspect(key) && self.is_told()
    }

    /// Returns whether the injected corruption may make a partition lose acknowledged records and reuse their offsets
    /// without being quarantined.
    pub(super) fn may_reuse_offsets(&self) -> bool {
        self.damage.atlas.borrow().may_reuse_offsets()
    }

    /// Returns the group's `__consumer_offsets` partition, if that topic exists.
    fn offsets_partition(&self, group: usize) -> Option<PartitionKey> {
        let catalog = self.node.cores[0].catalog();
        let entry = catalog.topic(OFFSETS_TOPIC)?;
        let index = partition_of(&group_name(group), entry.topic.partitions.len() as i32);
        Some(PartitionKey { topic: entry.topic.id, index })
    }

    /// Returns whether the broker knows that records of the group's `__consumer_offsets` partition are lost.
    pub(super) fn has_lost_commits(&self, group: usize) -> bool {
        let own = self.offsets_partition(group);
        self.damages().any(|part| match part {
            KnownCorruption::Range(key, range) => Some(key) == own && range.cause.is_lasting(),
            KnownCorruption::Journal(key, _) => Some(key) == own,
        })
    }

    /// Returns whether corruption was ever reported for the group's `__consumer_offsets` partition.
    pub(super) fn may_have_lost_group(&self, group: usize) -> bool {
        let Some(own) = self.offsets_partition(group) else { return false };
        let is_listed = self.damages().any(|part| match part {
            KnownCorruption::Range(key, _) | KnownCorruption::Journal(key, _) => key == own,
        });
        let mut lost = self.damage.groups.borrow_mut();
        if is_listed || self.may_have_lost(&own) {
            lost.insert(group);
        }
        lost.contains(&group)
    }

    /// Returns the result of a group check, but turns a failure into success if the group may have lost stored state
    /// to corruption.
    pub(super) fn judge_group(&self, group: usize, found: CheckResult) -> CheckResult {
        found.or_else(|wrong| if self.may_have_lost_group(group) { Ok(()) } else { Err(wrong) })
    }
}
