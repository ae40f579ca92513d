//! The local and remote offsets of a tiered topic. They come from ListOffsets, so they are available from Kafka too.

use std::collections::BTreeMap;

use client::ClientError;
use client::metadata::{NamedPartition, TopicInfo};
use serde_json::Value;
use wire::ApiKey;
use wire::list_offsets::{EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST_TIERED};

use crate::cluster::Cluster;
use crate::offsets::Offsets;
use crate::table::table;

/// A partition's offsets in both tiers. An offset is `None` if the leader did not return it.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct PartitionTiers {
    start: Option<i64>,
    end: Option<i64>,
    local_start: Option<i64>,
    last_tiered: Option<i64>,
    pending_upload: Option<i64>,
}

/// Returns the tiers of each of the topic's partitions, by index, given their start and end offsets.
pub(super) fn list(
    cluster: &mut Cluster,
    topic: &TopicInfo,
    starts: &Offsets,
    ends: &Offsets,
) -> Result<BTreeMap<i32, PartitionTiers>, ClientError> {
    let local_starts = offsets_from_version(cluster, topic, EARLIEST_LOCAL, 8)?;
    let last_tiered = offsets_from_version(cluster, topic, LATEST_TIERED, 9)?;
    let pending_uploads = offsets_from_version(cluster, topic, EARLIEST_PENDING_UPLOAD, 11)?;
    let tiers = |place: NamedPartition| {
        let known = |offsets: &Offsets| offsets.known(&place).filter(|offset| *offset >= 0);
        let tiers = PartitionTiers {
            start: known(starts),
            end: known(ends),
            local_start: known(&local_starts),
            last_tiered: known(&last_tiered),
            pending_upload: known(&pending_uploads),
        };
        (place.1, tiers)
    };
    Ok(topic.places().map(tiers).collect())
}

/// Asks only the reachable leaders that support `version` of ListOffsets. An older broker would take the special
/// timestamp for a time, and return the first offset.
fn offsets_from_version(
    cluster: &mut Cluster,
    topic: &TopicInfo,
    timestamp: i64,
    version: i16,
) -> Result<Offsets, ClientError> {
    let (reachable, mut places) = (cluster.nodes(), Vec::new());
    for (place, partition) in topic.places().zip(&topic.partitions) {
        if reachable.contains(&partition.leader)
            && cluster.node(partition.leader)?.versions().of(ApiKey::ListOffsets) >= Some(version)
        {
            places.push(place);
        }
    }
    cluster.offsets(std::slice::from_ref(topic), &places, timestamp)
}

impl PartitionTiers {
    /// The number of offsets that are not uploaded yet, including those of the active segment.
    fn upload_lag(&self) -> Option<i64> {
        let after_tiered = self.last_tiered.map(|last| last.saturating_add(1));
        let pending = self.pending_upload.or(after_tiered)?.max(self.start?);
        Some((self.end? - pending).max(0))
    }

    /// Adds the tiers to a partition's JSON object.
    pub(super) fn add_to(&self, object: &mut Value) {
        object["local_start_offset"] = self.local_start.into();
        object["last_tiered_offset"] = self.last_tiered.into();
        object["upload_lag"] = self.upload_lag().into();
    }
}

/// Formats the tiers as a table. As in the table of partitions, an end is the offset after the last record.
pub(super) fn text(partitions: &BTreeMap<i32, PartitionTiers>) -> String {
    let row = |(index, tiers): (&i32, &PartitionTiers)| {
        let remote = tiers.start.zip(tiers.last_tiered).filter(|(start, last)| start <= last);
        let (start, end) = remote.map(|(start, last)| (start, last.saturating_add(1))).unzip();
        let cells = [Some(i64::from(*index)), start, end, tiers.local_start, tiers.end, tiers.upload_lag()];
        cells.map(|cell| cell.map_or("-".to_owned(), |number| number.to_string())).to_vec()
    };
    let rows: Vec<Vec<String>> = partitions.iter().map(row).collect();
    table(&["PARTITION", "REMOTE START", "REMOTE END", "LOCAL START", "LOCAL END", "UPLOAD LAG"], &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiers_are_shown_as_far_as_the_leader_reports_them() {
        let local =
            PartitionTiers { start: Some(10), end: Some(100), local_start: Some(10), ..Default::default() };
        let before_version_11 = PartitionTiers { local_start: Some(40), last_tiered: Some(59), ..local };
        for (tiers, expected) in [
            (PartitionTiers { pending_upload: Some(60), ..before_version_11 }, "0 10 60 40 100 40"),
            (before_version_11, "0 10 60 40 100 40"),
            (PartitionTiers { pending_upload: Some(10), ..local }, "0 - - 10 100 90"),
            (PartitionTiers { last_tiered: Some(4), ..local }, "0 - - 10 100 90"),
            (local, "0 - - 10 100 -"),
            (PartitionTiers::default(), "0 - - - - -"),
        ] {
            let text = text(&BTreeMap::from([(0, tiers)]));
            let cells: Vec<&str> = text.lines().last().expect("a row").split_whitespace().collect();
            assert_eq!(cells.join(" "), expected, "{tiers:?}");
        }
    }
}
