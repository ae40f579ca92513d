//! The directory that holds the metadata files.

use base::io::FileName;

pub(super) fn dir() -> FileName {
    FileName::new("meta")
}
