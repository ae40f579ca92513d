//! Copies the blocks of a segment write to the record cache, whether they are written, deferred or part of an extent.

use base::io::{BLOCK, Disk, IO_BYTES_MAX};

use super::state::SegmentWriter;
use crate::log::names::SegmentFile;
use crate::partition::assignment::Role;
use crate::partition::hosted::Partition;
use crate::partition::next_write::GatheredWrite;
use crate::partition::segment_file::FileKey;
use crate::shard::cache::key::EntryKind;

/// Bytes copied between yields. Only a very large batch needs more than one step.
const STEP_BYTES: u64 = 8 * IO_BYTES_MAX as u64;

impl<D: Disk> SegmentWriter<D> {
    /// Replay would fill the cache with old records and delay the start. It also lacks the bytes of extents.
    fn caches_writes(&self) -> bool {
        !self.env.is_recovering() && !self.health.is_closing()
    }

    /// Caching records that no consumer reads would cost a copy, and evict the records of this shard's leaders.
    fn serves_consumers(&self, partition: &Partition<D>) -> bool {
        partition.role() != Role::Follower || self.env.settings().followers_serve_consumers
    }

    /// Caches the `bytes` that were written at position `at` of an offset index, or of a segment's last block.
    pub(super) fn cache_file_bytes(&self, file: FileKey, at: u64, bytes: &[u8]) {
        let kind = match file.kind {
            SegmentFile::Log => EntryKind::Records,
            SegmentFile::Index => EntryKind::OffsetIndex,
            _ => return,
        };
        // The partition may have been removed during the write.
        let is_cacheable = self.table.hosted(file.partition).is_ok_and(|partition| {
            self.serves_consumers(&partition)
                && (kind == EntryKind::OffsetIndex || at >= u64::from(partition.segment().loaded_bytes))
        });
        if self.caches_writes() && is_cacheable {
            self.cache.copy_in(
                at..at + bytes.len() as u64,
                |from, out| out.copy_from_slice(&bytes[(from - at) as usize..][..out.len()]),
                |position, chunk| {
                    self.cache.insert_written((file.partition, file.base, kind), position, chunk)
                },
            );
        }
    }

    /// Fills `gathered.cached` with the whole blocks that `gathered` adds to the segment from position `at` on.
    pub(super) async fn copy_to_cache(&self, slot: u32, at: u64, gathered: &mut GatheredWrite<D::Chunk>) {
        if !self.caches_writes() {
            return;
        }
        let end = at + ((gathered.open.len() + gathered.bytes) / BLOCK * BLOCK) as u64;
        for start in (at..end).step_by(STEP_BYTES as usize) {
            if start > at {
                self.env.disk.yield_to_writes().await;
            }
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot).filter(|p| self.serves_consumers(p)) else { return };
            let loaded_end = u64::from(partition.segment().loaded_bytes).next_multiple_of(BLOCK as u64);
            self.cache.copy_in(
                start.max(loaded_end)..end.min(start + STEP_BYTES),
                |position, out| partition.copy_unwritten((position - at) as usize, out),
                |position, chunk| gathered.cached.push((position, chunk)),
            );
        }
    }
}
