//! Migrates stored metadata to the current version. No other decision depends on the version.
//!
//! The migration is one log entry, so a crash leaves either all of it or none. A single broker appends it at boot. In a
//! cluster, any broker commits it before its first other change, for which a quorum is enough.

use std::collections::BTreeSet;

use metadata::{HistoryRecord, Image, METADATA_VERSION, METADATA_VERSION_CURRENT, MetadataRecord};

use super::last_copy::awaits_check;

/// The first metadata version at which every broker lists its starts in `meta/starts`.
const COMPLETE_STARTS_VERSION: u16 = 4;

/// The first metadata version that records doubtful elections.
const DOUBTFUL_ELECTIONS_VERSION: u16 = 8;

/// The cluster's metadata version.
#[must_use]
pub fn metadata_version(image: &Image) -> u16 {
    image.feature(METADATA_VERSION).unwrap_or(1)
}

/// Whether `image` describes a cluster at an older metadata version.
#[must_use]
pub fn needs_migration(image: &Image) -> bool {
    image.cluster().is_some() && metadata_version(image) < METADATA_VERSION_CURRENT
}

/// Whether a broker with this stored `image` may have run without listing that start in `meta/starts`. The file would
/// then make its directory look like a restored copy.
#[must_use]
pub fn may_have_unlisted_starts(image: &Image) -> bool {
    needs_migration(image) && metadata_version(image) < COMPLETE_STARTS_VERSION
}

/// Whether a replica may have lost a doubtful election that this stored `image` does not record. Its log may then be the
/// last copy of acknowledged records.
#[must_use]
pub fn may_have_unrecorded_elections(image: &Image) -> bool {
    needs_migration(image) && metadata_version(image) < DOUBTFUL_ELECTIONS_VERSION
}

/// Returns the records that migrate `image`, or none if it is current. Older versions do not record unclean shutdowns,
/// so every broker with a replica that still awaits its check is marked.
#[must_use]
pub fn migration_records(image: &Image) -> Vec<MetadataRecord> {
    if !needs_migration(image) {
        return Vec::new();
    }

    let mut unchecked = BTreeSet::new();
    for state in image.topics().flat_map(|topic| &topic.partitions) {
        unchecked.extend(state.eligible().filter(|&node| awaits_check(state, node)));
    }

    let mark = |node| MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: true });
    std::iter::once(version_record()).chain(unchecked.into_iter().map(mark)).collect()
}

/// The record that sets the current metadata version.
pub(super) fn version_record() -> MetadataRecord {
    MetadataRecord::FeatureSet { name: METADATA_VERSION.to_owned(), level: METADATA_VERSION_CURRENT }
}
