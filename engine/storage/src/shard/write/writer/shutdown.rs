//! Seals the active segments and writes the partition metadata files at a clean shutdown.

use base::io::{Disk, DiskError, DiskOp, DiskResult, FileName, join_bounded};
use futures_util::FutureExt;

use super::seal::WriteMethod;
use super::state::SegmentWriter;
use crate::log::names;
use crate::shard::write::buffer::write_guard::WriteGuard;

/// The number of partitions finalized concurrently.
const CONCURRENCY: usize = 8;

/// A metadata file's temporary and final names.
type PendingRename = (FileName, FileName);

impl<D: Disk> SegmentWriter<D> {
    /// Seals these partitions' active segments and replaces their changed metadata files, with one flush for all. The
    /// next flush makes the new names durable.
    pub(in crate::shard) async fn finish_partitions(&self, slots: &[u32]) -> DiskResult<()> {
        let mut guards = Vec::with_capacity(slots.len());
        for &slot in slots {
            guards.extend(self.buffer.lock_partition_writes(slot).await);
        }

        let finished = self.finish_locked(&guards).await;
        guards.into_iter().for_each(WriteGuard::unlock);
        finished
    }

    async fn finish_locked(&self, guards: &[WriteGuard<'_, D>]) -> DiskResult<()> {
        let failed_flushes = self.files.failed_flushes();
        let write_files = async |slot: u32| {
            self.seal_with(slot, WriteMethod::Small).await?;
            self.write_temporary_metadata_files(slot).await
        };
        let written = join_bounded(CONCURRENCY, guards.iter().map(|guard| write_files(guard.slot()))).await;
        let renames = written.into_iter().collect::<DiskResult<Vec<_>>>()?;

        self.files.flush_written().boxed_local().await?;
        if self.files.failed_flushes() != failed_flushes {
            return Err(DiskError::found(DiskOp::Flush, FileName::new("topics")));
        }

        let renames = renames.iter().flatten().map(|(from, to)| self.env.disk.rename(from, to));
        let renamed = join_bounded(CONCURRENCY, renames).await;
        self.files.require_full_sync();
        renamed.into_iter().collect()
    }

    /// Writes each of a partition's metadata files under a temporary name, unless it is unchanged.
    async fn write_temporary_metadata_files(&self, slot: u32) -> DiskResult<Vec<PendingRename>> {
        let mut renames = Vec::new();
        for (name, temporary, bytes) in self.metadata_files(slot) {
            // A file that cannot be read is replaced too.
            if self
                .env
                .disk
                .read_small(&name, bytes.len())
                .await
                .is_ok_and(|old| old.as_ref() == Some(&bytes))
            {
                continue;
            }

            let dir = name.parent().expect("the file is in a partition's directory");
            if self
                .table
                .borrow_mut()
                .partition(slot)
                .is_some_and(|partition| partition.segment().size() == 0)
            {
                // A replica gets its directory only with its first batch.
                self.env.disk.add_dir(&dir).await?;
            }

            let temporary = dir.join(temporary);
            self.files.write_small(&temporary, &bytes).await?;
            renames.push((temporary, name));
        }
        Ok(renames)
    }

    /// Returns the path, the temporary name and the contents of each of a partition's metadata files.
    fn metadata_files(&self, slot: u32) -> Vec<(FileName, &'static str, Vec<u8>)> {
        let (key, end, epochs) = match self.table.borrow_mut().partition(slot) {
            Some(partition) => (partition.key(), partition.written().end(), partition.epochs().encode()),
            None => return Vec::new(),
        };
        let (dir, topic) = (FileName::partition_dir(key), names::encode_partition_metadata(key.topic));

        let mut files = vec![
            (dir.join(names::LEADER_EPOCH_CHECKPOINT), "tmp-leader-epoch-checkpoint", epochs.into_bytes()),
            (dir.join(names::PARTITION_METADATA), "tmp-partition.metadata", topic.into_bytes()),
        ];
        files.extend(self.encode_snapshot(slot, end).map(|(name, bytes)| (name, "tmp-snapshot", bytes)));
        files
    }
}
