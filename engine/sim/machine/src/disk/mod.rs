//! [`SimDisk`] implements the engine's `Disk` trait on the storage of a simulated machine (a *world*).
//!
//! Each operation has a latency chosen by the seed, takes effect when it completes, and may fail or hang according to
//! the machine's injected faults. New buffers are filled with noise, like recycled memory. The machine may crash
//! before and after each operation that modifies the disk.
//!
//! | File | Purpose |
//! |---|---|
//! | `operation` | The latency, faults and crash points that all operations share |
//! | `write` | Writes and flushes |

mod operation;
mod write;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use base::io::{
    BLOCK, CacheUse, Credits, DirEntry, Disk, DiskError, DiskFault, DiskOp, DiskResult, DiskSpace, FileName,
    Open,
};

use crate::bandwidth::Direction;
use crate::descriptor::Descriptor;
use crate::faults::{IoOutcome, SilentFault};
pub use crate::file::File;
use crate::file_system::NameError;
use crate::inode::{Inode, WriteMode};
pub use crate::memory::{Buf, Chunk};
use crate::memory::{CacheMemory, Charge, check_transfer};
use crate::world::World;

/// The time after which a stalled operation returns a timeout error, as in `runtime`.
const DEADLINE: Duration = Duration::from_secs(30);

/// The probability of a spurious allocation failure with `refuse_memory`, in parts per million. A higher rate would
/// only leave the machine idle.
const REFUSED_PPM: u32 = 20_000;

const EIO: i32 = 5;
const ENOSPC: i32 = 28;
const EMFILE: i32 = 24;

/// One core's handle to a simulated machine's disk. Clones share the same disk.
#[derive(Clone)]
pub struct SimDisk {
    inner: Rc<Inner>,
}

struct Inner {
    world: World,
    life: u64,
    pool: Rc<Credits>,
    cache: CacheMemory,
}

/// The probability that the cache limit changes on a tick, in parts per million.
const CACHE_RESIZE_PPM: u32 = 10_000;

/// The default limit on open segment files per shard.
const FILES_MAX: usize = 512;

impl SimDisk {
    pub(crate) fn new(world: World, pool_bytes: usize) -> SimDisk {
        let life = world.inner.life.get();
        let (pool, cache) = (Credits::new(pool_bytes), CacheMemory::default());
        SimDisk { inner: Rc::new(Inner { world, life, pool, cache }) }
    }

    async fn read_blocks(&self, charge: Charge, file: &File, at: u64, len: usize) -> DiskResult<Chunk> {
        let fate = self.begin_read(file, blocks(at, len));
        let stalled_suffix = self.world().volume.faults.borrow().stall_reads_of;
        if fate == IoOutcome::Stalls || stalled_suffix.is_some_and(|end| file.name.as_str().ends_with(end)) {
            std::mem::forget(charge);
            self.world().sleep(DEADLINE).await;
            return Err(SimDisk::error(DiskOp::Read, &file.name, DiskFault::Timeout, 0));
        }
        self.world().throttle(Direction::Read, 1, len as u64).await;
        self.pass(DiskOp::Read).await;
        let range = at as usize..at as usize + len;
        if fate == IoOutcome::Eio || !file.inode.borrow().is_readable(range.clone()) {
            return Err(SimDisk::error(DiskOp::Read, &file.name, DiskFault::Io, EIO));
        }
        let chunk = Chunk::read(charge, file.inode.borrow().read(range));
        let of_segment = if file.name.as_str().ends_with(".log") { chunk.len() as u64 } else { 0 };
        self.storage(|s| {
            s.counters.bytes_read += chunk.len() as u64;
            s.counters.segment_bytes_read += of_segment;
        });
        Ok(chunk)
    }

    fn world(&self) -> &World {
        &self.inner.world
    }

    fn storage<T>(&self, f: impl FnOnce(&mut crate::file_system::Storage) -> T) -> T {
        f(&mut self.world().volume.storage.borrow_mut())
    }

    fn error(op: DiskOp, file: &FileName, fault: DiskFault, errno: i32) -> DiskError {
        DiskError { op, file: file.clone(), fault, errno }
    }

