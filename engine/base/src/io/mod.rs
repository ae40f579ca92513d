//! The traits through which the engine performs I/O.
//!
//! All file access goes through [`Disk`]. The `store` crate implements it with direct I/O, and `sim` with a
//! simulated disk that can lose unflushed writes. Both must pass the tests in `sim::contract`, so that simulation
//! results apply to production. [`Runtime`] and [`Network`] abstract the executor and inter-broker connections in
//! the same way.
//!
//! Sequential tasks, such as the commit loop, segment writing and recovery, are `async` and use [`Disk`]. State
//! machines are synchronous and never use it.

mod credit;
mod network;
mod presence;
mod rewrite;
mod runtime;

use std::fmt;
use std::ops::{Deref, DerefMut};

pub use credit::{Credit, Credits};
pub use network::{Address, Link, LinkError, Network, Pieces};
pub use presence::{FileId, PathLoss, PathState, loss};
pub use rewrite::write_again;
pub use runtime::{Chunk, Loan, Runtime};

use crate::{CoreId, Instant, PartitionKey, TopicId};

/// Every direct transfer starts and ends on a multiple of this, in bytes.
pub const BLOCK: usize = 4096;

/// No direct transfer and no buffer is larger, in bytes. Larger ones pin pool memory and delay
/// others behind them.
pub const IO_BYTES_MAX: usize = 256 * 1024;

/// Readers may hold at most this part of a pool (one over this number), so that consumers which stop reading
/// never stop producers.
pub const READERS_SHARE: usize = 2;

/// This part of a pool (one over this number) is taken neither by appends nor by readers, so that the writer can always
/// empty what they fill.
pub const WRITER_SHARE: usize = 8;

/// A path inside the data directory: `/`-separated, relative, built by the engine alone.
/// Nothing a client sends ever becomes part of one.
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

    /// `cores/<core>`.
    #[must_use]
    pub fn core_dir(core: CoreId) -> FileName {
        FileName::new(format!("cores/{}", core.0))
    }

    /// `topics/<topic uuid>`.
    #[must_use]
    pub fn topic_dir(topic: TopicId) -> FileName {
        FileName::new(format!("topics/{topic}"))
    }

    /// `topics/<topic uuid>/<partition>`.
    #[must_use]
    pub fn partition_dir(key: PartitionKey) -> FileName {
        FileName::new(format!("topics/{}/{}", key.topic, key.index))
    }

    /// The entry `name` in this directory.
    #[must_use]
    pub fn join(&self, name: impl fmt::Display) -> FileName {
        FileName::new(format!("{}/{name}", self.0))
    }

    /// The directory that holds this entry; `None` at the top.
    #[must_use]
    pub fn parent(&self) -> Option<FileName> {
        self.0.rsplit_once('/').map(|(dir, _)| FileName(dir.to_owned()))
    }

    /// The last component.
    #[must_use]
    pub fn base(&self) -> &str {
        self.0.rsplit_once('/').map_or(self.0.as_str(), |(_, base)| base)
    }

    /// The path as text.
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
    /// It must exist.
    Existing,
    /// It is created if missing; its name is durable only after [`Disk::sync_dir`].
    OrCreate,
}

/// Which operation failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "each is the operation of the same name")]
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

/// Why it failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// No such file or directory.
    NotFound,
    /// ENOSPC or a quota.
    NoSpace,
    /// EMFILE or ENFILE: the process, or the machine, has too many files open. It says nothing of the file.
    NoDescriptor,
    /// EIO and everything else the kernel reports.
    Io,
    /// No completion within the operation's deadline. Its buffer stays out of the pool until
    /// the completion arrives.
    Timeout,
    /// More bytes were there than the caller allowed.
    TooLarge,
}

/// A failed disk operation: what, on which file, why.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{op:?} of {file} failed: {fault:?} (errno {errno})")]
pub struct DiskError {
    /// The operation.
    pub op: DiskOp,
    /// The file or directory.
    pub file: FileName,
    /// The cause, as far as decisions need it.
    pub fault: DiskFault,
    /// The kernel's number, 0 if there is none.
    pub errno: i32,
}

impl DiskError {
    /// What no call of the kernel failed at, and is an I/O error all the same.
    #[must_use]
    pub fn found(op: DiskOp, file: FileName) -> DiskError {
        DiskError { op, file, fault: DiskFault::Io, errno: 0 }
    }
}

/// A result of a disk operation.
pub type DiskResult<T> = Result<T, DiskError>;

/// One entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirEntry {
    /// Its full name.
    pub name: FileName,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// A file's length in bytes, 0 for a directory.
    pub len: u64,
}

/// The space of a file system, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// What we may still write.
    pub free: u64,
    /// All that there is.
    pub total: u64,
}

