//! Lists directories and reads small files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use server::StoredDirs;

/// The size limit of a file that is read into memory at once.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 30;

/// Returns `path` itself if it is a file, or the directory's files sorted by name.
pub(super) fn files(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !fs::metadata(path).with_context(|| path.display().to_string())?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a whole file.
pub(super) fn read_small(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::metadata(path)?.len();
    anyhow::ensure!(bytes <= SMALL_FILE_BYTES_MAX, "{} is too large to read ({bytes} bytes)", path.display());
    Ok(fs::read(path)?)
}

/// Returns whether a broker has stored partitions in `dir`. One of the expected subdirectories is enough, because the
/// others may have been lost.
pub(crate) fn is_data_dir(dir: &Path) -> bool {
    ["cores", "inventory", "topics"].iter().any(|name| dir.join(name).is_dir())
}

/// Identifies a broker's comma-separated data directories, and fails if the list omits one.
pub(super) fn data_dirs(list: &Path) -> anyhow::Result<StoredDirs> {
    let dirs = listed_data_dirs(list)?;
    StoredDirs::require_all(&dirs.paths())?;
    Ok(dirs)
}

/// Like [`data_dirs`], but accepts an incomplete list.
pub(super) fn listed_data_dirs(list: &Path) -> anyhow::Result<StoredDirs> {
    let dirs = StoredDirs::identify(list)?;
    for (dir, id) in &dirs.all {
        let invalid =
            |name| format!("{} is not an initialized data directory: cannot read {name}", dir.display());
        anyhow::ensure!(is_data_dir(dir), invalid("cores/"));
        id.with_context(|| invalid("node.json"))?;
    }
    Ok(dirs)
}

/// The number and directory of each core, in order.
pub(super) fn core_dirs(root: &Path) -> anyhow::Result<Vec<(u16, PathBuf)>> {
    let mut found = Vec::new();
    if !root.join("cores").try_exists()? {
        return Ok(found);
    }
    for entry in fs::read_dir(root.join("cores"))? {
        let entry = entry?;
        if let Ok(core) = entry.file_name().to_string_lossy().parse() {
            found.push((core, entry.path()));
        }
    }
    found.sort();
    Ok(found)
}
