//! Changes to a simulated disk that bypass the broker: backups, rollbacks and file corruption.

use std::ops::Range;
use std::rc::Rc;

use base::io::{BLOCK, FileName};

use crate::file_system::Storage;
use crate::random::Random;
use crate::world::World;

/// All files of a disk at one instant, including writes that were not flushed yet.
#[derive(Debug)]
pub struct DiskSnapshot(Storage);

impl DiskSnapshot {
    /// The paths of all files, in order.
    pub fn file_names(&self) -> impl Iterator<Item = &str> {
        self.0.seen_files().map(|(name, _)| name)
    }

    /// The contents of a file, or `None` if there is no such file.
    #[must_use]
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        self.0.content(name)
    }
}

/// A way to corrupt a file. The simulation's seed chooses the position among the file's non-zero bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Corruption {
    /// One bit is inverted.
    FlipBit,
    /// One block is overwritten with zeros.
    ZeroBlock,
    /// The file is truncated.
    Truncate,
    /// The file is deleted.
    Remove,
}

impl Corruption {
    /// Every kind of corruption.
    pub const ALL: [Corruption; 4] =
        [Corruption::FlipBit, Corruption::ZeroBlock, Corruption::Truncate, Corruption::Remove];
}

impl World {
    /// Takes an atomic snapshot of the disk. The broker may be running.
    #[must_use]
    pub fn snapshot_disk(&self) -> DiskSnapshot {
        DiskSnapshot(self.volume.storage.borrow().flushed_copy())
    }

    /// Ends every task and rolls the disk back to a snapshot.
    pub fn restore_disk(&self, snapshot: &DiskSnapshot) {
        self.kill();
        let mut restored = snapshot.0.flushed_copy();
        restored.counters = self.counters();
        self.volume.storage.replace(restored);
    }

    /// Replaces one file or directory with its version in a snapshot, or removes it if the snapshot lacks it.
    ///
    /// # Panics
    /// If a file has taken the place of a parent directory.
    pub fn restore_path(&self, snapshot: &DiskSnapshot, path: &str) {
        self.remove_file(path);
        let (mut storage, below) = (self.volume.storage.borrow_mut(), format!("{path}/"));
        for (name, inode) in
            snapshot.0.seen_files().filter(|(name, _)| *name == path || name.starts_with(&below))
        {
            let name = FileName::new(name.to_owned());
            if let Some(parent) = name.parent() {
                storage.make_dir(&parent).expect("the parent is a directory");
            }
            storage.put(&name, Rc::new(inode.borrow().flushed_copy().into())).expect("the parent exists");
        }
        let changes = storage.all_names();
        storage.synced(&changes);
    }

    /// The paths of the files that `pick` accepts, in order.
    #[must_use]
    pub fn file_names(&self, pick: impl Fn(&str) -> bool) -> Vec<String> {
        let storage = self.volume.storage.borrow();
        storage.seen_files().map(|(name, _)| name).filter(|name| pick(name)).map(str::to_owned).collect()
    }

    /// Returns the names and contents of the files that `pick` accepts, as a running process would read them. Unlike
    /// [`World::files`], this includes the directory changes that are not durable.
    #[must_use]
    pub fn visible_files(&self, pick: impl Fn(&str) -> bool) -> Vec<(String, Vec<u8>)> {
        let storage = self.volume.storage.borrow();
        let picked = storage.seen_files().filter(|(name, _)| pick(name));
        picked.map(|(name, inode)| (name.to_owned(), inode.borrow().as_seen())).collect()
    }

    /// Edits a file in place and durably. A running broker sees the change through its open handles.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn edit_file(&self, name: &str, edit: impl FnOnce(&mut Vec<u8>)) {
        let file = self.volume.storage.borrow().file(&FileName::new(name.to_owned()));
        let file = file.ok().flatten().expect("the file to edit exists");
        let mut bytes = file.borrow().as_seen();
        edit(&mut bytes);
        file.borrow_mut().overwrite(bytes);
    }

    /// Records pages of a file as corrupt without changing them. This is for segment pages whose data exists only in
    /// a journal page that was corrupted.
    pub fn mark_corrupt(&self, name: &FileName, pages: Range<usize>) {
        if let Ok(Some(file)) = self.volume.storage.borrow().file(name) {
            file.borrow_mut().missed(pages.start * BLOCK, pages.len() * BLOCK);
        }
    }

    /// Durably removes a file, or a directory with its contents.
    pub fn remove_file(&self, name: &str) {
        let mut storage = self.volume.storage.borrow_mut();
        storage.remove(&FileName::new(name.to_owned()));
        let changes = storage.all_names();
        storage.synced(&changes);
    }

    /// Corrupts a file and returns the chosen position. Returns `None`, without a change, if the file is missing or
    /// contains only zeros.
    pub fn corrupt_file(&self, name: &str, corruption: Corruption) -> Option<usize> {
        let mut random = self.random(Random::split);
        let position = non_zero_position(&self.volume.storage.borrow().content(name)?, &mut random)?;
        match corruption {
            Corruption::FlipBit => self.edit_file(name, |bytes| bytes[position] ^= 1 << random.index(8)),
            Corruption::ZeroBlock => self.edit_file(name, |bytes| {
                let start = position / BLOCK * BLOCK;
                let end = bytes.len().min(start + BLOCK);
                bytes[start..end].fill(0);
            }),
            Corruption::Truncate => self.edit_file(name, |bytes| bytes.truncate(position)),
            Corruption::Remove => self.remove_file(name),
        }
        Some(position)
    }
}

/// Picks the position of a random non-zero byte. Journals and active segments are mostly preallocated zeros, where
/// corruption would have no effect.
fn non_zero_position(bytes: &[u8], random: &mut Random) -> Option<usize> {
    const ZEROS: [u8; BLOCK] = [0; BLOCK];
    let blocks: Vec<(usize, &[u8])> =
        bytes.chunks(BLOCK).enumerate().filter(|(_, block)| **block != ZEROS[..block.len()]).collect();
    let (number, block) = blocks.get(random.index(blocks.len().max(1)))?;
    let positions: Vec<usize> = (0..block.len()).filter(|position| block[*position] != 0).collect();
    Some(number * BLOCK + positions[random.index(positions.len())])
}
