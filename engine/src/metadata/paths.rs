//! The directory that holds the metadata files.

use crate::io::FileName;

pub(super) fn dir() -> FileName {
    FileName::new("meta")
}
