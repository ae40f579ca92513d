//! Detects that an open file or directory is no longer at its original path.
//!
//! An open file accepts writes and flushes even after it is unlinked. A broker that did not check the paths of its
//! open files would acknowledge records that are gone after a restart.
//!
//! | The path now refers to | Result |
//! |---|---|
//! | The same inode on the same file system | Present |
//! | Nothing | Lost: removed, renamed or unmounted |
//! | Another inode | Lost: replaced |
//! | Another file system | Lost: mounted over or unmounted |
//! | Something that the kernel cannot inspect | No result; failing I/O operations will report the problem |

/// Uniquely identifies a file or directory for as long as it is open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileId {
    /// The device number of the file system.
    pub device: u64,
    /// The inode number.
    pub inode: u64,
}

/// The result of looking up a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathState {
    /// The file with this identity is at the path.
    File(FileId),
    /// The path does not exist.
    Nothing,
    /// The lookup failed, so the state of the path is unknown.
    Unknown,
}

/// How a part of the data directory was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathLoss {
    /// The path no longer exists.
    #[error("no longer exists: it was removed, renamed or unmounted")]
    Gone,
    /// The path now refers to a different file.
    #[error("was replaced after this broker opened it")]
    Replaced,
    /// The path is now on a different file system.
    #[error("is now on another file system: it was unmounted or mounted over after this broker opened it")]
    Covered,
}

/// Compares an open file with the current state of its path. Returns how the file was lost, or `None` if no loss is
/// detected.
#[must_use]
pub fn loss(opened: FileId, seen: PathState) -> Option<PathLoss> {
    match seen {
        PathState::File(now) if now == opened => None,
        PathState::File(now) if now.device == opened.device => Some(PathLoss::Replaced),
        PathState::File(_) => Some(PathLoss::Covered),
        PathState::Nothing => Some(PathLoss::Gone),
        PathState::Unknown => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_lost_unless_device_and_inode_match() {
        let opened = FileId { device: 7, inode: 12 };
        for (seen, lost) in [
            (PathState::File(opened), None),
            (PathState::File(FileId { inode: 13, ..opened }), Some(PathLoss::Replaced)),
            // Root directories of different file systems can have the same inode number.
            (PathState::File(FileId { device: 8, ..opened }), Some(PathLoss::Covered)),
            (PathState::Nothing, Some(PathLoss::Gone)),
            (PathState::Unknown, None),
        ] {
            assert_eq!(loss(opened, seen), lost, "{seen:?}");
        }
    }
}
