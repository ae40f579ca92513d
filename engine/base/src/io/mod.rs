//! The traits through which the engine performs I/O.
//!
//! All file access goes through [`Disk`]. The `runtime` crate implements it with direct I/O, and `sim` with a
//! simulated disk that can lose unflushed writes. Both must pass the tests in `sim_machine::contract`, so that simulation
//! results apply to production. [`Runtime`] and [`Network`] abstract the executor and inter-broker connections in
//! the same way, and [`ObjectStore`] the bucket of tiered storage.
//!
//! Sequential tasks, such as the commit loop, segment writing and recovery, are `async` and use [`Disk`]. State
//! machines are synchronous and never use it.

mod credit;
mod join;
mod network;
mod object_store;
mod path_loss;
mod piece;
mod rewrite;
mod run_queue;
mod runtime;
mod slab_pages;
mod slabs;
mod slice;
mod work_loop;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

pub use credit::{Credit, Credits};
pub use join::{join_all_boxed, join_bounded};
pub use network::{Address, Link, LinkError, Network};
pub use object_store::{ObjectStore, StoreError, StoreFuture};
pub use path_loss::{FileId, PathLoss, PathState, loss};
pub use piece::{AsPiece, FrozenBytes, Piece, Pieces};
pub use rewrite::{rewrite_and_flush, write_whole_file};
pub use run_queue::{Priority, RunQueue};
pub use runtime::{Chunk, Loan, Runtime};
pub use slab_pages::{SOCKET_BUFFERS_BYTES, SlabHold, SlabPages, SpliceBudget};
pub use slabs::{CacheUse, PackedSlab, SLAB_BYTES, SlabPacker};
pub use slice::Slice;
pub use work_loop::WorkLoop;

use crate::{CoreId, Instant, PartitionKey, TopicId};

/// The alignment of direct I/O, in bytes. Every direct read and write starts and ends on a multiple of it.
pub const BLOCK: usize = 4096;

/// The maximum size of a buffer and of one direct read or write, in bytes. Larger operations would pin pool memory
/// and delay the I/O queued after them.
pub const IO_BYTES_MAX: usize = 256 * 1024;

/// The maximum size of a [`Disk::read_large`], which is the one exception to [`IO_BYTES_MAX`].
pub const LARGE_READ_BYTES_MAX: usize = 1024 * 1024;

/// Reads may hold at most `1 / READERS_SHARE` of the buffer pool, so that stalled consumers cannot block producers.
pub const READERS_SHARE: usize = 2;

/// Appends and reads leave `1 / WRITER_SHARE` of the buffer pool free for the segment writer. It needs that memory to
/// write buffered batches to their segments, which frees the rest of the pool.
pub const WRITER_SHARE: usize = 8;

/// A relative, `/`-separated path inside the data directory. Only the engine builds these paths, and they never
/// contain client input.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FileName(String);

impl FileName {
    /// Wraps a path.
    ///
    /// # Panics
    /// If a component is empty, starts with a dot, or holds anything but `[a-zA-Z0-9._-]`.
    #[must_use]
    pub fn new(path: impl Into<String>) -> FileName {
        let path = path.into();
        let component_ok = |c: &str| {
            !c.is_empty()
                && !c.starts_with('.')
                && c.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
        };
        assert!(path.split('/').all(component_ok), "not a data path: {path}");
        FileName(path)
    }

    /// Returns `cores/<core>`.
    #[must_use]
    pub fn core_dir(core: CoreId) -> FileName {
        FileName::new(format!("cores/{}", core.0))
    }

    /// Returns `topics/<topic uuid>`.
    #[must_use]
    pub fn topic_dir(topic: TopicId) -> FileName {
        FileName::new(format!("topics/{topic}"))
    }

    /// Returns `topics/<topic uuid>/<partition>`.
    #[must_use]
    pub fn partition_dir(key: PartitionKey) -> FileName {
        FileName::new(format!("topics/{}/{}", key.topic, key.index))
    }

    /// Returns the path of the entry `name` in this directory.
    #[must_use]
    pub fn join(&self, name: impl fmt::Display) -> FileName {
        FileName::new(format!("{}/{name}", self.0))
    }

    /// Returns the parent directory, or `None` for a top-level entry.
    #[must_use]
    pub fn parent(&self) -> Option<FileName> {
        self.0.rsplit_once('/').map(|(dir, _)| FileName(dir.to_owned()))
    }

