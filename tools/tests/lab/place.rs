//! Where a bench of a test runs, and that it runs alone.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A bench keeps two cores busy: several at once would only measure each other.
static ALONE: Mutex<()> = Mutex::new(());

/// A directory on a disk, and the machine while it lives.
pub(crate) struct Place {
    dir: tempfile::TempDir,
    _alone: MutexGuard<'static, ()>,
}

impl Place {
    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }
}

pub(crate) fn directory() -> Place {
    let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = crate::harness::directory();
    Place { dir, _alone: alone }
}
