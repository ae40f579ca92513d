//! Gives each benchmark test a working directory, and keeps these tests from running concurrently.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Serializes the benchmarks. Each keeps two cores busy, so concurrent ones would distort each other's results.
static ALONE: Mutex<()> = Mutex::new(());

/// A temporary directory on a real disk, which also holds the benchmark lock until it is dropped.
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
