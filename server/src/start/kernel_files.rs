//! Keeps files in `/proc` and `/sys` open between memory samples.
//!
//! The kernel regenerates such a file for every read at offset 0, so one `pread` returns its current text.

use std::cell::RefCell;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::cgroup::read_kernel_file;

/// The size of one read. The sampled files have about 2 KiB at most on a usual machine.
const READ_BYTES: usize = 4096;

/// The most files that stay open. They count against the descriptors that are reserved for the process.
const OPEN_MAX: usize = 8;

/// The files that recent samples have read.
#[derive(Default)]
pub(super) struct KernelFiles {
    open: RefCell<Vec<KernelFile>>,
}

struct KernelFile {
    path: Box<Path>,
    file: File,
    was_read: bool,
}

impl KernelFiles {
    /// Returns the current text of a file that the kernel generates in one piece, unlike a list such as `mountinfo`.
    pub(super) fn read(&self, path: &Path) -> Option<String> {
        let mut open = self.open.borrow_mut();
        if let Some(index) = open.iter().position(|file| file.path.as_os_str() == path.as_os_str()) {
            if let Some(text) = open[index].read() {
                return Some(text);
            }
            // The descriptor of a removed cgroup file fails even after the file has been created again.
            open.swap_remove(index);
        }

        if open.len() == OPEN_MAX {
            return read_kernel_file(path);
        }

        // A missing file is tried every time, because enabling a cgroup controller creates its files.
        open.push(KernelFile { file: File::open(path).ok()?, path: path.into(), was_read: false });
        open.last_mut()?.read()
    }

    /// Closes the files that were not read since the last call, such as those of a cgroup that the process has left.
    pub(super) fn close_unused(&self) {
        self.open.borrow_mut().retain_mut(|file| std::mem::take(&mut file.was_read));
    }
}

impl KernelFile {
    fn read(&mut self) -> Option<String> {
        self.was_read = true;

        let mut buffer = [0_u8; READ_BYTES];
        match self.file.read_at(&mut buffer, 0).ok()? {
            // The text may be longer than the buffer.
            READ_BYTES => read_kernel_file(&self.path),
            length => String::from_utf8(buffer[..length].to_vec()).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_is_read_afresh_and_stays_open_until_a_sample_skips_it() {
        let dir = tempfile::tempdir().unwrap();
        let (files, path) = (KernelFiles::default(), dir.path().join("memory.max"));
        assert_eq!(files.read(&path), None);

        for text in ["8192".to_owned(), "9".repeat(READ_BYTES + 1), "max".to_owned()] {
            fs::write(&path, &text).unwrap();
            assert_eq!(files.read(&path), Some(text));
            files.close_unused();
        }

        fs::remove_file(&path).unwrap();
        assert_eq!(files.read(&path).as_deref(), Some("max"));
        files.close_unused();
        files.close_unused();
        assert_eq!(files.read(&path), None);
    }

    #[test]
    fn a_descriptor_that_fails_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (files, path) = (KernelFiles::default(), dir.path().join("memory.max"));
        // A directory can be opened but not read.
        fs::create_dir(&path).unwrap();
        assert_eq!(files.read(&path), None);

        fs::remove_dir(&path).unwrap();
        fs::write(&path, "max").unwrap();
        assert_eq!(files.read(&path).as_deref(), Some("max"));
        assert_eq!(files.open.borrow().len(), 1);
    }
}
