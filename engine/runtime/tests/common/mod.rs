//! Helpers that run tests on a real file system and a dedicated executor.

use std::future::Future;
use std::path::{Path, PathBuf};

use runtime::data_dir::{DirectIo, probe_direct_io};
use runtime::executor::{ExecutorSettings, start};

/// Creates a temporary directory on the build directory's file system.
///
/// # Panics
/// If that file system does not support direct I/O, which these tests need.
#[allow(dead_code, reason = "each test file uses only part of this module")]
pub(crate) fn real_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let direct = probe_direct_io(dir.path()).unwrap();
    assert_eq!(
        direct,
        DirectIo::Supported,
        "{} takes no direct I/O: put CARGO_TARGET_DIR on a disk",
        dir.path().display()
    );
    dir
}

/// Runs `main(dir)` on an executor with a buffer pool of `pool_bytes`.
#[allow(dead_code, reason = "each test file uses only part of this module")]
pub(crate) fn on_executor<F, T>(
    dir: &Path,
    pool_bytes: usize,
    main: impl FnOnce(PathBuf) -> F + Send + 'static,
) -> T
where
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    on(ExecutorSettings { pool_bytes, ..ExecutorSettings::default() }, dir, main)
}

/// Runs `main(dir)` on an executor with the given settings.
pub(crate) fn on<F, T>(
    settings: ExecutorSettings,
    dir: &Path,
    main: impl FnOnce(PathBuf) -> F + Send + 'static,
) -> T
where
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let dir = dir.to_owned();
    start(settings, move || main(dir)).unwrap().join().unwrap()
}
