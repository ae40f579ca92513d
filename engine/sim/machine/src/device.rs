//! Device behavior: total failure, the caps and misdirected writes.

use base::io::{BLOCK, FileName};

use crate::bandwidth::Direction;
use crate::world::World;

/// The error rate of a failed disk, per million operations.
const ALWAYS_PPM: u32 = 1_000_000;

impl World {
    /// Makes every operation on this disk fail with EIO.
    pub fn fail_disk(&self) {
        self.faults(|faults| faults.eio_ppm = ALWAYS_PPM);
    }

    /// Stops injecting I/O errors on this disk. Its files are kept.
    pub fn repair_disk(&self) {
        self.faults(|faults| faults.eio_ppm = 0);
    }

    /// Whether every operation on the disk fails.
    pub fn has_disk_failed(&self) -> bool {
        self.volume.faults.borrow().eio_ppm == ALWAYS_PPM
    }

    /// Whether any of these blocks of a file is unreadable.
    pub(crate) fn is_unreadable(&self, name: &FileName, blocks: std::ops::Range<u64>) -> bool {
        self.volume.faults.borrow().breaks_read_of(name, blocks)
    }

    /// Waits until the caps let `ops` operations of `bytes` in total through.
    pub(crate) async fn throttle(&self, direction: Direction, ops: u64, bytes: u64) {
        let delay = {
            let (faults, storage) = (self.volume.faults.borrow(), &mut *self.volume.storage.borrow_mut());
            let (throttle, now) = (&mut storage.throttle, self.now().mono);
            let write_cap = faults.write_cap.filter(|_| direction == Direction::Write && bytes > 0);
            let for_write = write_cap.map(|cap| throttle.charge_write(cap, now, bytes));
            let for_io = faults.io_cap.map(|cap| throttle.charge(cap, direction, now, ops, bytes));
            let delay = for_write.max(for_io).unwrap_or_default();
            storage.counters.throttled += u64::from(!delay.is_zero());
            storage.counters.device_writes += if direction == Direction::Write { ops } else { 0 };
            delay
        };
        self.sleep(delay).await;
    }

    /// Accounts for a flush, and for the dirty pages that it writes from the page cache to the device.
    pub(crate) async fn write_back(&self, bytes: u64) {
        self.volume.storage.borrow_mut().counters.bytes_written_back += bytes;
        self.throttle(Direction::Write, 2, bytes).await;
    }

    /// Returns the file position at which a write to `at` actually lands: `at` itself, another position if the write
    /// is misdirected, or `None` if the write is lost.
    pub(crate) fn place_write(
        &self,
        name: &FileName,
        file_len: usize,
        at: usize,
        bytes: usize,
    ) -> Option<usize> {
        let (ppm, may_stray) = {
            let faults = self.volume.faults.borrow();
            (faults.stray_ppm, faults.may_stray(name))
        };
        if ppm == 0 || !may_stray || !self.random(|r| r.chance(ppm)) {
            return Some(at);
        }
        self.volume.storage.borrow_mut().counters.strays += 1;
        let positions = (file_len / BLOCK + 1).saturating_sub(bytes / BLOCK);
        let place = self.random(|r| (r.coin() && positions > 0).then(|| r.index(positions) * BLOCK));
        self.note(&[11, place.map_or(0, |p| p as u64 + 1)], || match place {
            Some(place) => format!("  disk: that write is misdirected to {place}"),
            None => "  disk: that write is lost".to_owned(),
        });
        place
    }
}
