//! [`ReadOnlyDisk`]: a `Disk` over plain files, which lets offline tools inspect a data directory with the engine's
//! readers.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use base::Instant;
use base::io::{DirEntry, Disk, DiskError, DiskFault, DiskOp, DiskResult, DiskSpace, FileName, Open};

use crate::blocking_fs::{self, SmallFileRead};
use crate::file::disk_error;

/// A read-only view of a data directory. It takes no lock, so the directory may belong to a running broker.
///
/// Modifying operations fail, and flushes do nothing. Every future completes on its first poll, so no runtime is
/// needed.
#[derive(Clone, Debug)]
pub struct ReadOnlyDisk {
    root: Rc<Path>,
    left_out: Rc<RefCell<BTreeSet<FileName>>>,
}

impl ReadOnlyDisk {
    /// Creates a read-only view of the directory `root`.
    #[must_use]
    pub fn new(root: &Path) -> ReadOnlyDisk {
        ReadOnlyDisk { root: root.into(), left_out: Rc::default() }
    }

    /// Hides `file` from directory listings, so that a reader that would fail on the file can continue.
    pub fn leave_out(&self, file: FileName) {
        self.left_out.borrow_mut().insert(file);
    }

    /// Returns the full path of a file.
    #[must_use]
    pub fn path(&self, name: &FileName) -> PathBuf {
        self.root.join(name.as_str())
    }
}

fn refuse<T>(op: DiskOp, file: &FileName) -> DiskResult<T> {
    Err(disk_error(op, file, &io::Error::from_raw_os_error(libc::EROFS)))
}

impl Disk for ReadOnlyDisk {
    type Buf = Vec<u8>;
    type Chunk = Rc<[u8]>;
    type File = Rc<(FileName, File)>;

    fn take(&self, len: usize) -> Option<Vec<u8>> {
        Some(vec![0; len])
    }
    fn seal(&self, buf: Vec<u8>, len: usize) -> Rc<[u8]> {
        buf[..len].into()
    }
    fn pool_free(&self) -> usize {
        usize::MAX
    }
    fn pool_size(&self) -> usize {
        usize::MAX
    }
    fn files_max(&self) -> usize {
        usize::MAX
    }
    fn now(&self) -> Instant {
        Instant::default()
    }
    async fn pause(&self) {}

    async fn yield_to_writes(&self) {}

    async fn open(&self, name: &FileName, how: Open) -> DiskResult<Self::File> {
        match File::open(self.path(name)) {
            Ok(file) => Ok(Rc::new((name.clone(), file))),
            Err(_) if how == Open::OrCreate => refuse(DiskOp::Open, name),
            Err(error) => Err(disk_error(DiskOp::Open, name, &error)),
        }
    }
    async fn len(&self, file: &Self::File) -> DiskResult<u64> {
        file.1.metadata().map(|meta| meta.len()).map_err(|error| disk_error(DiskOp::Read, &file.0, &error))
    }
    async fn read(&self, file: &Self::File, at: u64, len: usize) -> DiskResult<Rc<[u8]>> {
        let (mut bytes, mut read) = (vec![0; len], 0);
        while read < len {
            match file.1.read_at(&mut bytes[read..], at + read as u64) {
                Ok(0) => break,
                Ok(n) => read += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(disk_error(DiskOp::Read, &file.0, &error)),
            }
        }
        Ok(bytes[..read].into())
    }
    async fn list(&self, dir: &FileName) -> DiskResult<Vec<DirEntry>> {
        let mut found =
            blocking_fs::list(&self.root, dir).map_err(|error| disk_error(DiskOp::List, dir, &error))?;
        found.retain(|entry| !self.left_out.borrow().contains(&entry.name));
        Ok(found)
    }
    async fn read_small(&self, name: &FileName, max: usize) -> DiskResult<Option<Vec<u8>>> {
        match blocking_fs::read_small(&self.path(name), max) {
            Ok(SmallFileRead::Bytes(bytes)) => Ok(Some(bytes)),
            Ok(SmallFileRead::Missing) => Ok(None),
            Ok(SmallFileRead::TooLarge) => {
                Err(DiskError { op: DiskOp::Read, file: name.clone(), fault: DiskFault::TooLarge, errno: 0 })
            }
            Err(error) => Err(disk_error(DiskOp::Read, name, &error)),
        }
    }
    async fn space(&self) -> DiskResult<DiskSpace> {
        blocking_fs::space(&self.root)
            .map_err(|error| disk_error(DiskOp::List, &FileName::new("data"), &error))
    }
    async fn flush(&self, _: &Self::File) -> DiskResult<()> {
        Ok(())
    }
    async fn flush_all(&self, _: &[Self::File]) -> DiskResult<()> {
        Ok(())
    }
    async fn sync_all(&self, _: &[Self::File]) -> DiskResult<()> {
        Ok(())
    }
    async fn sync_dir(&self, _: &FileName) -> DiskResult<()> {
        Ok(())
    }
    async fn allocate(&self, file: &Self::File, _: u64) -> DiskResult<()> {
        refuse(DiskOp::Allocate, &file.0)
    }
    async fn write(&self, file: &Self::File, _: u64, _: Rc<[u8]>) -> DiskResult<()> {
        refuse(DiskOp::Write, &file.0)
    }
    async fn truncate(&self, file: &Self::File, _: u64) -> DiskResult<()> {
        refuse(DiskOp::Truncate, &file.0)
    }
    async fn rename(&self, from: &FileName, _: &FileName) -> DiskResult<()> {
        refuse(DiskOp::Rename, from)
    }
    async fn remove(&self, name: &FileName) -> DiskResult<()> {
        refuse(DiskOp::Remove, name)
    }
    async fn make_dir(&self, dir: &FileName) -> DiskResult<()> {
        refuse(DiskOp::MakeDir, dir)
    }
    async fn add_dir(&self, dir: &FileName) -> DiskResult<()> {
        refuse(DiskOp::MakeDir, dir)
    }
    async fn replace(&self, name: &FileName, _: Vec<u8>) -> DiskResult<()> {
        refuse(DiskOp::Replace, name)
    }
}
