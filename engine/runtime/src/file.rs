//! Open file handles, and the conversion of OS errors to disk errors.

use std::cell::OnceCell;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::rc::Rc;

use base::io::{DiskError, DiskFault, DiskOp, FileName};

use crate::blocking_fs;
use crate::direct_io::DirectFile;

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
        _ => DiskFault::Io,
    };
    DiskError { op, file: file.clone(), fault, errno }
}