    fn name_error(op: DiskOp, file: &FileName, error: NameError) -> DiskError {
        match error {
            NameError::NotFound => SimDisk::error(op, file, DiskFault::NotFound, 2),
            NameError::IsDir => SimDisk::error(op, file, DiskFault::Io, 21),
        }
    }

    /// Makes these directory changes durable.
    fn name(&self, changes: &[u64]) {
        if self.world().volume.faults.borrow().lie != Some(SilentFault::Names) {
            self.storage(|s| s.synced(changes));
        }
    }
}

/// Returns the range of blocks that a transfer covers.
fn blocks(at: u64, len: usize) -> std::ops::Range<u64> {
    at / BLOCK as u64..(at + len as u64) / BLOCK as u64
}

impl Disk for SimDisk {
    type Buf = Buf;
    type Chunk = Chunk;
    type File = File;

    fn take(&self, len: usize) -> Option<Buf> {
        let refuses = self.world().volume.faults.borrow().buggify.refuse_memory
            && self.world().random(|r| r.chance(REFUSED_PPM));
        let noise = self.world().random(|r| r.bits() as u8);
        let credit = if refuses { None } else { self.inner.pool.try_take(Credits::cost(len)) };
        credit.map(|credit| Buf::new(credit, noise))
    }

    fn take_outside_pool(&self, len: usize) -> Buf {
        let noise = self.world().random(|r| r.bits() as u8);
        Buf::new(self.inner.pool.take_outside_pool(Credits::cost(len)), noise)
    }

    async fn lease(&self, len: usize) -> Buf {
        Buf::new(self.inner.pool.lease(Credits::cost(len)).await, 0xA5)
    }

    fn seal(&self, buf: Buf, len: usize) -> Chunk {
        Chunk::seal(buf, len)
    }

    fn pool_free(&self) -> usize {
        self.inner.pool.free()
    }

    fn now(&self) -> Instant {
        self.world().now().mono
    }

    fn pool_size(&self) -> usize {
        self.inner.pool.size()
    }

    fn cache_limit(&self) -> usize {
        self.world().volume.faults.borrow().cache_bytes
    }

    fn cache_slab_bytes(&self) -> usize {
        self.world().volume.faults.borrow().slab_bytes()
    }

    fn cache_used_for(&self, purpose: CacheUse) -> usize {
        self.inner.cache.packer(purpose).slabs() * self.cache_slab_bytes()
    }

    fn cache_resident(&self) -> usize {
        self.world().volume.faults.borrow().cache_resident()
    }

    fn needs_cache_slab(&self, purpose: CacheUse) -> bool {
        self.inner.cache.packer(purpose).needs_slab()
    }

    fn take_cache_buffer(&self, purpose: CacheUse, len: usize) -> Option<Buf> {
        self.inner.cache.take(purpose, len, &self.world().volume.faults.borrow(), &self.inner.pool)
    }

    fn resize_cache(&self, _expected: usize) {
        self.inner.cache.renew();

        let limits = self.world().volume.faults.borrow().cache_limits;
        if !limits.is_empty() && self.world().random(|r| r.chance(CACHE_RESIZE_PPM)) {
            let limit = limits[self.world().random(|r| r.index(limits.len()))];
            let ready = limits[self.world().random(|r| r.index(limits.len()))];
            let mut faults = self.world().volume.faults.borrow_mut();
            (faults.cache_bytes, faults.cache_bytes_unready) = (limit, limit.saturating_sub(ready));
        }
    }

    fn files_max(&self) -> usize {
        self.world().volume.faults.borrow().files_max.unwrap_or(FILES_MAX)
    }

