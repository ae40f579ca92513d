//! The table of Kafka's broker settings for tiered storage that have an effect.

use super::def::{Def, Kind};

/// The definitions, sorted by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "remote.list.offsets.request.timeout.ms",
        Kind::Long(1, i64::MAX),
        Some("30000"),
        "How long ListOffsets waits for the object store, unless the request has its own timeout.",
    ),
    Def::new(
        "remote.log.manager.task.interval.ms",
        Kind::Long(1, i64::MAX),
        Some("1000"),
        "How often tiered partitions are checked for segments to upload or delete. Kafka's default is 30000.",
    )
    .fixed(),
    Def::new(
        "remote.log.storage.system.enable",
        Kind::Bool,
        Some("false"),
        "Not needed, because tiering.url enables tiered storage. It must not be set to false if that URL is set.",
    )
    .fixed(),
];
