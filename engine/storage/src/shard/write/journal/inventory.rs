//! Lists the journal's files in the shard's inventory.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Disk;

use super::files::JournalFiles;
use super::progress::LaneProgress;
use super::ticket::Ticket;
use crate::journal::{Lane, PerLane};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::startup::inventory::format::{CheckpointVersion, ListedJournal};
use crate::shard::startup::inventory::writer::InventoryWriter;

/// The durable list of the journal files and the checkpoint that the next start must find.
pub(crate) struct JournalInventory<D: Disk> {
    env: Rc<ShardEnv<D>>,
    health: Rc<Health<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    files: Rc<JournalFiles<D>>,
    writer: InventoryWriter,
}

impl<D: Disk> JournalInventory<D> {
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
        files: &Rc<JournalFiles<D>>,
    ) -> Rc<Self> {
        Rc::new(JournalInventory {
            env: Rc::clone(env),
            health: Rc::clone(health),
            progress: Rc::clone(progress),
            files: Rc::clone(files),
            writer: InventoryWriter::new(env.core),
        })
    }

    /// Restores the journal files that an earlier run listed in the inventory. Their recorded lengths are kept
    /// instead of measured again, because a retained file may have been shortened since.
    pub(in crate::shard) fn restore(&self, journals: Vec<ListedJournal>) {
        self.writer.update(|inventory| inventory.journals = journals);
    }

    /// Adds the lane's active file to the inventory. The file's header must be durable. From then on, only a
    /// checkpoint may release the file.
    pub(super) async fn list_active_file(&self, lane: Lane, incarnation: u64) {
        let Some(file) = self.files.active_file(lane).filter(|_| !self.health.is_closing()) else { return };
        let (number, bytes) = (file.number, file.bytes);
        self.writer.update(|inventory| {
            inventory.journals.retain(|listed| listed.number != number);
            inventory.journals.push(ListedJournal { number, incarnation, bytes, is_in_use: true });
        });
        self.save().await;
    }

    /// Records a durable checkpoint in the inventory. Call it directly after the journal files with frames up to
    /// `covered` have been released. `retained` maps the number of each file that the backlog retains to its
    /// incarnation.
    pub(in crate::shard) fn list_checkpoint(
        &self,
        checkpoint: CheckpointVersion,
        covered: Ticket,
        mut retained: BTreeMap<u32, u64>,
    ) {
        // At a clean shutdown, a lane's files are no longer in use: no more frames are added, and the relaxed lane is
        // deleted.
        let is_finished = |lane| {
            self.health.is_closing()
                && (lane == Lane::Relaxed || covered.sequence(lane) >= self.progress[lane].acknowledged())
        };
        self.writer.update(|inventory| {
            inventory.checkpoint = checkpoint;
            inventory.covered = PerLane::from_fn(|lane| covered.sequence(lane));
            inventory.journals.retain_mut(|file| {
                let lane = Lane::of_file(file.number);
                file.is_in_use &= self.files.ring(lane).is_in_use(file.number) && !is_finished(lane);
                retained.remove(&file.number) == Some(file.incarnation) || file.is_in_use
            });
            inventory.journals.extend(retained.into_iter().filter_map(|(number, incarnation)| {
                Some(ListedJournal {
                    number,
                    incarnation,
                    bytes: self.files.retained_bytes(number)?,
                    is_in_use: false,
                })
            }));
        });
    }

    /// Writes the inventory file and makes it durable, unless the data directory is lost.
    pub(in crate::shard) async fn save(&self) {
        if !self.health.has_lost_directory() {
            self.writer.save(&*self.env.disk).await;
        }
    }
}