    async fn open(&self, name: &FileName, how: Open) -> DiskResult<File> {
        self.operate(DiskOp::Open, name).await?;
        let refused = || SimDisk::error(DiskOp::Open, name, DiskFault::NoDescriptor, EMFILE);
        let descriptor = match name.as_str().starts_with("topics/") {
            true => Some(Rc::new(Descriptor::take(self.world()).ok_or_else(refused)?)),
            false => None,
        };
        let is_there = self.storage(|s| matches!(s.file(name), Ok(Some(_))));
        let step = match how {
            Open::OrCreate if !is_there => Some(self.persist(DiskOp::Open, name, 0, 0).await),
            _ => None,
        };
        let inode =
            self.storage(|s| s.open(name, how)).map_err(|e| SimDisk::name_error(DiskOp::Open, name, e))?;
        if let Some(step) = step {
            self.persisted(step).await;
        }
        Ok(File { name: Rc::new(name.clone()), inode, _descriptor: descriptor })
    }

    async fn len(&self, file: &File) -> DiskResult<u64> {
        Ok(file.inode.borrow().len() as u64)
    }

    async fn is_lost(&self, name: &FileName, open: Option<&File>, len: u64) -> bool {
        let Ok(Some(found)) = self.storage(|s| s.file(name)) else { return true };
        open.is_some_and(|open| !Rc::ptr_eq(&open.inode, &found)) || len > found.borrow().len() as u64
    }

    async fn allocate(&self, file: &File, len: u64) -> DiskResult<()> {
        self.allocate_from(file, 0, len).await
    }

    async fn allocate_from(&self, file: &File, from: u64, len: u64) -> DiskResult<()> {
        let step = self.persist(DiskOp::Allocate, &file.name, 0, len as usize).await;
        self.operate(DiskOp::Allocate, &file.name).await?;
        let (from, len) = (from as usize, len as usize);
        self.grows(DiskOp::Allocate, &file.name, file.inode.borrow().allocated_bytes(from..len), len - from)?;
        file.inode.borrow_mut().allocate(from, len);
        self.persisted(step).await;
        Ok(())
    }

    async fn write(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        self.write_as(WriteMode::Direct, file, at, chunk).await
    }

    async fn write_synced(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        let pages = at as usize / BLOCK..(at as usize + chunk.len()) / BLOCK;
        self.storage(|s| s.counters.synced_writes += 1);
        self.write(file, at, chunk).await?;
        self.flush_pages(std::slice::from_ref(file), true, Some(pages)).await
    }

    async fn write_cached(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        self.storage(|s| s.counters.bytes_written_cached += chunk.len() as u64);
        self.write_as(WriteMode::Buffered, file, at, chunk).await
    }

    async fn read(&self, file: &File, at: u64, len: usize) -> DiskResult<Chunk> {
        check_transfer(at, len);
        let credit = self.inner.pool.lease(Credits::cost(len)).await;
        self.read_blocks(credit.into(), file, at, len).await
    }

    async fn read_into(&self, file: &File, at: u64, len: usize, buf: Buf) -> DiskResult<Chunk> {
        let chunk = self.read_blocks(buf.charge, file, at, len).await?;
        if !Self::is_cache_memory(&chunk) {
            return Ok(chunk);
        }
        Ok(if self.world().volume.faults.borrow().cache_rots { chunk.rotten() } else { chunk })
    }

    async fn read_large(&self, file: &File, at: u64, len: usize) -> DiskResult<Chunk> {
        self.read_blocks(self.inner.pool.take_for_large_read(at, len).into(), file, at, len).await
    }

    async fn read_outside_pool(&self, file: &File, parts: &[(u64, usize)]) -> Vec<DiskResult<Chunk>> {
        let (costs, pool) = (parts.iter().map(|(_, len)| Credits::cost(*len)).collect(), &self.inner.pool);
        let mut chunks = Vec::new();
        for (credit, &(at, len)) in pool.lease_outside_pool(costs, pool.size()).await.into_iter().zip(parts) {
            chunks.push(self.read_blocks(credit.into(), file, at, len).await);
        }
        chunks
    }

    async fn flush(&self, file: &File) -> DiskResult<()> {
        self.flush_these(std::slice::from_ref(file), true).await
    }

    async fn bytes_in_place(&self, file: &File) -> DiskResult<u64> {
        self.flush(file).await?;
        Ok(file.inode.borrow().bytes_written())
    }

