//! What is damaged on a broker's disk, what that may cost its clients, and how they must be told.
//!
//! | damaged | what it may cost |
//! |---|---|
//! | a journal, a checkpoint | the start; or what lay there of partitions, which are listed then and take no more appends |
//! | a segment | the batches in and around the page: a read of them is refused, and their range is listed |
//! | a segment with what groups store | by the same list: what was committed last, and who was in a group |
//! | an index | nothing |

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
use crate::run::plan::Rot;
use crate::run::topic::CheckResult;

/// What was damaged, over all lives of the broker.
#[derive(Default)]
pub(super) struct InjectedCorruption {
    atlas: RefCell<FaultAtlas>,
    /// Groups that may have lost what they stored: nothing is promised of them any more.
    groups: RefCell<BTreeSet<usize>>,
    /// Reads that were refused for it.
    pub(super) fenced: Cell<u64>,
    /// Starts that were refused for it, or told of a journal's.
    pub(super) told: Cell<u64>,
}

impl InjectedCorruption {
    /// Damages a page while the broker is down.
    pub(super) fn harm(&self, world: &World, rot: &Rot) {
        if let Some(place) = self.atlas.borrow_mut().damage(world, rot) {
            world.note(&[8], || format!("{place} is damaged: {:?}", rot.harm));
        }
    }

    /// Whether a start may be refused for it.
    pub(super) fn may_refuse(&self) -> bool {
        self.atlas.borrow().has_any()
    }

    /// The number of corrupted journal pages that held deferred records.
    pub(super) fn backlog_pages(&self) -> u64 {
        self.atlas.borrow().backlog_pages
    }

    pub(super) fn tell(&self) {
        self.told.set(self.told.get() + 1);
    }
}

impl Clients {
    /// What `GET /damage` lists.
    fn damages(&self) -> impl Iterator<Item = KnownCorruption> {
        self.node.cores.iter().flat_map(|core| core.shard.known_corruptions())
    }

    /// Whether a file of a partition was ever damaged.
    pub(super) fn is_damaged(&self, partition: &Partition) -> bool {
        let dir = dir_of(&partition.key);
        self.world.is_damaged(|name| name.starts_with(&dir))
    }

    /// A read at an offset was refused: where it can go on if that is for damage, which must be there and be listed.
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
        // What the disk only failed to read once is read again.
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

    /// A start has recovered the journals. Partitions that it fenced take no more appends, and only those may be fenced that
    /// lay in what was damaged.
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

    /// Whether people are told that a journal is damaged.
    fn is_told(&self) -> bool {
        self.world.has_file(|name| name.contains("/damaged-journal-"))
            || self.damages().any(|part| matches!(part, KnownCorruption::Journal(..)))
    }

    /// Whether a partition may have lost something with a journal or a checkpoint, and people are told.
    pub(super) fn may_have_lost(&self, key: &PartitionKey) -> bool {
        self.damage.atlas.borrow().is_suspect(key) && self.is_told()
    }

    /// Whether a partition that is not fenced may go on below what was promised of it.
    pub(super) fn may_give_again(&self) -> bool {
        self.damage.atlas.borrow().may_give_again()
    }

    /// Whether damage is, or was, listed of what a group stores.
    pub(super) fn may_have_lost_group(&self, group: usize) -> bool {
        let catalog = self.node.cores[0].catalog();
        let Some(entry) = catalog.topic(OFFSETS_TOPIC) else { return false };
        let index = partition_of(&group_name(group), entry.topic.partitions.len() as i32);
        let own = PartitionKey { topic: entry.topic.id, index };
        let is_listed = self.damages().any(|part| match part {
            KnownCorruption::Range(key, _) | KnownCorruption::Journal(key, _) => key == own,
        });
        let mut lost = self.damage.groups.borrow_mut();
        if is_listed || self.may_have_lost(&own) {
            lost.insert(group);
        }
        lost.contains(&group)
    }

    /// What somebody found who asked for a group: nothing is wrong with one that may have lost what it stored.
    pub(super) fn judge_group(&self, group: usize, found: CheckResult) -> CheckResult {
        found.or_else(|wrong| if self.may_have_lost_group(group) { Ok(()) } else { Err(wrong) })
    }
}
