//! Finds the files in a data directory that the broker's user does not own or cannot open.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use runtime::file_owner::FileOwner;
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::{Finding, Severity};

/// The entries that a broker must open. The operator may keep other files beside them.
const BROKER_ENTRIES: [&str; 9] = [
    "node.json",
    "lock",
    "first_users",
    "initial_users",
    "meta",
    "cores",
    "inventory",
    "topics",
    "set-aside",
];

/// Returns `None` if `data` has none of a broker's files, or if the broker's user is root, who can open any file.
pub(super) fn finding(data: &Path) -> Option<Finding> {
    let mut pending: Vec<_> = BROKER_ENTRIES.iter().map(|name| data.join(name)).collect();
    pending.retain(|path| path.exists());
    pending.reverse();

    // Only the broker's user can try the files. Other users can compare their owners.
    let caller = rustix::process::getuid().as_raw();
    let owners = [&data.join("node.json"), data].map(|path| Some(FileOwner::of(path)?.uid));
    // Root may have provided the directory to the caller through its mode.
    let writer = access(data, Access::WRITE_OK).ok().map(|()| caller);
    let user =
        owners.into_iter().chain([writer]).flatten().find(|uid| *uid != 0).filter(|_| !pending.is_empty())?;
    let is_denied = |path: &Path| {
        caller == user
            && matches!(access(path, Access::READ_OK | Access::WRITE_OK), Err(Errno::ACCESS | Errno::PERM))
    };

    let (mut first, mut count, mut severity) = (None, 0_u64, Severity::Warning);
    while let Some(path) = pending.pop() {
        // A running broker may have deleted the file.
        let Ok(file) = fs::symlink_metadata(&path) else { continue };
        if file.is_dir() {
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }

        let is_denied = is_denied(&path);
        if is_denied {
            severity = Severity::Fatal;
        }
        if is_denied || file.uid() != user {
            count += 1;
            first.get_or_insert_with(|| {
                format!("{} has user {} and mode {:o}", path.display(), file.uid(), file.mode() & 0o777)
            });
        }
    }

    let current = match first {
        None => format!("user {user}"),
        Some(first) if count == 1 => first,
        Some(first) => format!("{first}, and {} more", count - 1),
    };
    Some(Finding {
        condition: "file owner",
        required: format!("user {user}"),
        current,
        severity,
        passed: count == 0,
        fix: "the data is not damaged; stop the broker, and run `chown -R USER: DIR` and `chmod -R u+rwX DIR` with the \
              broker's user",
    })
}
