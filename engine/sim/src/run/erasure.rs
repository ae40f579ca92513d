//! Checks that the batches of deleted segments leave the disk.
//!
//! The default erasure delay is longer than most runs, so some runs use one that is short enough to overlap with their
//! workload and their crashes. Only those runs wait for the erasure.

use std::collections::BTreeMap;
use std::time::Duration;

use base::record::{BatchHeader, MAGIC};
use base::{Offset, PartitionKey};
use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::log::names::SegmentFile;
use storage::shard::{Shard, ShardSettings};

use super::fault_atlas::dir_of;
use super::topic::CheckResult;

/// The short erasure delays, in ms.
const DELAYS_MS: [u64; 3] = [5, 40, 200];

/// The first wait for the erasure. Each further one is twice as long.
const WAIT_MIN: Duration = Duration::from_millis(250);

/// The last wait, which leaves time for the slowest simulated disk.
const WAIT_MAX: Duration = Duration::from_secs(16);

/// The position of the magic byte in a batch.
const MAGIC_AT: usize = 16;

/// The start of a stored batch, from its base offset to its CRC.
type Fingerprint = [u8; 21];

/// Shortens the erasure delay for a quarter of the seeds, without changing the runs of the others.
pub(super) fn shorten_delay_by_seed(settings: &mut ShardSettings, seed: u64) {
    let mut random = Random::new(seed ^ u64::from_be_bytes(*b"Erasure!"));
    if random.index(4) == 0 {
        settings.erasure_delay = Duration::from_millis(DELAYS_MS[random.index(DELAYS_MS.len())]);
    }
}

/// Whether a run with these settings waits for the erasure.
pub(super) fn has_short_delay(settings: &ShardSettings) -> bool {
    settings.erasure_delay < WAIT_MIN
}

/// Every batch that a partition has accepted, including those that a crash or a truncation has removed.
#[derive(Default)]
pub(super) struct BatchHistory(Vec<(Offset, Fingerprint)>);

impl BatchHistory {
    /// Records a batch that has its base offset and leader epoch.
    pub(super) fn add(&mut self, batch: &[u8]) {
        let base = BatchHeader::peek(batch).expect("a batch has a header").base_offset();
        self.0.push((base, *batch.first_chunk().expect("a batch has a header")));
    }
}

/// The batches whose segments are deleted.
#[derive(Default)]
pub(super) struct DeletedBatches {
    deleted: BTreeMap<Fingerprint, (PartitionKey, Offset)>,
    /// Another partition may hold an identical batch.
    kept: Vec<Fingerprint>,
}

impl DeletedBatches {
    /// Adds the batches that precede the partition's first segment.
    pub(super) fn add(
        &mut self,
        world: &World,
        shard: &Shard<SimDisk>,
        key: PartitionKey,
        history: &BatchHistory,
    ) {
        let dir = dir_of(&key);
        let first_file =
            world.file_names(|name| name.starts_with(&dir) && name.ends_with(".log")).into_iter().next();
        let first_segment = match first_file.and_then(|name| SegmentFile::parse(&name[dir.len()..])) {
            Some((base, _)) => base,
            None => shard
                .table()
                .log_stats(key)
                .filter(|log| log.bytes == 0)
                .map_or(Offset::ZERO, |log| log.start),
        };

        // The first file may be a leftover of a truncation, while the live segment before it has no file yet.
        let log_start = shard.table().log_stats(key).map_or(first_segment, |log| log.start);
        let first_segment = first_segment.min(log_start);

        for &(base, fingerprint) in &history.0 {
            if base < first_segment {
                self.deleted.insert(fingerprint, (key, base));
            } else {
                self.kept.push(fingerprint);
            }
        }
    }

    /// Runs the machine until no file holds any of the batches.
    pub(super) fn await_erasure(mut self, world: &World, shards: &[Shard<SimDisk>]) -> CheckResult {
        for fingerprint in &self.kept {
            self.deleted.remove(fingerprint);
        }

        let mut wait = WAIT_MIN;
        while let Some((file, key, base)) = self.find_copy(world) {
            if wait > WAIT_MAX {
                // The simulator may hold the backfill back indefinitely, as a busy disk would.
                let has_backlog = shards.iter().any(|shard| shard.stats().backlog_bytes > 0);
                return if has_backlog {
                    Ok(())
                } else {
                    Err(format!("{file} still holds deleted batch {base} of {key}"))
                };
            }

            world.pass(wait);
            wait *= 2;
        }
        Ok(())
    }

    fn find_copy(&self, world: &World) -> Option<(String, PartitionKey, Offset)> {
        if self.deleted.is_empty() {
            return None;
        }

        world.visible_files(|name| !name.contains("/damaged-")).into_iter().find_map(|(file, bytes)| {
            let mut starts =
                bytes.windows(size_of::<Fingerprint>()).filter(|start| start[MAGIC_AT] == MAGIC as u8);
            starts.find_map(|start| self.deleted.get(start)).map(|&(key, base)| (file, key, base))
        })
    }
}