    async fn flush_with(&self, file: &File, others: &[File]) -> DiskResult<()> {
        let marks: Vec<u64> = others.iter().map(|f| f.inode.borrow().mark()).collect();
        let flushed = self.flush(file).await;
        for (other, mark) in others.iter().zip(marks) {
            if flushed.is_ok() && !self.world().volume.faults.borrow().skips_flush(&file.name, true) {
                other.inode.borrow_mut().flushed_in_place(mark);
            }
        }
        flushed
    }

    async fn flush_all(&self, files: &[File]) -> DiskResult<()> {
        if files.is_empty() { Ok(()) } else { self.flush_these(files, false).await }
    }

    async fn truncate(&self, file: &File, len: u64) -> DiskResult<()> {
        let step = self.persist(DiskOp::Truncate, &file.name, len, 0).await;
        self.operate(DiskOp::Truncate, &file.name).await?;
        file.inode.borrow_mut().set_len(len as usize);
        self.persisted(step).await;
        Ok(())
    }

    async fn rename(&self, from: &FileName, to: &FileName) -> DiskResult<()> {
        let step = self.persist(DiskOp::Rename, from, 0, 0).await;
        self.operate(DiskOp::Rename, from).await?;
        self.storage(|s| s.rename(from, to)).map_err(|e| SimDisk::name_error(DiskOp::Rename, from, e))?;
        self.persisted(step).await;
        Ok(())
    }

    async fn remove(&self, name: &FileName) -> DiskResult<()> {
        let step = self.persist(DiskOp::Remove, name, 0, 0).await;
        self.operate(DiskOp::Remove, name).await?;
        self.storage(|s| s.remove(name));
        self.persisted(step).await;
        Ok(())
    }

    async fn remove_if_empty(&self, dir: &FileName) -> DiskResult<()> {
        let step = self.persist(DiskOp::Remove, dir, 0, 0).await;
        self.operate(DiskOp::Remove, dir).await?;
        self.storage(|s| s.remove_if_empty(dir));
        self.persisted(step).await;
        Ok(())
    }

    async fn make_dir(&self, dir: &FileName) -> DiskResult<()> {
        let step = self.persist(DiskOp::MakeDir, dir, 0, 0).await;
        self.operate(DiskOp::MakeDir, dir).await?;
        let names =
            self.storage(|s| s.make_dir(dir)).map_err(|e| SimDisk::name_error(DiskOp::MakeDir, dir, e))?;
        self.pass(DiskOp::MakeDir).await;
        self.storage(|s| s.synced(&names));
        self.persisted(step).await;
        Ok(())
    }

    async fn add_dir(&self, dir: &FileName) -> DiskResult<()> {
        let step = self.persist(DiskOp::MakeDir, dir, 0, 0).await;
        self.operate(DiskOp::MakeDir, dir).await?;
        self.storage(|s| s.make_dir(dir)).map_err(|e| SimDisk::name_error(DiskOp::MakeDir, dir, e))?;
        self.persisted(step).await;
        Ok(())
    }

    async fn sync_all(&self, files: &[File]) -> DiskResult<()> {
        self.storage(|s| s.counters.file_system_syncs += 1);
        let names = self.storage(|s| s.all_names());
        let small = self.storage(|s| std::mem::take(&mut s.small_files));
        let small = small.into_iter().map(|(name, inode)| File { name, inode, _descriptor: None });
        let files: &[File] = &files.iter().cloned().chain(small).collect::<Vec<_>>();

        self.world().write_back(self.storage(|s| s.take_dirty_bytes())).await;
        if files.is_empty() {
            let root = FileName::new("data");
            let step = self.persist(DiskOp::SyncDir, &root, 0, 0).await;
            self.operate(DiskOp::SyncDir, &root).await?;
            self.storage(|s| s.counters.syncs += 1);
            self.name(&names);
            self.persisted(step).await;
        } else {
            self.flush_these(files, false).await?;
            self.name(&names);
        }
        Ok(())
    }

    async fn sync_dir(&self, dir: &FileName) -> DiskResult<()> {
        let names =
            self.storage(|s| s.names_of(dir)).map_err(|e| SimDisk::name_error(DiskOp::SyncDir, dir, e))?;
        let step = self.persist(DiskOp::SyncDir, dir, 0, 0).await;
        self.operate(DiskOp::SyncDir, dir).await?;
        self.storage(|s| s.counters.syncs += 1);
        self.name(&names);
        self.persisted(step).await;
        Ok(())
    }

