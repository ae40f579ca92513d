//! Sets aside a whole replica by renaming its directory into `set-aside/`, which needs no free space.
//!
//! The rename is durable before any checkpoint omits the replica. After a crash, recovery therefore either finds the
//! replica again or finds its directory gone.

use base::PartitionKey;
use base::io::{Disk, DiskResult, FileName};
use futures_util::FutureExt;

use super::state::{SetAside, log_entry};
use crate::log::set_aside::{MANIFEST_FILE, SET_ASIDE_DIR, SetAsideManifest, SetAsideReason};

/// The name of the file that holds the partial last block of a quarantined log that was set aside.
pub(super) const OPEN_BLOCK_FILE: &str = "open-block";

impl<D: Disk> SetAside<D> {
    /// Finishes writing a replica's files and moves them to `set-aside/`, unless the log is empty. The replica must
    /// be quiesced or still in recovery, and have no deferred ranges. The caller then removes the replica from the
    /// shard.
    pub async fn move_replica(&self, key: PartitionKey, reason: SetAsideReason) -> DiskResult<()> {
        let Some(mut manifest) = self.describe(key, reason) else { return Ok(()) };
        let (slot, is_quarantined, is_sealed, open_block) = {
            let table = self.table.borrow();
            let Some((slot, partition)) = table.slot(key).zip(table.by_key(key)) else { return Ok(()) };
            (
                slot,
                partition.health().is_quarantined(),
                partition.segment().sealed,
                partition.segment().open.clone(),
            )
        };
        if is_quarantined {
            // Save the partial last block in a separate file. Finalizing the segment would overwrite and truncate the
            // records beyond the recovered log end.
            manifest.reason = SetAsideReason::Unrecovered;
            let dir = FileName::partition_dir(key);
            self.env.disk.make_dir(&dir).await?;
            self.env.disk.replace(&dir.join(OPEN_BLOCK_FILE), open_block).await?;
        } else if manifest.first == manifest.end {
            return Ok(());
        } else if !is_sealed {
            self.writer.seal_active_files(slot).await?;
        }
        self.files.flush_partition(key).boxed_local().await?;
        self.move_files(&manifest).await
    }

    /// Moves a partition's directory to `set-aside/` unchanged, if it has any files.
    pub async fn move_files(&self, manifest: &SetAsideManifest) -> DiskResult<()> {
        self.move_directory(&FileName::partition_dir(manifest.key), manifest).await
    }

    /// Changes the reason of an entry to [`SetAsideReason::Orphaned`]. If that is interrupted, the manifest may
    /// contradict the directory name, which also keeps the entry from expiring.
    pub async fn mark_orphaned(&self, entry: &FileName, manifest: SetAsideManifest) -> DiskResult<()> {
        self.known.borrow_mut().remove(entry);
        self.move_directory(entry, &SetAsideManifest { reason: SetAsideReason::Orphaned, ..manifest }).await
    }

    pub(super) async fn move_directory(
        &self,
        source: &FileName,
        manifest: &SetAsideManifest,
    ) -> DiskResult<()> {
        let (disk, root) = (&self.env.disk, FileName::new(SET_ASIDE_DIR));
        disk.make_dir(&root).await?;
        if !disk.list(source).await?.is_empty() {
            disk.replace(&source.join(MANIFEST_FILE), manifest.encode()).await?;
            let (mut target, mut copies) = (manifest.directory(), 0);
            while !disk.list(&target).await?.is_empty() {
                copies += 1;
                target = FileName::new(format!("{}.{copies}", manifest.directory()));
            }
            disk.rename(source, &target).await?;
            log_entry(manifest, &target);
        }
        // Sync even if nothing was renamed, because an earlier attempt may have failed between its rename and this
        // sync.
        disk.sync_dir(&root).await
    }
}
