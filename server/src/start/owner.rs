//! Keeps a command that root runs from leaving files that the broker's user cannot open.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use runtime::file_owner::FileOwner;

use super::error::StartError;

/// Returns the owner of the broker's files in `data`, or of the directory if it has none yet. The files come first,
/// because a broker may run in a directory that another user has provided.
pub(super) fn of(data: &Path) -> Option<FileOwner> {
    // A symbolic link would let the directory's user choose any owner.
    let identity = data.join("node.json").symlink_metadata().ok().filter(|file| !file.is_symlink());
    identity.map(|file| FileOwner { uid: file.uid(), gid: file.gid() }).or_else(|| FileOwner::of(data))
}

/// Makes root create files as the owner of `data`, on this thread and on the threads that it starts later.
///
/// # Errors
/// If root lacks the privilege.
pub(super) fn adopt(data: &Path) -> Result<(), StartError> {
    let Some(owner) = of(data) else { return Ok(()) };

    owner.adopt().map_err(|error| {
        StartError::precondition(format!(
            "the owner of {} is user {}, and this process cannot create files as that user ({error}): run the \
             command as that user",
            data.display(),
            owner.uid
        ))
    })
}
