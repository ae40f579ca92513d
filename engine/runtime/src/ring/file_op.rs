//! A file operation, as an io_uring entry or as the equivalent system call.

use std::io::IoSlice;
use std::os::fd::{BorrowedFd, RawFd};
use std::slice;

use io_uring::types::{Fd, FsyncFlags};
use io_uring::{opcode, squeue};
use rustix::fs::{FallocateFlags, fallocate, fdatasync};
use rustix::io::{ReadWriteFlags, pread, pwrite, pwritev2, retry_on_intr};

/// An operation on an open file. `registered` is the index of the registered region that contains the buffer.
/// `sync` sets `RWF_DSYNC`, with which the kernel completes a write only once it is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileOp {
    Write { at: u64, data: *const u8, len: u32, registered: Option<u16>, sync: bool },
    Read { at: u64, into: *mut u8, len: u32, registered: Option<u16> },
    Flush,
    Allocate { at: u64, len: u64 },
}

// SAFETY: only `execute` dereferences the pointers, and its caller guarantees access to the buffer.
unsafe impl Send for FileOp {}

impl FileOp {
    /// Returns an entry that a kernel worker starts. The core's own thread would sleep in the file system: despite
    /// `IOCB_NOWAIT`, ext4 waits for its journal to update a timestamp or to map blocks.
    #[inline]
    pub(super) fn entry(self, file: RawFd) -> squeue::Entry {
        let file = Fd(file);
        let entry = match self {
            FileOp::Write { at, data, len, registered, sync } => {
                let flags = if sync { libc::RWF_DSYNC } else { 0 };
                match registered {
                    Some(index) => {
                        opcode::WriteFixed::new(file, data, len, index).offset(at).rw_flags(flags).build()
                    }
                    None => opcode::Write::new(file, data, len).offset(at).rw_flags(flags).build(),
                }
            }
            FileOp::Read { at, into, len, registered } => match registered {
                Some(index) => opcode::ReadFixed::new(file, into, len, index).offset(at).build(),
                None => opcode::Read::new(file, into, len).offset(at).build(),
            },
            FileOp::Flush => opcode::Fsync::new(file).flags(FsyncFlags::DATASYNC).build(),
            FileOp::Allocate { at, len } => opcode::Fallocate::new(file, len).offset(at).build(),
        };
        entry.flags(squeue::Flags::ASYNC)
    }

    /// Blocks until the operation completes. Like io_uring, it returns a byte count or a negated errno.
    ///
    /// # Safety
    /// The file and the buffer must be valid during the call. No other thread may modify the buffer of a write, or
    /// access the buffer of a read.
    pub(super) unsafe fn execute(self, file: RawFd) -> i32 {
        // SAFETY: guaranteed by the caller.
        let file = unsafe { BorrowedFd::borrow_raw(file) };
        let result = retry_on_intr(|| match self {
            FileOp::Write { at, data, len, sync, .. } => {
                // SAFETY: guaranteed by the caller.
                let bytes = unsafe { slice::from_raw_parts(data, len as usize) };
                match sync {
                    true => pwritev2(file, &[IoSlice::new(bytes)], at, ReadWriteFlags::DSYNC),
                    false => pwrite(file, bytes, at),
                }
            }
            FileOp::Read { at, into, len, .. } => {
                // SAFETY: guaranteed by the caller.
                pread(file, unsafe { slice::from_raw_parts_mut(into, len as usize) }, at)
            }
            FileOp::Flush => fdatasync(file).map(|()| 0),
            FileOp::Allocate { at, len } => fallocate(file, FallocateFlags::empty(), at, len).map(|()| 0),
        });
        result.map_or_else(|errno| -errno.raw_os_error(), |bytes| bytes as i32)
    }
}