    /// Returns the last path component.
    #[must_use]
    pub fn base(&self) -> &str {
        self.0.rsplit_once('/').map_or(self.0.as_str(), |(_, base)| base)
    }

    /// Returns the path as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How to open a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Open {
    /// The file must already exist.
    Existing,
    /// The file is created if it is missing. Its directory entry is durable only after [`Disk::sync_dir`].
    OrCreate,
}

/// The kind of disk operation that failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "each variant is named after its disk operation")]
pub enum DiskOp {
    Open,
    Allocate,
    Write,
    Read,
    Flush,
    Truncate,
    Rename,
    Remove,
    MakeDir,
    SyncDir,
    List,
    Replace,
}

/// The cause of a failed disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// No such file or directory.
    NotFound,
    /// `ENOSPC`, or an exceeded disk quota.
    NoSpace,
    /// `EMFILE` or `ENFILE`: the process or the system has too many open files. The file itself may be healthy.
    NoDescriptor,
    /// `EACCES` or `EPERM`: the file's owner, mode or attributes, or a security policy, forbid the operation.
    Denied,
    /// `EROFS`: the file system is mounted read-only.
    ReadOnly,
    /// The kernel lacked the memory or the worker thread for the operation, which may succeed later.
    NoResources,
    /// `EIO`, or any other kernel error. This is the only fault that suggests a bad block or file.
    Io,
    /// The operation did not complete before its deadline. Its buffer returns to the pool only when the operation
    /// completes.
    Timeout,
    /// The file is larger than the caller's limit.
    TooLarge,
}

impl DiskFault {
    /// Returns whether the fault lies in the process's rights or limits, and so says nothing about the stored data.
    #[must_use]
    pub fn is_environmental(self) -> bool {
        self.remedy().is_some()
    }

    /// Returns the explanation and remedy for a fault of the environment.
    fn remedy(self) -> Option<&'static str> {
        Some(match self {
            DiskFault::NoDescriptor => "too many open files; raise the limit (`ulimit -n`, fs.file-max)",
            DiskFault::Denied => {
                "permission denied; give the broker's user access to the whole data directory (see `ringlog doctor`)"
            }
            DiskFault::ReadOnly => "the file system is read-only; check its mount options and the kernel log",
            DiskFault::NoResources => {
                "the kernel lacked a thread or memory; raise the thread limit (pids.max, `ulimit -u`) or the memory limit"
            }
            DiskFault::NotFound
            | DiskFault::NoSpace
            | DiskFault::Io
            | DiskFault::Timeout
            | DiskFault::TooLarge => {
                return None;
            }
        })
    }
}

/// A failed disk operation, with its file and cause.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct DiskError {
    /// The operation.
    pub op: DiskOp,
    /// The file or directory.
    pub file: FileName,
    /// The cause, classified for error handling.
    pub fault: DiskFault,
    /// The OS error number, or 0 if there is none.
    pub errno: i32,
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DiskError { op, file, fault, errno } = self;
        write!(f, "{op:?} of {file} failed: {fault:?} (errno {errno})")?;
        fault.remedy().map_or(Ok(()), |remedy| write!(f, ": {remedy}"))
    }
}

impl DiskError {
    /// Creates an I/O error for a problem that the engine detected itself, although no system call failed.
    #[must_use]
    pub fn found(op: DiskOp, file: FileName) -> DiskError {
        DiskError { op, file, fault: DiskFault::Io, errno: 0 }
    }
}

/// The result of a disk operation.
pub type DiskResult<T> = Result<T, DiskError>;

/// One entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirEntry {
    /// The entry's path, relative to the data directory.
    pub name: FileName,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// A file's length in bytes, 0 for a directory.
    pub len: u64,
}

/// The size and free space of a file system, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// Bytes available to the broker.
    pub free: u64,
    /// The file system's total size.
    pub total: u64,
}

