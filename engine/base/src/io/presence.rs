//! Whether what was opened is still where it was opened.
//!
//! An open file takes writes and flushes long after its name is gone. So a broker that does not look at the names
//! acknowledges records that no start will ever find.
//!
//! | at the path of what was opened lies now | verdict |
//! |---|---|
//! | the same inode of the same file system | it is there |
//! | nothing | lost: it was removed, renamed, or its file system unmounted |
//! | another inode | lost: it was replaced |
//! | another file system | lost: something was mounted over it, or it was unmounted |
//! | something that the kernel cannot look at | nothing new: the operations that fail there tell |

/// What tells a file or directory from every other for as long as somebody has it open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileId {
    /// The file system.
    pub device: u64,
    /// Its number there.
    pub inode: u64,
}

/// What lies at a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathState {
    /// This.
    File(FileId),
    /// Nothing.
    Nothing,
    /// The kernel does not say.
    Unknown,
}

/// How a part of the data directory was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathLoss {
    /// Its path leads nowhere.
    #[error("no longer exists: it was removed, renamed or unmounted")]
    Gone,
    /// Its path leads to another file.
    #[error("was replaced after this broker opened it")]
    Replaced,
    /// Its path leads to another file system.
    #[error("is now on another file system: it was unmounted or mounted over after this broker opened it")]
    Covered,
}

/// Whether what was opened at a path is lost.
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
    fn only_the_same_inode_of_the_same_file_system_is_the_same() {
        let opened = FileId { device: 7, inode: 12 };
        for (seen, lost) in [
            (PathState::File(opened), None),
            (PathState::File(FileId { inode: 13, ..opened }), Some(PathLoss::Replaced)),
            // A root directory has the same number on each file system.
            (PathState::File(FileId { device: 8, ..opened }), Some(PathLoss::Covered)),
            (PathState::Nothing, Some(PathLoss::Gone)),
            (PathState::Unknown, None),
        ] {
            assert_eq!(loss(opened, seen), lost, "{seen:?}");
        }
    }
}
