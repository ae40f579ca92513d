//! Lists the journal's files in the shard's inventory.

use std::collections::BTreeMap;

use base::io::Disk;

use super::state::Journal;
use super::ticket::Ticket;
use crate::journal::{Lane, PerLane};
use crate::shard::startup::inventory::format::{CheckpointVersion, ListedJournal};

impl<D: Disk> Journal<D> {
    /// Keeps the file lengths that an earlier run recorded, because a retained file may have been shortened since.
    pub(in crate::shard) fn restore_inventory(&self, journals: Vec<ListedJournal>) {
        self.inventory.update(|inventory| inventory.journals = journals);
    }

    /// Lists the lane's active file. Its header must be durable, and only a checkpoint may release the file afterwards.
    pub(in crate::shard) async fn list_active_file(&self, lane: Lane) {
        let Some(file) = self.active_file(lane).filter(|_| !self.health.is_closing()) else { return };
        let (number, bytes, incarnation) = (file.number, file.bytes, self.incarnation(lane));
        self.inventory.update(|inventory| {
            inventory.journals.retain(|listed| listed.number != number);
            inventory.journals.push(ListedJournal { number, incarnation, bytes, is_in_use: true });
        });
        self.save_inventory().await;
    }

    /// Lists a durable checkpoint, directly after it has released the files that it `covered`. `retained` has the
    /// incarnation of each retained file, by number.
    pub(in crate::shard) fn list_checkpoint(
        &self,
        checkpoint: CheckpointVersion,
        covered: Ticket,
        mut retained: BTreeMap<u32, u64>,
    ) {
        // A clean shutdown adds no more frames, and deletes the relaxed lane.
        let is_finished = |lane| {
            self.health.is_closing()
                && (lane == Lane::Relaxed || covered.sequence(lane) >= self.acknowledged(lane))
        };
        self.inventory.update(|inventory| {
            inventory.checkpoint = checkpoint;
            inventory.covered = PerLane::from_fn(|lane| covered.sequence(lane));
            inventory.journals.retain_mut(|file| {
                let lane = Lane::of_file(file.number);
                file.is_in_use &= self.state(lane).ring.is_in_use(file.number) && !is_finished(lane);
                retained.remove(&file.number) == Some(file.incarnation) || file.is_in_use
            });
            inventory.journals.extend(retained.into_iter().filter_map(|(number, incarnation)| {
                Some(ListedJournal {
                    number,
                    incarnation,
                    bytes: self.retained_bytes(number)?,
                    is_in_use: false,
                })
            }));
        });
    }

    /// Makes the listed files and checkpoint durable.
    pub(in crate::shard) async fn save_inventory(&self) {
        if !self.health.has_lost_directory() {
            self.inventory.save(&self.env.disk).await;
        }
    }
}
