//! Where things go when nobody says.
//!
//! | what | in a folder that has a `perf` | anywhere else |
//! |---|---|---|
//! | reports | `perf/runs` | `ringlog-runs`, or `runs` of the user's data where the folder cannot be written |
//! | data of a broker that lives for one load | `perf/data` | `data` of the user's data |
//! | noise floors, kept | `noise` of the user's data | the same |
//! | noise floors, read | there, and in `perf/noise` | there |
//!
//! The user's data are `$XDG_DATA_HOME/ringlog`, or `~/.local/share/ringlog`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{Access, access};

/// The lab's folder in a checkout, and wherever an earlier run has made one.
const LAB: &str = "perf";

fn is_lab() -> bool {
    Path::new(LAB).is_dir()
}

/// What this user's runs have in common.
pub fn user() -> PathBuf {
    let set = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || Some(std::env::home_dir().filter(|path| path.is_absolute())?.join(".local/share"));
    set.or_else(home).unwrap_or_default().join("ringlog")
}

/// The folder of a report that nobody named one for.
pub fn report(name: &str) -> PathBuf {
    let runs = match access(".", Access::WRITE_OK) {
        _ if is_lab() => Path::new(LAB).join("runs"),
        // Beside what the user works on, where a browser may look too.
        Ok(()) => PathBuf::from("ringlog-runs"),
        Err(_) => user().join("runs"),
    };
    runs.join(name)
}

/// Where a broker of our own keeps its data while a load lasts.
pub fn data() -> PathBuf {
    if is_lab() { Path::new(LAB).join("data") } else { user().join("data") }
}

/// Splits a comma-separated `--data` value into its directories, at least one.
pub fn split(list: &Path) -> Vec<&Path> {
    let items = list.to_str().unwrap_or_default().split(',').map(str::trim);
    let dirs: Vec<&Path> = items.filter(|dir| !dir.is_empty()).map(Path::new).collect();
    if dirs.is_empty() { vec![list] } else { dirs }
}

/// Where noise floors are kept.
pub fn noise() -> PathBuf {
    user().join("noise")
}

/// Where noise floors are looked for.
pub fn all_noise() -> Vec<PathBuf> {
    vec![noise(), Path::new(LAB).join("noise")]
}

/// Creates the directory `wanted` with its parents. If that name is taken, `.2`, `.3` and so on is appended.
pub(crate) fn create_unique_dir(wanted: &Path) -> io::Result<PathBuf> {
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
