//! Default directories for benchmark files.
//!
//! | Files | If the working directory contains `perf` | Otherwise |
//! |---|---|---|
//! | Reports | `perf/runs` | `ringlog-runs`, or `USER/runs` if the working directory is not writable |
//! | Temporary broker data | `perf/data` | `USER/data` |
//!
//! `USER` is the user's data directory: `$XDG_DATA_HOME/ringlog` or `~/.local/share/ringlog`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{Access, access};

/// The directory for benchmark files. It exists in a checkout, and wherever an earlier run created it.
const LAB: &str = "perf";

fn is_lab() -> bool {
    Path::new(LAB).is_dir()
}

/// Returns the user's Ringlog data directory.
pub fn user() -> PathBuf {
    let set = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || Some(std::env::home_dir().filter(|path| path.is_absolute())?.join(".local/share"));
    set.or_else(home).unwrap_or_default().join("ringlog")
}

/// Returns the default directory for the report `name`.
pub fn report(name: &str) -> PathBuf {
    let runs = match access(".", Access::WRITE_OK) {
        _ if is_lab() => Path::new(LAB).join("runs"),
        // Prefer the working directory, because a browser is also allowed to read the report there.
        Ok(()) => PathBuf::from("ringlog-runs"),
        Err(_) => user().join("runs"),
    };
    runs.join(name)
}

/// Returns the directory for a local broker's data during a run.
pub fn data() -> PathBuf {
    if is_lab() { Path::new(LAB).join("data") } else { user().join("data") }
}

/// Splits a comma-separated `--data` value into its directories, at least one.
pub fn split(list: &Path) -> Vec<&Path> {
    let items = list.to_str().unwrap_or_default().split(',').map(str::trim);
    let dirs: Vec<&Path> = items.filter(|dir| !dir.is_empty()).map(Path::new).collect();
    if dirs.is_empty() { vec![list] } else { dirs }
}

/// Creates the directory `wanted` with its parents. If that name is taken, `.2`, `.3` and so on is appended.
pub fn create_unique_dir(wanted: &Path) -> io::Result<PathBuf> {
    if let Some(parent) = wanted.parent() {
        fs::create_dir_all(parent)?;
    }
    let (mut path, mut number) = (wanted.to_path_buf(), 1_u64);
    loop {
        match fs::create_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            created => return created.map(|()| path),
        }
        path = wanted.with_added_extension(number.to_string());
    }
}
