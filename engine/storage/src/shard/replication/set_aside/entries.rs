//! Lists, counts and removes the entries in `set-aside/`. One shard per log directory does this.

use std::collections::BTreeMap;

use base::io::{BLOCK, Disk, DiskResult, FileName};

use super::state::SetAside;
use crate::log::names::SegmentFile;
use crate::log::set_aside::{MANIFEST_FILE, SET_ASIDE_DIR, SetAsideManifest};

impl<D: Disk> SetAside<D> {
    /// Scans `set-aside/`, updates its size metrics, and returns the entries that have a valid manifest.
    pub async fn scan(&self) -> DiskResult<Vec<(FileName, SetAsideManifest)>> {
        let disk = &self.env.disk;
        let entries = disk.list(&FileName::new(SET_ASIDE_DIR)).await?;
        let (mut previous, mut known) = (self.known.take(), BTreeMap::new());
        let mut bytes_total: u64 = entries.iter().map(|entry| entry.len).sum();
        self.env.stats().set_aside_entries = entries.len() as u64;
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            let (manifest, bytes) = match previous.remove(&entry.name) {
                Some((manifest, bytes)) => (Some(manifest), bytes),
                None => (
                    self.read_manifest(&entry.name).await,
                    disk.list(&entry.name).await?.iter().map(|file| file.len).sum(),
                ),
            };
            bytes_total += bytes;
            known.extend(manifest.map(|manifest| (entry.name, (manifest, bytes))));
        }
        self.env.stats().set_aside_bytes = bytes_total;
        let complete = known.iter().map(|(name, (manifest, _))| (name.clone(), manifest.clone())).collect();
        self.known.replace(known);
        Ok(complete)
    }

    /// Reads an entry's manifest. Returns `None` if it is unreadable or corrupt, which includes a mismatch with the
    /// fields in the directory name.
    async fn read_manifest(&self, entry: &FileName) -> Option<SetAsideManifest> {
        let bytes = self.env.disk.read_small(&entry.join(MANIFEST_FILE), BLOCK).await.ok()??;
        let name = entry.as_str().split('.').next()?;
        SetAsideManifest::decode(&bytes).filter(|manifest| manifest.directory().as_str() == name)
    }

    /// Returns whether an entry is complete.
    pub(super) async fn has_manifest(&self, entry: &FileName) -> DiskResult<bool> {
        Ok(self.env.disk.list(entry).await?.iter().any(|file| file.name.base() == MANIFEST_FILE))
    }

    /// Returns whether an entry has a segment. An interrupted deletion can leave it without one.
    pub async fn has_segments(&self, entry: &FileName) -> DiskResult<bool> {
        let files = self.env.disk.list(entry).await?;
        Ok(files
            .iter()
            .any(|file| matches!(SegmentFile::parse(file.name.base()), Some((_, SegmentFile::Log)))))
    }

    /// Deletes an entry.
    pub async fn remove(&self, entry: &FileName) -> DiskResult<()> {
        let bytes = self.known.borrow().get(entry).map_or(0, |(_, bytes)| *bytes);
        self.recycler.remover.delete_dir(entry, bytes).await?;

        // Make the removal durable. If the entry reappeared after a crash, the broker might no longer be able to
        // confirm that its topic was deleted, and would keep it.
        self.env.disk.sync_dir(&FileName::core_dir(self.env.core)).await?;
        self.env.disk.sync_dir(&FileName::new(SET_ASIDE_DIR)).await
    }
}