    async fn list(&self, dir: &FileName) -> DiskResult<Vec<DirEntry>> {
        self.operate(DiskOp::List, dir).await?;

        let entries = self.storage(|s| s.list(dir));
        self.storage(|s| s.counters.entries_listed += entries.len() as u64);
        Ok(entries)
    }

    async fn lengths(&self, files: Vec<FileName>) -> DiskResult<Vec<Option<u64>>> {
        let Some(first) = files.first() else { return Ok(Vec::new()) };
        self.operate(DiskOp::List, first).await?;
        let length = |name| Some(self.storage(|s| s.file(name)).ok()??.borrow().len() as u64);
        Ok(files.iter().map(length).collect())
    }

    async fn replace(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()> {
        let step = self.persist(DiskOp::Replace, name, 0, bytes.len()).await;
        self.operate(DiskOp::Replace, name).await?;
        let old = self.storage(|s| s.file(name)).ok().flatten().map_or(0, |i| i.borrow().len());
        self.grows(DiskOp::Replace, name, old, bytes.len())?;
        let inode = Rc::new(RefCell::new(Inode::sure(bytes)));
        let number = self
            .storage(|s| s.put(name, inode))
            .map_err(|e| SimDisk::name_error(DiskOp::Replace, name, e))?;
        self.pass(DiskOp::Replace).await;
        self.storage(|s| {
            // Count two syncs: one for the file's contents and one for its directory entry.
            s.counters.syncs += 2;
            s.synced(&[number]);
        });
        self.persisted(step).await;
        Ok(())
    }

    async fn write_small(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()> {
        let file = base::io::write_whole_file(self, name, &bytes).await?;
        self.storage(|s| s.small_files.push((file.name, file.inode)));
        Ok(())
    }

    async fn read_small(&self, name: &FileName, max: usize) -> DiskResult<Option<Vec<u8>>> {
        self.operate(DiskOp::Read, name).await?;
        let file = self.storage(|s| s.file(name)).map_err(|e| SimDisk::name_error(DiskOp::Read, name, e))?;
        let Some(inode) = file else { return Ok(None) };
        let len = inode.borrow().len();
        if len > max {
            return Err(SimDisk::error(DiskOp::Read, name, DiskFault::TooLarge, 0));
        }
        let is_bad = self.world().is_unreadable(name, 0..u64::MAX);
        if is_bad || !inode.borrow().is_readable(0..len) {
            return Err(SimDisk::error(DiskOp::Read, name, DiskFault::Io, EIO));
        }
        let (memory, range) = inode.borrow().read(0..len);
        self.storage(|s| {
            s.counters.reads += 1;
            s.counters.bytes_read += len as u64;
            s.counters.note_file_read(name);
        });
        Ok(Some(memory[range].to_vec()))
    }

    async fn sleep(&self, time: Duration) {
        self.world().sleep(time).await;
    }

    async fn pause(&self) {
        self.world().sleep(Duration::from_micros(1)).await;
    }

    async fn yield_to_writes(&self) {
        crate::runtime::maybe_take_turns(self.world()).await;
    }

    async fn space(&self) -> DiskResult<DiskSpace> {
        /// The capacity reported by a disk without a limit.
        const PLENTY: u64 = 1 << 40;
        let total = self.world().volume.faults.borrow().capacity.unwrap_or(PLENTY);
        Ok(DiskSpace { free: total.saturating_sub(self.storage(|s| s.used())), total })
    }
}

impl SimDisk {
    fn begin_read(&self, file: &File, blocks: std::ops::Range<u64>) -> IoOutcome {
        self.storage(|s| {
            s.counters.reads += 1;
            s.counters.note_file_read(&file.name);
        });
        let fate = self.begin(DiskOp::Read);
        if fate == IoOutcome::Works && self.world().is_unreadable(&file.name, blocks) {
            self.storage(|s| s.counters.faults += 1);
            return IoOutcome::Eio;
        }
        fate
    }
}
