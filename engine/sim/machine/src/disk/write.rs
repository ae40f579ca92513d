//! Writes and flushes of a simulated disk.

use std::ops::Range;

use base::io::{DiskFault, DiskOp, DiskResult};

use super::{Chunk, DEADLINE, EIO, File, SimDisk, blocks};
use crate::bandwidth::Direction;
use crate::faults::IoOutcome;
use crate::in_flight::InFlightGuard;
use crate::inode::{Write, WriteMode};
use crate::memory::check_transfer;

impl SimDisk {
    pub(super) async fn write_as(
        &self,
        mode: WriteMode,
        file: &File,
        at: u64,
        chunk: Chunk,
    ) -> DiskResult<()> {
        check_transfer(at, chunk.len());
        let first_mode = file.inode.borrow_mut().begin_write(mode, blocks(at, chunk.len()));
        assert_eq!(mode, first_mode, "direct and buffered writes share {}", file.name);
        self.storage(|s| {
            s.counters.writes += 1;
            s.counters.bytes_written += chunk.len() as u64;
        });
        let step = self.persist(DiskOp::Write, &file.name, at, chunk.len()).await;
        let blocks = blocks(at, chunk.len());
        let at = at as usize;
        let mut fate = self.begin(DiskOp::Write);
        if self.world().volume.faults.borrow().stalls_write_of(&file.name) {
            self.storage(|s| s.counters.faults += 1);
            fate = IoOutcome::Stalls;
        }
        if self.world().volume.faults.borrow().breaks_write_of(&file.name) {
            self.storage(|s| s.counters.faults += 1);
            fate = IoOutcome::Eio;
        }
        let allocated = file.inode.borrow().allocated_bytes(at..at + chunk.len());
        self.grows(DiskOp::Write, &file.name, allocated, chunk.len())?;
        let number = self.storage(|s| s.counters.ops);
        let bytes = chunk.memory();
        let place = self.world().place_write(&file.name, file.inode.borrow().len(), at, bytes.len());
        if place != Some(at) {
            file.inode.borrow_mut().lose_write(at, bytes.len());
        }
        if let Some(place) = place {
            let write = Write { at: place, bytes, astray: place != at };
            self.world().volume.in_flight.borrow_mut().insert(number, (file.inode.clone(), write));
        }
        if fate == IoOutcome::Stalls {
            // The write never completes, so its buffer is never released.
            std::mem::forget(chunk);
            self.world().sleep(DEADLINE).await;
            return Err(SimDisk::error(DiskOp::Write, &file.name, DiskFault::Timeout, 0));
        }
        let under_way = InFlightGuard { world: self.world(), number };
        if mode == WriteMode::Direct {
            self.world().throttle(Direction::Write, 1, chunk.len() as u64).await;
        }
        self.pass(DiskOp::Write).await;
        if fate == IoOutcome::Eio {
            if self.world().random(|r| r.coin()) {
                self.world().volume.in_flight.borrow_mut().remove(&number);
            }
            if self.world().volume.faults.borrow().hides_write_error(&file.name) {
                return Ok(());
            }
            return Err(SimDisk::error(DiskOp::Write, &file.name, DiskFault::Io, EIO));
        }
        drop(under_way);
        self.world().volume.faults.borrow_mut().heal(&file.name, blocks);
        self.persisted(step).await;
        Ok(())
    }

    /// Flushes `files`. The flush covers the writes that completed before it began, and makes them durable only when
    /// it ends.
    pub(super) async fn flush_these(&self, files: &[File], alone: bool) -> DiskResult<()> {
        self.flush_pages(files, alone, None).await
    }

    /// Like [`Self::flush_these`], but covers only the writes to `pages`, if that is given.
    pub(super) async fn flush_pages(
        &self,
        files: &[File],
        alone: bool,
        pages: Option<Range<usize>>,
    ) -> DiskResult<()> {
        let marks: Vec<u64> = files.iter().map(|f| f.inode.borrow().mark()).collect();
        self.storage(|s| {
            s.counters.flushes += files.len() as u64;
            s.counters.syncs += 1;
        });
        let name = files[0].name.clone();
        let step = self.persist(DiskOp::Flush, &name, 0, 0).await;
        let is_free = self.world().volume.faults.borrow().is_write_through
            && files.iter().all(|f| f.inode.borrow().has_only_overwrites());
        let mut result = if is_free {
            let late = self.world().volume.faults.borrow().flushes_late;
            self.operate_with(DiskOp::Flush, &name, self.world().sleep(late)).await
        } else {
            self.world()
                .write_back(files.iter().map(|f| f.inode.borrow_mut().take_dirty_bytes()).sum())
                .await;
            self.operate(DiskOp::Flush, &name).await
        };
        if files.len() > 1 && self.world().volume.faults.borrow().eio_flush_of_many {
            self.storage(|s| s.counters.faults += 1);
            result = Err(SimDisk::error(DiskOp::Flush, &name, DiskFault::Io, EIO));
        }
        for (file, mark) in files.iter().zip(marks) {
            match &result {
                Ok(()) if self.world().volume.faults.borrow().skips_flush(&file.name, alone) => {}
                Ok(()) => match &pages {
                    Some(pages) => file.inode.borrow_mut().flushed_pages(mark, pages),
                    None => file.inode.borrow_mut().flushed(mark),
                },
                Err(_) if self.world().volume.faults.borrow().drops_cache => {
                    file.inode.borrow_mut().dropped(mark);
                }
                Err(_) => self.world().random(|r| file.inode.borrow_mut().flush_failed(mark, r)),
            }
        }
        self.persisted(step).await;
        result
    }
}
