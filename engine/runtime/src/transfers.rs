//! Writes, reads, flushes and allocations of an open file, on whichever ring its core has.
//!
//! Each keeps its file and its memory until the kernel is through, also when it is given up.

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
use crate::ring::{FileOp, InFlightGuard, Ring, RingKind, blocking, unattended};

/// A file for direct transfers.
#[derive(Debug)]
pub(crate) enum DirectFile {
    /// On the core's own io_uring or I/O threads.
    Own(OwnedFd, Rc<Ring>),
    /// On glommio's.
    Glommio(Rc<DmaFile>),
}

impl DirectFile {
    pub(crate) async fn new(file: OwnedFd) -> io::Result<DirectFile> {
        let ring = Ring::here();
        if ring.kind() != RingKind::Glommio {
            return Ok(DirectFile::Own(file, ring));
        }
        let open = async move {
            // By descriptor: glommio looks at the path once more, and takes a file that was removed meanwhile for a bug.
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            OpenOptions::new().read(true).write(true).dma_open(path).await
        };
        Ok(DirectFile::Glommio(Rc::new(by_glommio(open).await?)))
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        match self {
            DirectFile::Own(file, _) => file.as_fd(),
            // SAFETY: it is open for as long as `self` lives.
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

/// glommio decides by the first file that a core opens on a device whether the device is polled, and an empty one tells it yes:
/// then the core spins during every transfer. So it is shown one with a block in it, which has no name.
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

/// Has glommio do something. Boxed, or every transfer on a ring of our own would carry the room for it.
fn by_glommio<T: 'static>(
    work: impl Future<Output = Result<T, GlommioError<()>>> + 'static,
) -> Pin<Box<impl Future<Output = io::Result<T>>>> {
    Box::pin(async { unattended(work).await.map_err(plain) })
}

fn plain(error: GlommioError<()>) -> io::Error {
    error.raw_os_error().map_or_else(|| io::Error::other(error.to_string()), io::Error::from_raw_os_error)
}

impl File {
    /// Runs an operation on this file, and returns its result together with `held`.
    ///
    /// # Safety
    /// `held` must own the operation's buffer, as described for [`Ring::run`].
    async unsafe fn run<H: Unpin + 'static>(
        &self,
        ring: &Rc<Ring>,
        op: FileOp,
        held: H,
    ) -> io::Result<(usize, H)> {
        // SAFETY: the caller's promise; the file stays open with what is held.
        let (result, (held, ..)) = unsafe {
            ring.run(self.inner.fd().as_raw_fd(), op, (held, self.clone(), InFlightGuard::begin()))
        }
        .await;
        let value = usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))?;
        Ok((value, held))
    }

    /// How many bytes were written.
    pub(crate) async fn write_at(&self, at: u64, chunk: Chunk) -> io::Result<usize> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                let registered = chunk.memory().registered_as();
                let write = FileOp::Write { at, data: chunk.as_ptr(), len: chunk.len() as u32, registered };
                // SAFETY: a chunk's memory is immutable and does not move.
                Ok(unsafe { self.run(ring, write, chunk) }.await?.0)
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                by_glommio(async move {
                    // What was read, or lies on the heap, is copied.
                    let buffer = chunk.memory().of_glommio().unwrap_or_else(|| {
                        let mut copy = file.alloc_dma_buffer(chunk.len());
                        copy.as_bytes_mut().copy_from_slice(&chunk);
                        Rc::new(copy)
                    });
                    file.write_rc_at(buffer, at).await
                })
                .await
            }
        }
    }

    /// Up to `len` bytes, which `buf` has room for.
    pub(crate) async fn read_at(&self, at: u64, len: usize, mut buf: Buf) -> io::Result<Chunk> {
        match self.inner.direct() {
            DirectFile::Own(_, ring) => {
                let registered = buf.memory.registered_as();
                let op = FileOp::Read { at, into: buf.as_mut_ptr(), len: len as u32, registered };
                // SAFETY: the buffer has one owner and at least `len` bytes, and its memory does not move.
                let (read, buf) = unsafe { self.run(ring, op, buf) }.await?;
                Ok(Chunk::sealed(buf, read))
            }
            DirectFile::Glommio(file) => {
                let file = file.clone();
                // glommio takes a buffer itself: this one's place and credit are for that.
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

    /// `fdatasync`.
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

    /// Allocates the bytes `from..len`.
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