/// A directory tree and a bounded pool of I/O buffers, used by one core.
///
/// Lengths and positions of [`Disk::write`] and [`Disk::read`] are multiples of [`BLOCK`]. A completed write is
/// durable only after [`Disk::flush`]. Creating, renaming or removing a file is durable only after `sync_dir` on its
/// directory.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Disk: Clone + 'static {
    /// A writable buffer, whose capacity is fixed by `take`. Buffers are recycled and start with arbitrary contents,
    /// so the caller must fill or zero every byte that will be written.
    type Buf: DerefMut<Target = [u8]> + 'static;
    /// An immutable buffer that is cheap to clone. Its memory returns to the pool when the last clone is dropped.
    type Chunk: Clone + Deref<Target = [u8]> + AsPiece + 'static;
    /// An open file. Dropping the last clone closes it.
    type File: Clone + 'static;

    /// Takes a buffer of at least `len` bytes from the pool, rounded up to a power of two and at least [`BLOCK`].
    /// Returns `None` if the pool is exhausted, which the caller should treat as backpressure rather than an error.
    ///
    /// # Panics
    /// If `len` is 0 or above [`IO_BYTES_MAX`].
    fn take(&self, len: usize) -> Option<Self::Buf>;

    /// Like `take`, but allocates outside the pool, for a batch that does not fit in it. The caller must limit the
    /// number of such buffers.
    fn take_outside_pool(&self, len: usize) -> Self::Buf {
        self.take(len).expect("without memory outside the pool, every batch must fit in the pool")
    }

    /// Waits for a buffer of at least `len` bytes. Like the result of [`Disk::read`], the buffer counts against the
    /// share of the pool that reads may use.
    async fn lease(&self, len: usize) -> Self::Buf {
        self.take_outside_pool(len)
    }

    /// Converts the first `len` bytes of a buffer into an immutable chunk. `len` must be a multiple of [`BLOCK`] if
    /// the chunk will be written.
    fn seal(&self, buf: Self::Buf, len: usize) -> Self::Chunk;

    /// Returns the pool's free bytes, which is the most that `take` can hand out.
    fn pool_free(&self) -> usize;

    /// Returns the pool's size in bytes.
    fn pool_size(&self) -> usize;

    /// Returns how many bytes of *cache memory* this disk's shard may use. That memory is separate from the pool, and
    /// its limit can change at any time.
    fn cache_limit(&self) -> usize {
        0
    }

    /// Returns the size of a slab, the unit in which cache memory is reused. It is a multiple of [`IO_BYTES_MAX`].
    fn cache_slab_bytes(&self) -> usize {
        SLAB_BYTES
    }

    /// Returns the size of the slabs that buffers for `purpose` keep in use.
    fn cache_used_for(&self, _purpose: CacheUse) -> usize {
        0
    }

    /// Returns the size of all slabs in use.
    fn cache_used(&self) -> usize {
        self.cache_used_for(CacheUse::Written) + self.cache_used_for(CacheUse::Pages)
    }

    /// Returns the size of all slabs, in use or not. It grows towards the limit as buffers are requested. An unused slab
    /// that was spliced needs a moment to get new pages.
    fn cache_resident(&self) -> usize {
        0
    }

    /// Returns whether the next buffer for `purpose` takes another slab into use.
    fn needs_cache_slab(&self, _purpose: CacheUse) -> bool {
        true
    }

    /// Takes a buffer of cache memory, which can be used like a pool buffer. `len` must be a multiple of [`BLOCK`] and
    /// at most [`IO_BYTES_MAX`]. The last buffer of a slab may have fewer blocks than requested. Returns `None` at the
    /// limit, or if no memory is ready yet.
    fn take_cache_buffer(&self, _purpose: CacheUse, _len: usize) -> Option<Self::Buf> {
        None
    }

    /// Returns whether a chunk is in cache memory.
    fn is_cache_memory(chunk: &Self::Chunk) -> bool {
        chunk.piece().slab().is_some()
    }

    /// Starts to prepare cache memory for `expected` more bytes, and to return unused memory to the system. Call it
    /// regularly.
    fn resize_cache(&self, _expected: usize) {}

    /// Reports the bytes that the shard's cache `needs` for its entries and pending writes, and the bytes `written` to
    /// it since the last report. The reports of all shards determine each one's [`Disk::cache_limit`].
    fn report_cache_demand(&self, _needs: usize, _written: usize) {}

    /// Returns how many segment files this disk's shard may keep open, not counting files in use. This is the shard's
    /// guaranteed share of the process's file descriptor limit.
    fn files_max(&self) -> usize;

    /// Returns the time at which the last I/O completion was seen, on the same monotonic clock as [`crate::Now`]. The
    /// engine uses this time only to measure I/O latency and to choose between I/O paths, so correctness does not
    /// depend on it.
    fn now(&self) -> Instant;

    /// Returns how long the core's thread has slept in the file system since `since`. That time is the disk's delay, and
    /// not a wait for the CPU.
    fn blocked_since(&self, _since: Instant) -> Duration {
        Duration::ZERO
    }

    /// Sleeps for `time` on the clock of [`Disk::now`]. A disk without a clock returns at once.
    async fn sleep(&self, _time: Duration) {}

    /// Yields to all other tasks on this core, including those that wait for I/O completions, and also sleeps if the
    /// core is busy. Background jobs call this between steps.
    async fn pause(&self);

    /// Yields to other tasks if this core is writing to disk and has used up its time slice. Long foreground jobs
    /// call this before each step. Unlike `pause`, this method never sleeps.
    async fn yield_to_writes(&self);

    /// Opens a file for direct reads and writes.
    async fn open(&self, name: &FileName, how: Open) -> DiskResult<Self::File>;
    /// Returns the file's length in bytes.
    async fn len(&self, file: &Self::File) -> DiskResult<u64>;
    /// Returns whether the file at `name` is missing, is shorter than `len` bytes, or is no longer the same file as
    /// the handle `open`. Returns false if that cannot be determined.
    async fn is_lost(&self, _name: &FileName, _open: Option<&Self::File>, _len: u64) -> bool {
        false
    }
    /// Allocates blocks for the first `len` bytes of the file, extending it if necessary. The new bytes read as zero.
    async fn allocate(&self, file: &Self::File, len: u64) -> DiskResult<()>;
    /// Like `allocate`, but may leave holes before `from`, which must be a block-aligned position below `len`.
    async fn allocate_from(&self, file: &Self::File, from: u64, len: u64) -> DiskResult<()> {
        let _ = from;
        self.allocate(file, len).await
    }
    /// Writes a whole chunk at a block-aligned position.
    async fn write(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()>;
    /// Like `write`, but the chunk is durable when the call returns, on any device. The file's other writes may stay
    /// unflushed.
    async fn write_synced(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()> {
        self.write(file, at, chunk).await?;
        self.flush(file).await
    }
    /// Like `write`, but goes through the page cache. The bytes survive a crash of the process, and a later `flush`
    /// makes them durable.
    ///
    /// A file must never get both direct and cached writes. If they touch the same page, Linux fails the next flush.
    async fn write_cached(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()> {
        self.write(file, at, chunk).await
    }
    /// Like `write_cached`, but the written bytes are durable when the call returns. The file's other cached writes
    /// may stay unflushed.
    async fn write_durably(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()> {
        self.write_cached(file, at, chunk).await?;
        self.flush(file).await
    }
    /// Reads `len` bytes at a block-aligned position, or fewer at the end of the file. Waits for memory rather than
    /// using the part of the pool that is reserved for writing segments ([`WRITER_SHARE`]).
    async fn read(&self, file: &Self::File, at: u64, len: usize) -> DiskResult<Self::Chunk>;
    /// Like [`Disk::read`], but reads into a buffer of at least `len` bytes that the caller has leased or taken
    /// from cache memory. A disk that offers such buffers must override this method so that it never waits for memory.
    async fn read_into(
        &self,
        file: &Self::File,
        at: u64,
        len: usize,
        buf: Self::Buf,
    ) -> DiskResult<Self::Chunk> {
        drop(buf);
        self.read(file, at, len).await
    }
    /// Like [`Disk::read`], but reads up to [`LARGE_READ_BYTES_MAX`] in one operation, into memory outside the pool.
    /// It never waits for memory, so the caller must limit the number of such reads.
    async fn read_large(&self, file: &Self::File, at: u64, len: usize) -> DiskResult<Self::Chunk> {
        self.read(file, at, len).await
    }
    /// Reads each `(position, length)` in `parts` into memory outside the pool, for a batch that exceeds the pool's
    /// read budget.
    ///
    /// All memory is reserved before the first read starts. If concurrent calls would use too much memory together, a
    /// call waits until earlier calls have released their memory. The wait never blocks other disk operations.
    async fn read_outside_pool(
        &self,
        file: &Self::File,
        parts: &[(u64, usize)],
    ) -> Vec<DiskResult<Self::Chunk>> {
        let mut chunks = Vec::with_capacity(parts.len());
        for &(at, len) in parts {
            chunks.push(self.read(file, at, len).await);
        }
        chunks
    }
    /// Makes the file's length, and every write that completed before this call, durable.
    async fn flush(&self, file: &Self::File) -> DiskResult<()>;
    /// Flushes the file, and returns how many bytes from its start can now be overwritten *in place*, meaning that a
    /// write changes only already flushed data blocks and no file system metadata. Returns 0 if the file system may
    /// relocate writes or does not report its layout.
    async fn bytes_in_place(&self, file: &Self::File) -> DiskResult<u64> {
        let _ = file;
        Ok(0)
    }
    /// Like `flush`, but also makes writes to the files in `others` durable, if they overwrote blocks in place (see
    /// [`Disk::bytes_in_place`]). Such writes change no file system metadata, so flushing any file on the same device
    /// covers them.
    async fn flush_with(&self, file: &Self::File, others: &[Self::File]) -> DiskResult<()> {
        let _ = others;
        self.flush(file).await
    }
    /// Like `flush`, for many files at once. Syncs the whole file system instead if that is cheaper.
    async fn flush_all(&self, files: &[Self::File]) -> DiskResult<()>;
    /// Like `flush_all`, but never syncs the whole file system, so no other dirty data is written.
    async fn flush_each(&self, files: &[Self::File]) -> DiskResult<()> {
        self.flush_all(files).await
    }
    /// Truncates the file to `len` bytes. The change is durable only after `flush`.
    async fn truncate(&self, file: &Self::File, len: u64) -> DiskResult<()>;

    /// Renames a file or directory within the data directory, replacing any file named `to`.
    async fn rename(&self, from: &FileName, to: &FileName) -> DiskResult<()>;
    /// Like `rename`, for a target that does not exist yet. If the rename times out and completes later, it does not
    /// replace a file that was created in the meantime.
    async fn rename_to_new(&self, from: &FileName, to: &FileName) -> DiskResult<()> {
        self.rename(from, to).await
    }
    /// Removes a file, or a directory and its contents. Succeeds if the path does not exist.
    async fn remove(&self, name: &FileName) -> DiskResult<()>;
    /// Removes a directory if it exists and is empty. A disk that cores share must do both in one step.
    async fn remove_if_empty(&self, dir: &FileName) -> DiskResult<()> {
        if self.list(dir).await?.is_empty() { self.remove(dir).await } else { Ok(()) }
    }
    /// Creates a directory and its missing parents, and makes their directory entries durable.
    async fn make_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// Like `make_dir`, but does not sync. The new directories are durable only after `sync_all`, or after `sync_dir`
    /// on every parent.
    async fn add_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// Like `flush_all`, but also makes all earlier file creations, renames and removals durable. Costs one file
    /// system sync, regardless of the number of files.
    async fn sync_all(&self, files: &[Self::File]) -> DiskResult<()>;
    /// Makes the entries of a directory durable.
    async fn sync_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// Lists a directory's entries, sorted by name. Returns an empty list if the directory does not exist.
    async fn list(&self, dir: &FileName) -> DiskResult<Vec<DirEntry>>;
    /// The length of each file, or `None` if it does not exist.
    async fn lengths(&self, files: Vec<FileName>) -> DiskResult<Vec<Option<u64>>> {
        let mut lengths = Vec::with_capacity(files.len());
        for name in &files {
            lengths.push(match self.open(name, Open::Existing).await {
                Err(error) if error.fault == DiskFault::NotFound => None,
                file => Some(self.len(&file?).await?),
            });
        }
        Ok(lengths)
    }

    /// Replaces a small file atomically and durably. After a crash it has either the old or the new contents, never a
    /// mixture.
    async fn replace(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()>;
    /// Creates or overwrites a small file, which is durable only after [`Disk::sync_all`]. It may use the page cache, so
    /// the process must not write to that file in another way afterwards.
    async fn write_small(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()> {
        self.flush(&write_whole_file(self, name, &bytes).await?).await
    }
    /// Reads a whole small file. Returns `None` if it does not exist, and fails with [`DiskFault::TooLarge`] if it
    /// exceeds `max` bytes.
    async fn read_small(&self, name: &FileName, max: usize) -> DiskResult<Option<Vec<u8>>>;
    /// Returns the file system's total and free space.
    async fn space(&self) -> DiskResult<DiskSpace>;
}
