//! Writes, reads, flushes and allocations on an open file, for every I/O backend.
//!
//! Each operation keeps its file and buffer alive until the kernel completes it, even if its future is dropped.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;

use base::io::BLOCK;
use glommio::GlommioError;
use glommio::io::{DmaFile, OpenOptions};
use rustix::fs::{FallocateFlags, Mode, OFlags};

use crate::blocking_fs;
use crate::chunk::{Buf, Chunk};
use crate::file::File;
use crate::memory::Memory;
use crate::ring::{FileOp, InFlightGuard, Ring, RingKind, blocking, run_on_glommio};

/// A file opened for direct I/O.
#[derive(Debug)]
pub(crate) enum DirectFile {
    /// A file whose I/O runs on the core's own io_uring or I/O threads.
    Own(OwnedFd, Rc<Ring>),
    /// A file whose I/O runs on glommio's rings.
    Glommio(Rc<DmaFile>),
}

impl DirectFile {
    pub(crate) async fn new(file: OwnedFd) -> io::Result<DirectFile> {
        let ring = Ring::here();
        if ring.kind() != RingKind::Glommio {
            return Ok(DirectFile::Own(file, ring));
        }
        let open = async move {
            // Open the file through its descriptor rather than its name. glommio looks the path up again, and treats
            // a file that was removed meanwhile as a bug.
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            OpenOptions::new().read(true).write(true).dma_open(path).await
        };
        Ok(DirectFile::Glommio(Rc::new(by_glommio(open).await?)))
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        match self {
            DirectFile::Own(file, _) => file.as_fd(),
            // SAFETY: the file stays open for as long as `self` lives.
            DirectFile::Glommio(file) => unsafe { BorrowedFd::borrow_raw(file.as_raw_fd()) },
        }
    }

    pub(crate) fn close(self) {
        match self {
            DirectFile::Own(file, ring) => ring.close(file),
            DirectFile::Glommio(file) => drop(file),
        }
    }
}

/// Opens a non-empty temporary file with glommio, so that glommio probes the device with that file.
///
/// glommio decides whether a device supports polled I/O from the first file that a core opens on the device. If that
/// file is empty, glommio always chooses polling, and the core then spins during every operation.
pub(crate) async fn prime(dir: impl AsRef<Path> + Send + 'static) -> io::Result<()> {
    if Ring::here().kind() != RingKind::Glommio {
        return Ok(());
    }
    let write = move || -> io::Result<OwnedFd> {
        let file = rustix::fs::open(
            dir.as_ref(),
            OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC,
            Mode::RUSR | Mode::WUSR,
        )?;
        blocking_fs::write_durably(&file, 0, &[1; BLOCK])?;
        Ok(file)
    };
    DirectFile::new(blocking(write).await?).await.map(drop)
}

/// Runs an operation on glommio. The future is boxed, so that it does not enlarge the futures of the other backends.
fn by_glommio<T: 'static>(
    work: impl Future<Output = Result<T, GlommioError<()>>> + 'static,
) -> Pin<Box<impl Future<Output = io::Result<T>>>> {
    Box::pin(async { run_on_glommio(work).await.map_err(plain) })
}

fn plain(error: GlommioError<()>) -> io::Error {
    error.raw_os_error().map_or_else(|| io::Error::other(error.to_string()), io::Error::from_raw_os_error)
}

impl File {
    /// Runs an operation on this file. Keeps `held` alive until the operation completes, and returns it together with
    /// the result.
    ///
    /// # Safety
    /// `held` must own the operation's buffer, as described for [`Ring::run`].
    async unsafe fn run<H: Unpin + 'static>(
        &self,
        ring: &Rc<Ring>,
        op: FileOp,
        held: H,
    ) -> io::Result<(usize, H)> {
        // SAFETY: the caller guarantees that `held` owns the buffer, and the clone of `self` keeps the file open.
        let (result, (held, ..)) = unsafe {
            ring.run(self.inner.fd().as_raw_fd(), op, (held, self.clone(), InFlightGuard::begin()))
        }
        .await;
        let value = usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))?;
        Ok((value, held))
    }

    /// Writes `chunk` at position `at`, and returns the number of bytes written. With `sync`, they are durable.
    pub(crate) async fn write_at(&self, at: u64, chunk: Chunk, sync: bool) -> io::Result<usize> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                let registered = chunk.memory().registered_as();
                let write =
                    FileOp::Write { at, data: chunk.as_ptr(), len: chunk.len() as u32, registered, sync };
                // SAFETY: a chunk's memory is immutable and does not move.
                Ok(unsafe { self.run(ring, write, chunk) }.await?.0)
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                by_glommio(async move {
                    // Chunks that came from a read or from the heap must be copied into a glommio buffer.
                    let buffer = chunk.memory().of_glommio().unwrap_or_else(|| {
                        let mut copy = file.alloc_dma_buffer(chunk.len());
                        copy.as_bytes_mut().copy_from_slice(&chunk);
                        Rc::new(copy)
                    });
                    let written = file.write_rc_at(buffer, at).await?;
                    // glommio cannot set flags on a write.
                    if sync {
                        file.fdatasync().await?;
                    }
                    Ok(written)
                })
                .await
            }
        }
    }

    /// Reads up to `len` bytes at position `at`. `buf` must hold at least `len` bytes.
    pub(crate) async fn read_at(&self, at: u64, len: usize, mut buf: Buf) -> io::Result<Chunk> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                let registered = buf.memory.registered_as();
                let op = FileOp::Read { at, into: buf.as_mut_ptr(), len: len as u32, registered };
                // SAFETY: the buffer has one owner and at least `len` bytes, and its memory does not move.
                let (read, buf) = unsafe { self.run(ring, op, buf) }.await?;
                Ok(Chunk::sealed(buf, read))
            }
            // glommio reads only into its own buffers, which are too few to stay in the cache.
            DirectFile::Glommio(file) if buf.memory.slab().is_some() => {
                let file = file.clone();
                by_glommio(async move {
                    let read = file.read_at_aligned(at, len).await?;
                    buf[..read.len()].copy_from_slice(&read);
                    Ok(Chunk::sealed(buf, read.len()))
                })
                .await
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                // glommio allocates its own read buffer, so free `buf` and use its pool reservation (credit) for
                // glommio's buffer.
                let Buf { memory, _credit } = buf;
                drop(memory);
                by_glommio(async move {
                    let memory = Memory::from_read(file.read_at_aligned(at, len).await?);
                    let read = memory.len();
                    Ok(Chunk::sealed(Buf { memory, _credit }, read))
                })
                .await
            }
        }
    }

    /// Flushes the file with `fdatasync`.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                // SAFETY: the operation has no buffer.
                unsafe { self.run(ring, FileOp::Flush, ()) }.await.map(drop)
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                by_glommio(async move { file.fdatasync().await }).await
            }
        }
    }

    /// Preallocates disk space for the byte range `from..len` of the file.
    pub(crate) async fn allocate(&self, from: u64, len: u64) -> io::Result<()> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                // SAFETY: the operation has no buffer.
                unsafe { self.run(ring, FileOp::Allocate { at: from, len: len - from }, ()) }.await.map(drop)
            }
            // glommio can allocate only from the start of a file.
            DirectFile::Glommio(_) if from > 0 => {
                let fd = self.inner.fd().try_clone_to_owned()?;
                blocking(move || Ok(rustix::fs::fallocate(fd, FallocateFlags::empty(), from, len - from)?))
                    .await
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                by_glommio(async move { file.pre_allocate(len, false).await }).await
            }
        }
    }
}
