//! Reads through the OS page cache, using only idle CPU time.
//!
//! These reads do not use io_uring, because it would allocate the cache pages on the core's thread, for all reads of
//! a time slice at once. On a VM that must get those pages from its host, the allocation stalled producers for 25 ms.
//! Instead, a worker thread opens the file, fills the cache and copies the data into a pool buffer.

use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

use futures_channel::oneshot;
use rustix::fs::{Advice, fadvise};

use crate::chunk::{Buf, Chunk};
use crate::file::File;
use crate::ring::{InFlightGuard, spawn};
use crate::{blocking_fs, offload};

/// A core's file descriptor and buffer, borrowed by a worker thread.
struct OffloadedRead {
    file: RawFd,
    into: *mut [u8],
}

// SAFETY: the core keeps the file and the buffer alive, and does not access them until the worker has finished.
unsafe impl Send for OffloadedRead {}

impl OffloadedRead {
    /// Fills the buffer from position `at`, and returns the number of bytes read.
    fn fill(self, at: u64) -> io::Result<usize> {
        // SAFETY: the core keeps the file open, and leaves the buffer to this thread until the read completes.
        let (file, into) = unsafe { (BorrowedFd::borrow_raw(self.file), &mut *self.into) };
        // Reopen the file for each read, which costs a tenth as much as copying the data. Keeping it open would need
        // a second descriptor per file.
        let file = blocking_fs::open_cached(file)?;
        // Disable kernel read-ahead, because the engine does its own. With both kinds of read-ahead enabled, a core's
        // thread waited twice as long for its CPU.
        fadvise(&file, 0, None, Advice::Random)?;
        let mut filled = 0;
        while filled < into.len() {
            match rustix::io::pread(&file, &mut into[filled..], at + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(filled)
    }
}

/// Reads `len` bytes at position `at` into `buf`, or fewer at the end of the file. On failure, returns the buffer to
/// the caller. If the future is dropped, the read continues in the background and keeps its buffer until it
/// completes.
pub(crate) async fn read(file: &File, at: u64, len: usize, mut buf: Buf) -> io::Result<Result<Chunk, Buf>> {
    let errand = OffloadedRead { file: file.inner.fd().as_raw_fd(), into: &raw mut buf[..len] };
    let (held, (tell, told)) = ((buf, file.clone(), InFlightGuard::begin()), oneshot::channel());
    spawn(async move {
        // If the core shuts down, leak the buffer rather than free it while the worker is writing to it.
        let held = ManuallyDrop::new(held);
        let read = offload::when_idle(move || errand.fill(at)).await;
        let (buf, ..) = ManuallyDrop::into_inner(held);
        let _ = tell.send(match read {
            Ok(bytes) => Ok(Chunk::sealed(buf, bytes)),
            Err(_) => Err(buf),
        });
    })
    .detach();
    told.await.map_err(io::Error::other)
}
