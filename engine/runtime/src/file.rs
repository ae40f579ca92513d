//! Open file handles, and the conversion of OS errors to disk errors.

use std::cell::OnceCell;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::rc::Rc;

use base::LogRateLimiter;
use base::io::{DiskError, DiskFault, DiskOp, FileName};

use crate::direct_io::DirectFile;
use crate::{blocking_fs, clock};

/// An open file.
#[derive(Clone, Debug)]
pub struct File {
    pub(crate) inner: Rc<OpenFile>,
}

#[derive(Debug)]
pub(crate) struct OpenFile {
    /// `None` once the file is being closed.
    direct: Option<DirectFile>,
    pub(crate) name: FileName,
    /// A second descriptor for I/O through the page cache, opened on first use.
    cached: OnceCell<OwnedFd>,
}

impl OpenFile {
    pub(crate) fn new(direct: DirectFile, name: FileName) -> OpenFile {
        OpenFile { direct: Some(direct), name, cached: OnceCell::new() }
    }

    /// Returns a descriptor for I/O through the page cache, opening it on first use.
    pub(crate) fn cached(&self) -> io::Result<&OwnedFd> {
        if let Some(file) = self.cached.get() {
            return Ok(file);
        }
        // The file is already open, so reopening it needs no disk access and does not block the core.
        let file = blocking_fs::open_cached(self.fd())?;
        Ok(self.cached.get_or_init(|| file))
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.direct().fd()
    }

    pub(crate) fn direct(&self) -> &DirectFile {
        self.direct.as_ref().expect("the file stays open until it is dropped")
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        // The last close of a deleted file frees its blocks, so it must be the one that runs in the background.
        drop(self.cached.take());
        if let Some(direct) = self.direct.take() {
            direct.close();
        }
    }
}

pub(crate) fn disk_error(op: DiskOp, file: &FileName, error: &io::Error) -> DiskError {
    let errno = error.raw_os_error().unwrap_or(0);
    let fault = match errno {
        libc::ENOENT => DiskFault::NotFound,
        libc::ENOSPC | libc::EDQUOT => DiskFault::NoSpace,
        libc::EMFILE | libc::ENFILE => DiskFault::NoDescriptor,
        libc::EACCES | libc::EPERM => DiskFault::Denied,
        libc::EROFS => DiskFault::ReadOnly,
        // io_uring cancels an operation for which it cannot start a worker thread.
        libc::ECANCELED | libc::EAGAIN | libc::EINTR | libc::ENOMEM | libc::ENOBUFS => DiskFault::NoResources,
        _ => DiskFault::Io,
    };
    DiskError { op, file: file.clone(), fault, errno }
}

/// Like [`disk_error`], but also logs a fault that only the operator can end. Many callers retry or do without the
/// file, and would not report it.
pub(crate) fn logged_disk_error(op: DiskOp, file: &FileName, error: &io::Error) -> DiskError {
    thread_local!(static LIMITER: LogRateLimiter = LogRateLimiter::default());
    let error = disk_error(op, file, error);

    if matches!(error.fault, DiskFault::Denied | DiskFault::NoResources)
        && let Some(suppressed) = LIMITER.with(|limiter| limiter.admit(clock::monotonic()))
    {
        tracing::error!(suppressed, %error, "the operating system refused a disk operation");
    }
    error
}

#[cfg(test)]
mod tests {
    use libc::{EACCES, EAGAIN, EBADMSG, ECANCELED, EIO, EMFILE, ENFILE, ENOMEM, EPERM, EROFS, EUCLEAN};

    use super::*;

    #[test]
    fn only_errors_of_the_medium_or_the_file_system_are_io_faults() {
        let fault =
            |errno| disk_error(DiskOp::Read, &FileName::new("f"), &io::Error::from_raw_os_error(errno)).fault;

        for errno in [EACCES, EPERM, EROFS, EMFILE, ENFILE, ENOMEM, EAGAIN, ECANCELED] {
            assert!(fault(errno).is_environmental(), "{errno}");
        }
        assert_eq!([EIO, EBADMSG, EUCLEAN].map(fault), [DiskFault::Io; 3]);
    }
}
