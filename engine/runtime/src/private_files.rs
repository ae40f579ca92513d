//! Keeps the files of a data directory from accounts outside its group, because they hold records and credentials.
//!
//! The umask decides the group's access, on which backup agents and containers with an arbitrary UID depend.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The names that a broker creates in a data directory.
const BROKER_ENTRIES: [&str; 18] = [
    "ballast",
    "clean",
    "clock",
    "cores",
    "first_users",
    "initial_users",
    "inventory",
    "lock",
    "log-dirs.json",
    "meta",
    "moves",
    "node.json",
    "only-copies",
    "pending-moves",
    "set-aside",
    "shards.json",
    "start-counter",
    "topics",
];

const OTHERS: u32 = 0o007;

/// Returns options that open a file for writing. If they create it, other accounts have no access.
#[must_use]
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o666 & !OTHERS);
    options
}

/// Like [`File::create`], without access for other accounts.
///
/// # Errors
/// If the file cannot be created.
pub fn create(path: &Path) -> io::Result<File> {
    options().create(true).truncate(true).open(path)
}

/// Like [`fs::create_dir_all`], without access for other accounts.
///
/// # Errors
/// If a directory cannot be created.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o777 & !OTHERS).create(path)
}

/// Removes other accounts' access from the broker's entries in `data`, which `tar` or an earlier release may have left
/// open, and from `data` itself if it serves only the broker.
pub(crate) fn close_existing(data: &Path) {
    for path in BROKER_ENTRIES.map(|name| data.join(name)) {
        let is_open =
            path.symlink_metadata().is_ok_and(|entry| !entry.is_symlink() && entry.mode() & OTHERS != 0);
        if is_open && let Err(error) = close(&path) {
            tracing::warn!(%error, "failed to hide {} from other accounts: run `chmod o-rwx` on it", path.display());
        }
    }

    // A failure exposes only the names of the entries.
    if is_exclusive(data).unwrap_or(false) {
        let _ = close(&data.join("."));
    }
}

/// Returns whether `data` belongs to the broker's user and holds nothing else. An operator may also name a home
/// directory or a shared mount point, or grant the broker access only through the mode.
fn is_exclusive(data: &Path) -> io::Result<bool> {
    let dir = data.metadata()?;
    if dir.mode() & libc::S_ISVTX != 0 || dir.uid() != data.join("lock").metadata()?.uid() {
        return Ok(false);
    }

    for entry in fs::read_dir(data)? {
        let name = entry?.file_name();
        if name != "lost+found" && !BROKER_ENTRIES.iter().any(|known| name == *known) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn close(path: &Path) -> io::Result<()> {
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
    file.set_permissions(Permissions::from_mode(file.metadata()?.mode() & !OTHERS))
}
