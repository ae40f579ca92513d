//! Sets a share group's start offsets, and checks whether the group has reached the end of its partitions.

use client::share::offsets::{GroupProgress, progress, progress_request, set_start_offsets};
use client::{ClientError, refused};
use commands::cluster::Cluster;
use commands::config::settings::{Resource, settings};
use wire::ErrorCode;
use wire::describe_configs::{RESOURCE_GROUP, SOURCE_GROUP};

use super::reader::{Cursor, Reader};
use super::start_offset::{StartOffset, place};

pub(super) fn group_progress(cluster: &mut Cluster, group: &str) -> Result<GroupProgress, ClientError> {
    let coordinator = cluster.coordinator(group)?;
    progress(&cluster.node(coordinator)?.call(&progress_request(group))?)
        .map_err(|code| refused(format!("describe the offsets of share group {group}"), code, None))
}

/// Applies `--offset` to the partitions that the share group has never read, unless the group sets
/// `share.auto.offset.reset`.
pub(super) fn initialize(
    cluster: &mut Cluster,
    reader: &Reader<'_>,
    group: &str,
    begin: StartOffset,
) -> anyhow::Result<()> {
    let known = group_progress(cluster, group)?;
    let new: Vec<_> =
        reader.places().into_iter().filter(|partition| !known.contains_key(partition)).collect();
    if new.is_empty() || has_reset_policy(cluster, group)? {
        return Ok(());
    }

    let cursors = place(cluster, reader, new, begin)?;
    let offsets = cursors.iter().map(|cursor| (cursor.place.0.as_str(), cursor.place.1, cursor.next));
    let coordinator = cluster.coordinator(group)?;
    match set_start_offsets(cluster.node(coordinator)?, group, offsets) {
        Err(ClientError::Refused { code: ErrorCode::NonEmptyGroup, .. }) => {
            check_nothing_is_skipped(cluster, group, cursors)
        }
        result => Ok(result?),
    }
}

/// Fails if joining a group that has members would skip requested records. The start offsets of such a group cannot be
/// set, so its first fetch from a partition fixes the start at the end, for all members.
fn check_nothing_is_skipped(
    cluster: &mut Cluster,
    group: &str,
    mut cursors: Vec<Cursor>,
) -> anyhow::Result<()> {
    // Another command may have set the offsets just before it joined.
    let known = group_progress(cluster, group)?;
    cursors.retain(|cursor| !known.contains_key(&cursor.place));

    if let Some(Cursor { place: (topic, partition), .. }) =
        cursors.iter().find(|cursor| cursor.next < cursor.end)
    {
        anyhow::bail!(
            "share group {group} has other members and no start offset in {topic}/{partition}, so joining would skip \
             the existing records for the whole group; stop the other members, run `ringlog config set group/{group} \
             share.auto.offset.reset=earliest`, or pass --offset end to skip the records"
        );
    }

    if !cursors.is_empty() {
        eprintln!(
            "share group {group} has other members, so partitions without a start offset begin at the end"
        );
    }
    Ok(())
}

fn has_reset_policy(cluster: &mut Cluster, group: &str) -> Result<bool, ClientError> {
    let resource = Resource { kind: RESOURCE_GROUP, name: group.to_owned() };
    match settings(cluster, &[resource], Some(&["share.auto.offset.reset".to_owned()]), false) {
        Ok(found) => Ok(found.iter().flat_map(|(_, all)| all).any(|setting| setting.source == SOURCE_GROUP)),
        // Only warn, because a consumer's ACLs do not normally allow DescribeConfigs.
        Err(ClientError::Refused { code: ErrorCode::GroupAuthorizationFailed, .. }) => {
            eprintln!("warning: not authorized to read the settings of group {group}; starting at --offset");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}
