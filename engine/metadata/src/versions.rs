//! The metadata version, which keeps a release from opening metadata that it cannot read.

/// The version at which a broker runs. Stored metadata of a lower version is migrated, and a higher one is refused.
pub const METADATA_VERSION_CURRENT: u16 = 11;

/// The feature whose level is the metadata version.
pub const METADATA_VERSION: &str = "ringlog.metadata.version";
