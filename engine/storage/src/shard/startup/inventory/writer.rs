//! Keeps a shard's inventory file current.

use std::cell::{Cell, RefCell};

use base::io::{Disk, DiskResult, FileName, Open, rewrite_and_flush};
use base::{CoreId, Signal};

use super::format::{ShardInventory, inventory_dir, inventory_file};

/// A shard's inventory in memory, and the writes that make it durable.
pub(crate) struct InventoryWriter {
    name: FileName,
    /// The encoding buffer. It is reused, because the commit path saves the inventory and must not allocate.
    buffer: Cell<Vec<u8>>,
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
            inventory: RefCell::default(),
            is_name_durable: Cell::new(false),
            is_writing: Cell::new(false),
            written: Signal::new(),
        }
    }

    /// Changes the inventory in memory.
    pub(crate) fn update(&self, change: impl FnOnce(&mut ShardInventory)) {
        change(&mut self.inventory.borrow_mut());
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
    async fn write<D: Disk>(&self, disk: &D) -> DiskResult<()> {
        if !self.is_name_durable.get() {
            disk.make_dir(&inventory_dir()).await?;
        }
        let file = disk.open(&self.name, Open::OrCreate).await?;
        let bytes = self.inventory.borrow().encode(self.buffer.take());
        rewrite_and_flush(disk, &file, 0, &bytes).await?;
        self.buffer.set(bytes);
        if !self.is_name_durable.replace(true) {
            disk.sync_dir(&inventory_dir()).await?;
        }
        Ok(())
    }
}
