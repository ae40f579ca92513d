//! Reads by way of the system's memory, in CPU time that nobody else wants.
//!
//! Not by the ring, which would take new pages on the core's thread, for all reads of a turn at once: where a machine must ask its
//! host for them, producers waited for 25 ms. A thread beside the core opens the file, fills the cache and copies into the pool;
//! the core only wakes it and is woken.

use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

use futures_channel::oneshot;
use rustix::fs::{Advice, fadvise};

use crate::chunk::{Buf, Chunk};
use crate::file::File;
use crate::ring::{InFlightGuard, spawn};
use crate::{blocking_fs, offload};

/// A file and a buffer of a core, in the hands of another thread.
struct OffloadedRead {
    file: RawFd,
    into: *mut [u8],
}

// SAFETY: the core keeps both, and touches neither, until that thread is through.
unsafe impl Send for OffloadedRead {}

impl OffloadedRead {
    /// How many bytes there were from `at` on.
    fn fill(self, at: u64) -> io::Result<usize> {
        // SAFETY: as above.
        let (file, into) = unsafe { (BorrowedFd::borrow_raw(self.file), &mut *self.into) };
        // Opened for each read, a tenth of what the copy costs: a file that stayed open would take a second descriptor.
        let file = blocking_fs::open_cached(file)?;
        // The engine reads ahead itself. With the kernel doing it too, a core waited twice as long for its CPU.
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

/// Reads `len` bytes from `at` on into `buf`, fewer at the end of the file. The buffer comes back as it is where that fails.
/// Given up, the read goes on unattended and keeps its buffer until it ends.
pub(crate) async fn read(file: &File, at: u64, len: usize, mut buf: Buf) -> io::Result<Result<Chunk, Buf>> {
    let errand = OffloadedRead { file: file.inner.fd().as_raw_fd(), into: &raw mut buf[..len] };
    let (held, (tell, told)) = ((buf, file.clone(), InFlightGuard::begin()), oneshot::channel());
    spawn(async move {
        // A core that ends must not free what the thread still writes to.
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
