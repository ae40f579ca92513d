//! The metadata versions, and what each of them introduces.

/// The metadata version that introduces eligible leader replicas.
pub const ELR_LEVEL: u8 = 4;

/// The metadata version that introduces several log directories per broker.
pub const DIRECTORIES_LEVEL: u8 = 6;

/// The metadata version that introduces share groups, streams groups and client telemetry.
pub const SHARE_GROUPS_LEVEL: u8 = 7;

/// The metadata version that introduces the records for recovery from replaced and restored directories.
pub const RECOVERY_LEVEL: u8 = 8;

/// The metadata version from which snapshots list recently deleted topics.
pub const DELETIONS_LEVEL: u8 = 9;

/// The metadata version that introduces tiered storage.
pub const TIERING_LEVEL: u8 = 10;

/// The metadata version that introduces the records with which a cluster heals without an operator: a core number per
/// replica for rebalancing, the history of brokers' logs, and the state of uploads and deletions.
pub const HEALING_LEVEL: u8 = 11;

/// The latest metadata version that this build reads.
pub const METADATA_VERSION_MAX: u8 = HEALING_LEVEL;

/// The feature whose level says which records every broker can read.
pub const METADATA_VERSION: &str = "ringlog.metadata.version";
