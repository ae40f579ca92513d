//! How many bytes a partition has in one commit.
//!
//! A batch is copied to where it will be written from as it comes, before anybody knows what follows it into the same frame. So the
//! commits before stand in for that.

use crate::io::IO_BYTES_MAX;

/// A share counts up to so many bytes: one burst alone makes no habit.
const BYTES_MAX: u32 = 2 * IO_BYTES_MAX as u32;

/// The last commit counts as one of so many: large and small frames take turns under load.
const COMMITS: u32 = 4;

/// A partition's share of the commits that it has had anything in.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Share {
    /// The low bits of the last such frame's number, and its bytes in that.
    frame: u32,
    bytes: u32,
    /// The moving mean of those before it.
    usual: u32,
}

impl Share {
    /// What the open frame is likely to get, bytes.
    pub(crate) fn usual(&self) -> usize {
        self.usual as usize
    }

    /// A batch has joined the frame `sequence`.
    pub(crate) fn add(&mut self, sequence: u64, bytes: u32) {
        if std::mem::replace(&mut self.frame, sequence as u32) != self.frame {
            self.usual = self.usual - self.usual / COMMITS + std::mem::take(&mut self.bytes) / COMMITS;
        }
        self.bytes = self.bytes.saturating_add(bytes).min(BYTES_MAX);
    }
}
