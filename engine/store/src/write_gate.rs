//! Keeps direct and buffered writes to one file from overlapping in time.
//!
//! A direct write invalidates the cached pages it touches when it completes. If a buffered write dirtied one of those pages
//! meanwhile, Linux fails the file's next flush with EIO. Neighbouring journal frames share a page when pages, file system blocks
//! or folios are larger than 4 KiB.

use std::cell::Cell;
use std::os::fd::BorrowedFd;

use engine::base::Signal;
use engine::io::BLOCK;

/// Counts a file's writes of each kind. Buffered writes have priority, because a stream of direct writes may never pause.
#[derive(Default, Debug)]
pub(crate) struct WriteGate {
    direct: Cell<usize>,
    buffered: Cell<usize>,
    drained: Signal,
}

/// Holds back writes of the other kind until it is dropped.
pub(crate) struct WritePermit<'a> {
    count: &'a Cell<usize>,
    drained: &'a Signal,
}

impl WriteGate {
    pub(crate) async fn enter_direct(&self) -> WritePermit<'_> {
        while self.buffered.get() > 0 {
            self.drained.wait().await;
        }
        self.permit(&self.direct)
    }

    pub(crate) async fn enter_buffered(&self) -> WritePermit<'_> {
        let permit = self.permit(&self.buffered);
        while self.direct.get() > 0 {
            self.drained.wait().await;
        }
        permit
    }

    fn permit<'a>(&'a self, count: &'a Cell<usize>) -> WritePermit<'a> {
        count.set(count.get() + 1);
        WritePermit { count, drained: &self.drained }
    }
}

impl Drop for WritePermit<'_> {
    fn drop(&mut self) {
        self.count.set(self.count.get() - 1);
        if self.count.get() == 0 {
            self.drained.notify();
        }
    }
}

/// Whether a buffered write of a single block also dirties its neighbours.
pub(crate) fn blocks_share_pages(file: BorrowedFd<'_>) -> bool {
    // SAFETY: `sysconf` takes no pointers and only reads a constant of the process.
    let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    let block_bytes = rustix::fs::fstat(file).ok().and_then(|stat| usize::try_from(stat.st_blksize).ok());
    [usize::try_from(page_bytes).ok(), block_bytes]
        .iter()
        .any(|bytes| bytes.is_none_or(|bytes| bytes > BLOCK))
}
