//! Makes root create files as the owner of a data directory, whose broker could otherwise not open them.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use rustix::process::{
    dumpable_behavior, geteuid, parent_process_death_signal, set_dumpable_behavior,
    set_parent_process_death_signal,
};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

/// The user and group that own a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileOwner {
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

impl FileOwner {
    /// Returns the owner of `path`, or `None` if the path cannot be examined.
    #[must_use]
    pub fn of(path: &Path) -> Option<FileOwner> {
        fs::metadata(path).ok().map(|file| FileOwner { uid: file.uid(), gid: file.gid() })
    }

    /// Returns whether the files that this process creates can belong to this user.
    #[must_use]
    pub fn can_own_new_files(self) -> bool {
        geteuid().is_root() || geteuid().as_raw() == self.uid
    }

    /// Gives this owner the files that the calling thread, and the threads that it starts later, create. Does nothing
    /// unless the process runs as root.
    ///
    /// Only the file system IDs change, so root can still read its keys and bind its ports. Unlike a `chown` after each
    /// creation, this leaves no moment at which a crash would leave a file to root. Root can then write only where the
    /// owner can. Otherwise a symbolic link in the directory would give that user a new file in any place.
    ///
    /// # Errors
    /// If the process lacks `CAP_SETUID` or `CAP_SETGID`, or its user namespace lacks the IDs.
    pub fn adopt(self) -> io::Result<()> {
        if !geteuid().is_root() || self.uid == 0 {
            return Ok(());
        }

        // The kernel resets these three when the IDs change.
        let (privileges, dumpable) = (capabilities(None)?, dumpable_behavior()?);
        let death_signal = parent_process_death_signal()?;
        let is_changed = self.set_file_system_ids();
        let mut reduced = capabilities(None)?;
        reduced.effective |= privileges.effective & CapabilitySet::DAC_READ_SEARCH;
        set_capabilities(None, reduced)?;
        set_parent_process_death_signal(death_signal)?;
        // The kernel refuses one of its own modes here, and then only core dumps are affected.
        let _ = set_dumpable_behavior(dumpable);

        if is_changed { Ok(()) } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }

    #[expect(unsafe_code, reason = "rustix has no setfsuid")]
    fn set_file_system_ids(self) -> bool {
        // SAFETY: the calls take no pointers. They report no errors and return the previous ID, so each is repeated.
        unsafe {
            libc::setfsgid(self.gid);
            libc::setfsuid(self.uid);
            libc::setfsgid(self.gid) as u32 == self.gid && libc::setfsuid(self.uid) as u32 == self.uid
        }
    }
}
