//! The handle of an open file on a simulated disk.

use std::fmt;
use std::rc::Rc;

use base::io::FileName;

use crate::descriptor::Descriptor;
use crate::inode::InodeRef;

/// An open file.
#[derive(Clone)]
pub struct File {
    pub(crate) name: Rc<FileName>,
    pub(crate) inode: InodeRef,
    /// For a segment file, the descriptor that counts against the limit on open files.
    pub(crate) _descriptor: Option<Rc<Descriptor>>,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "File({})", self.name)
    }
}