/// A disk with one directory tree and a bounded pool of I/O memory, used by one core.
///
/// Lengths and positions of [`Disk::write`] and [`Disk::read`] are multiples of [`BLOCK`].
/// A write that returned is not durable: only [`Disk::flush`] makes it so. A created, renamed or
/// removed name is durable only after `sync_dir` of its directory.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Disk: Clone + 'static {
    /// Memory that its owner fills. Its capacity is fixed at `take`; contents start undefined
    /// (recycled), so fill or zero what will be written.
    type Buf: DerefMut<Target = [u8]> + 'static;
    /// Sealed memory: cheap to clone, gives its bytes back to the pool when the last clone drops.
    type Chunk: Clone + Deref<Target = [u8]> + 'static;
    /// An open file. Dropping the last clone closes it.
    type File: Clone + 'static;

    /// Takes a buffer of at least `len` bytes (rounded up to a power of two, at least [`BLOCK`])
    /// from the pool. `None` when the pool has no credit left: back-pressure, not failure.
    ///
    /// # Panics
    /// If `len` is 0 or above [`IO_BYTES_MAX`].
    fn take(&self, len: usize) -> Option<Self::Buf>;

    /// As `take`, beside the pool: for a batch that the pool has no room for. Whoever takes such buffers bounds how
    /// many there are.
    fn take_beside(&self, len: usize) -> Self::Buf {
        self.take(len).expect("a disk without memory beside its pool is given batches that fit it")
    }

    /// Waits for a buffer that counts against the readers' share of the pool, like the result of [`Disk::read`].
    async fn lease(&self, len: usize) -> Self::Buf {
        self.take_beside(len)
    }

    /// Like [`Disk::lease`], but returns `None` instead of waiting.
    fn try_lease(&self, _len: usize) -> Option<Self::Buf> {
        None
    }

    /// Freezes the first `len` bytes of a buffer. `len` must be a multiple of [`BLOCK`] if the
    /// chunk is to be written.
    fn seal(&self, buf: Self::Buf, len: usize) -> Self::Chunk;

    /// Bytes of pool still free: what `take` may hand out at most.
    fn pool_free(&self) -> usize;

    /// The pool's size in bytes.
    fn pool_size(&self) -> usize;

    /// Segment files that the shard on this disk keeps open at most, those in use aside: its share of the
    /// descriptors that the process may have.
    fn files_max(&self) -> usize;

    /// The time at which the last completion was seen, by the monotonic clock that [`crate::base::Now`] has
    /// too. Steps are timed with it, and which way bytes take follows from it; nothing that is promised does.
    fn now(&self) -> Instant;

    /// Lets everything else on this core go on, what waits for completions included, before the caller does,
    /// and rests beside others: how long work that nobody waits for is done in steps.
    async fn pause(&self);

    /// Comes before each step of long work that somebody waits for: where this core writes and has worked for long enough, everything
    /// else goes first. Nothing rests.
    async fn give_way(&self);

    /// Opens a file for direct reads and writes.
    async fn open(&self, name: &FileName, how: Open) -> DiskResult<Self::File>;
    /// The file's length in bytes.
    async fn len(&self, file: &Self::File) -> DiskResult<u64>;
    /// Whether `name` no longer exists, is shorter than `len`, or is another file than `open`. False if that is unknown.
    async fn is_lost(&self, _name: &FileName, _open: Option<&Self::File>, _len: u64) -> bool {
        false
    }
    /// Gives the file blocks up to `len` bytes and makes it at least that long. The new bytes
    /// read as zero.
    async fn allocate(&self, file: &Self::File, len: u64) -> DiskResult<()>;
    /// Like `allocate`, but need not fill the holes before the block position `from`, which is below `len`.
    async fn allocate_from(&self, file: &Self::File, from: u64, len: u64) -> DiskResult<()> {
        let _ = from;
        self.allocate(file, len).await
    }
    /// Writes a whole chunk at a block position.
    async fn write(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()>;
    /// As `write`, but through the page cache: the bytes survive the process, and a later `flush` makes them durable.
    ///
    /// A file must never get both direct and cached writes. If they touch the same page, Linux fails the next flush.
    async fn write_cached(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()> {
        self.write(file, at, chunk).await
    }
    /// As `write_cached`, and these bytes are durable on return. The file's other cached writes may stay unflushed.
    async fn write_durably(&self, file: &Self::File, at: u64, chunk: Self::Chunk) -> DiskResult<()> {
        self.write_cached(file, at, chunk).await?;
        self.flush(file).await
    }
    /// Reads `len` bytes at a block position; shorter at the end of the file. A read that finds no memory beside
    /// what is the writer's ([`WRITER_SHARE`]) waits for some.
    async fn read(&self, file: &Self::File, at: u64, len: usize) -> DiskResult<Self::Chunk>;
    /// Like [`Disk::read`], but uses a leased buffer of at least `len` bytes. A disk that implements
    /// [`Disk::try_lease`] must override this so that it never waits for memory.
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
    /// As `read`, by way of the system's memory, where the bytes stay as long as that has room. It says nothing of what the disk
    /// holds now, and may wait for a CPU that nobody else wants.
    async fn read_cached(&self, file: &Self::File, at: u64, len: usize) -> DiskResult<Self::Chunk> {
        self.read(file, at, len).await
    }
    /// As `read` for each of `parts`, position and length, into memory beside the pool: for a batch that readers
    /// have no room for. All of it is there before the first transfer begins. Such reads wait for each other where
    /// they would hold too much, until what the others read is given back, and nobody else waits for them.
    async fn read_beside(&self, file: &Self::File, parts: &[(u64, usize)]) -> Vec<DiskResult<Self::Chunk>> {
        let mut chunks = Vec::with_capacity(parts.len());
        for &(at, len) in parts {
            chunks.push(self.read(file, at, len).await);
        }
        chunks
    }
    /// Makes every write that returned before this call durable, and the length with it.
    async fn flush(&self, file: &Self::File) -> DiskResult<()>;
    /// Flushes the file. From its start on, so many bytes are overwritten *in place* from then on: a write to them changes nothing but
    /// blocks that hold flushed bytes. 0 where the disk writes elsewhere, or does not tell.
    async fn bytes_in_place(&self, file: &Self::File) -> DiskResult<u64> {
        let _ = file;
        Ok(0)
    }
    /// As `flush`, and the same for what was overwritten in place in `others`: there a flush of any file does.
    async fn flush_with(&self, file: &Self::File, others: &[Self::File]) -> DiskResult<()> {
        let _ = others;
        self.flush(file).await
    }
    /// As `flush`, for many files at once (one file-system sync where that is cheaper).
    async fn flush_all(&self, files: &[Self::File]) -> DiskResult<()>;
    /// As `flush_all`, and nothing else is written for it.
    async fn flush_each(&self, files: &[Self::File]) -> DiskResult<()> {
        self.flush_all(files).await
    }
    /// Cuts the file to `len` bytes. Not durable before `flush`.
    async fn truncate(&self, file: &Self::File, len: u64) -> DiskResult<()>;

    /// Renames a file or directory within the tree, replacing a file of that name.
    async fn rename(&self, from: &FileName, to: &FileName) -> DiskResult<()>;
    /// As `rename`, to a name that is free now. Where it may be carried out after its time-out, it replaces nothing that has come since.
    async fn rename_to_new(&self, from: &FileName, to: &FileName) -> DiskResult<()> {
        self.rename(from, to).await
    }
    /// Removes a file, or a directory with all it holds. Removing what is not there succeeds.
    async fn remove(&self, name: &FileName) -> DiskResult<()>;
    /// Creates a directory and its missing parents and makes all their names durable.
    async fn make_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// Creates a directory and its missing parents. Their names are durable only after `sync_all`
    /// (or `sync_dir` of every holder).
    async fn add_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// As `flush_all`, and every name that was created, changed or removed before this call becomes
    /// durable with them: one file-system sync, whatever their number.
    async fn sync_all(&self, files: &[Self::File]) -> DiskResult<()>;
    /// Makes the names in a directory durable.
    async fn sync_dir(&self, dir: &FileName) -> DiskResult<()>;
    /// The entries of a directory, sorted by name; empty if it does not exist.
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

    /// Replaces a small file atomically and durably: after a crash it holds the old bytes or the
    /// new, never a mixture.
    async fn replace(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()>;
    /// Reads a small file whole; `None` if it does not exist, [`DiskFault::TooLarge`] above `max`.
    async fn read_small(&self, name: &FileName, max: usize) -> DiskResult<Option<Vec<u8>>>;
    /// How much space the file system has.
    async fn space(&self) -> DiskResult<DiskSpace>;
}

/// A part of a chunk, shared by reference count: what tails hold and fetches send.
pub struct Slice<C> {
    chunk: C,
    start: u32,
    len: u32,
}

impl<C: Clone> Clone for Slice<C> {
    fn clone(&self) -> Self {
        Slice { chunk: self.chunk.clone(), start: self.start, len: self.len }
    }
}

impl<C: Deref<Target = [u8]>> Slice<C> {
    /// The bytes `start..start + len` of a chunk.
    ///
    /// # Panics
    /// If they do not lie inside it.
    #[must_use]
    pub fn new(chunk: C, start: usize, len: usize) -> Slice<C> {
        assert!(start + len <= chunk.len(), "slice {start}+{len} of a chunk of {}", chunk.len());
        Slice { chunk, start: start as u32, len: len as u32 }
    }

    /// Where its chunk begins: the same for all slices that keep the same memory from the pool.
    #[must_use]
    pub fn buffer(&self) -> *const u8 {
        self.chunk.as_ptr()
    }

    /// The bytes `start..start + len` of this slice.
    ///
    /// # Panics
    /// If they do not lie inside it.
    #[must_use]
    pub fn slice(&self, start: usize, len: usize) -> Slice<C>
    where
        C: Clone,
    {
        assert!(start + len <= self.len as usize, "slice {start}+{len} of {}", self.len);
        Slice { chunk: self.chunk.clone(), start: self.start + start as u32, len: len as u32 }
    }
}

impl<C: Deref<Target = [u8]>> Deref for Slice<C> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.chunk[self.start as usize..(self.start + self.len) as usize]
    }
}

impl<C: Deref<Target = [u8]>> fmt::Debug for Slice<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slice({}+{})", self.start, self.len)
    }
}
