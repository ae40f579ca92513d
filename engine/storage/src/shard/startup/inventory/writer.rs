//! Keeps a shard's inventory file current.

use std::cell::{Cell, RefCell};

use base::io::{BLOCK, Disk, DiskResult, FileName, Open, rewrite_and_flush};
use base::{CoreId, Signal};

use super::format::{ShardInventory, inventory_dir, inventory_file};

/// A shard's inventory in memory, and the writes that make it durable.
pub(crate) struct InventoryWriter {
    name: FileName,
    /// The encoding buffer. It is reused, because the commit path saves the inventory and must not allocate.
    buffer: Cell<Vec<u8>>,
    /// The contents of the file, or nothing if they are unknown.
    saved: Cell<Vec<u8>>,
    inventory: RefCell<ShardInventory>,
    is_name_durable: Cell<bool>,
    is_writing: Cell<bool>,
    written: Signal,
}

impl InventoryWriter {
    pub(crate) fn new(core: CoreId) -> InventoryWriter {
        InventoryWriter {
            name: inventory_file(core),
            buffer: Cell::default(),
            saved: Cell::default(),
            inventory: RefCell::default(),
            is_name_durable: Cell::new(false),
            is_writing: Cell::new(false),
            written: Signal::new(),
        }
    }

    /// Changes the inventory in memory.
    pub(crate) fn update(&self, change: impl FnOnce(&mut ShardInventory)) {
        let mut inventory = self.inventory.borrow_mut();
        let generation = inventory.checkpoint.generation;
        change(&mut inventory);
        assert!(
            inventory.checkpoint.generation >= generation,
            "{} would name an older checkpoint",
            self.name
        );
        // Files are added at the end, so checking the last one is enough.
        if let Some((added, others)) = inventory.journals.split_last() {
            assert!(
                others.iter().all(|file| file.number != added.number),
                "{} lists a file twice",
                self.name
            );
        }
    }

    /// Writes the inventory file. Errors are not returned, because a failure only weakens the check for lost files at
    /// the next startup.
    pub(crate) async fn save<D: Disk>(&self, disk: &D) {
        while self.is_writing.replace(true) {
            self.written.wait().await;
        }
        if let Err(error) = self.write(disk).await {
            self.is_name_durable.set(false);
            tracing::warn!(%error, "failed to update the inventory; retrying after the next checkpoint");
        }
        self.is_writing.set(false);
        self.written.notify();
    }

    /// Overwrites the inventory file in place, which takes one flush and no free space. A list of up to 22 journal
    /// files fits in one sector. If the write of a longer list is torn, the inventory is treated as missing.
    ///
    /// A commit waits for this write at every change of journal file, and a large backlog makes the list long. New
    /// files are added at its end, so the blocks between the header and the first change are skipped.
    async fn write<D: Disk>(&self, disk: &D) -> DiskResult<()> {
        assert!(self.is_writing.get(), "{} is written without its lock", self.name);
        if !self.is_name_durable.get() {
            disk.make_dir(&inventory_dir()).await?;
        }
        let file = disk.open(&self.name, Open::OrCreate).await?;
        let bytes = self.inventory.borrow().encode(self.buffer.take());
        let saved = self.saved.take();
        let mut from = 0;
        // Check the length, because another process may have deleted or truncated the file.
        if saved.len() > 2 * BLOCK && disk.len(&file).await? >= saved.len() as u64 {
            let blocks = saved.chunks_exact(BLOCK).zip(bytes.chunks_exact(BLOCK)).skip(1);
            let unchanged = blocks.take_while(|(old, new)| old == new).count();
            if unchanged > 0 {
                let mut header = disk.take(BLOCK).unwrap_or_else(|| disk.take_outside_pool(BLOCK));
                header[..BLOCK].copy_from_slice(&bytes[..BLOCK]);
                disk.write(&file, 0, disk.seal(header, BLOCK)).await?;
                from = (1 + unchanged) * BLOCK;
            }
        }
        rewrite_and_flush(disk, &file, from as u64, &bytes[from..]).await?;
        self.saved.set(bytes);
        self.buffer.set(saved);
        if !self.is_name_durable.replace(true) {
            disk.sync_dir(&inventory_dir()).await?;
        }
        Ok(())
    }
}
