//! Salvages one log directory: rebuilds its partitions, replaces its checkpoints and sets its journals aside.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, DiskResult, FileName};
use base::{CoreId, NodeId, Now, Offset, PartitionKey};
use metadata::{Image, MoveIntent};
use uuid::Uuid;

use super::evidence::Evidence;
use super::files::SalvageEntries;
use super::partition::{SalvageInput, SalvagedPartition, salvage_partition};
use crate::partition::stored::PartitionState;
use crate::shard::maintenance::scrubber::unrepairable::{has_unrepairable_range, marker_file};
use crate::shard::startup::inventory::check::{check_directory, reset_inventory};
use crate::shard::startup::inventory::discrepancy::DiscrepancyKind;
use crate::shard::startup::inventory::survey::stored_only_copies;
use crate::shard::startup::recovery::error::RecoveryError;
use crate::shard::write::checkpoint::format;
use crate::shard::write::checkpoint::format::CheckpointHeader;

/// A replica's properties according to the cluster metadata.
#[derive(Clone, Copy, Debug, Default)]
pub struct SalvageReplica {
    /// Whether another broker has all committed records.
    pub has_other_copy: bool,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
    /// The first offset that has not been uploaded, or `None` if the topic is not tiered.
    pub uploaded_end: Option<Offset>,
}

impl SalvageReplica {
    /// The replicas that `image` places in one log directory of `node`.
    #[must_use]
    pub fn in_directory(
        image: &Image,
        node: NodeId,
        directory: Uuid,
        intents: &[MoveIntent],
    ) -> BTreeMap<PartitionKey, SalvageReplica> {
        let mut replicas = BTreeMap::new();
        for topic in image.topics() {
            let is_compacted =
                topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
            let is_tiered = image.remote().generation(topic.id).is_some();
            for (key, state) in topic.keyed() {
                if state.replicas.contains(&node) && state.directory_on(node, intents) == directory {
                    let has_other_copy = state.eligible().any(|other| other != node);
                    let uploaded_end =
                        is_tiered.then(|| image.remote().log(key).map_or(Offset::ZERO, |log| log.end()));
                    replicas.insert(key, SalvageReplica { has_other_copy, is_compacted, uploaded_end });
                }
            }
        }
        replicas
    }
}

/// Makes an incomplete directory consistent, and returns the partitions that were rebuilt.
///
/// Returns `None` and changes nothing if salvage is not needed. Salvage is needed if a file is missing, or if the
/// only copy of a partition is quarantined or known to be corrupt. A replica that no other can repair counts as one.
///
/// # Errors
/// A disk operation failed, or a later release wrote the directory. Salvage can then be repeated.
pub async fn salvage_directory<D: Disk>(
    disk: &D,
    hosted: &BTreeMap<PartitionKey, SalvageReplica>,
    now: Now,
) -> Result<Option<Vec<SalvagedPartition>>, RecoveryError> {
    let mut hosted = hosted.clone();
    for key in stored_only_copies(disk).await? {
        hosted.entry(key).and_modify(|replica| replica.has_other_copy = false);
    }
    let discrepancies = check_directory(disk, &hosted.keys().copied().collect()).await?;
    let mut evidence = Evidence::collect(disk).await?;

    let unrepairable = unrepairable_partitions(disk, &evidence).await?;
    for &key in &unrepairable {
        hosted.entry(key).and_modify(|replica| replica.has_other_copy = false);
    }

    let is_journal_incomplete = evidence.has_corrupt_shard
        || discrepancies
            .iter()
            .any(|d| d.kind == DiscrepancyKind::Unlisted || d.file.as_str().starts_with("cores"));
    let is_corrupt = |(key, replica): (&PartitionKey, &SalvageReplica)| {
        let state = evidence.partitions.get(key).and_then(|partition| partition.state.as_ref());
        !replica.has_other_copy
            && state.is_some_and(|state| state.quarantined || !state.corrupt_ranges.is_empty())
    };
    if discrepancies.is_empty() && !is_journal_incomplete && !hosted.iter().any(is_corrupt) {
        return Ok(None);
    }
    let set_aside = SalvageEntries::unused(disk).await?;
    let (mut states, mut reports) = (Vec::new(), Vec::new());
    for key in hosted.keys().chain(evidence.partitions.keys()).copied().collect::<BTreeSet<_>>() {
        // Skip an unassigned partition without files, because the journal may still have records of deleted topics.
        // If it has files, the next startup handles it as a stray replica.
        if !hosted.contains_key(&key) && disk.list(&FileName::partition_dir(key)).await?.is_empty() {
            continue;
        }
        let SalvageReplica { has_other_copy, is_compacted, uploaded_end } =
            hosted.get(&key).copied().unwrap_or_default();
        let partition = evidence.partitions.remove(&key).unwrap_or_default();

        // A recovery without checkpoints stores an empty, quarantined state.
        let is_state_discarded = partition
            .state
            .as_ref()
            .is_some_and(|state| state.quarantined && state.segments.end() == Offset::ZERO);
        let input = SalvageInput {
            key,
            evidence: partition,
            is_journal_incomplete,
            may_predate_compaction: is_journal_incomplete
                && (evidence.lacks_checkpoint || is_state_discarded),
            compacted_end: Offset::ZERO,
            is_compacted,
            has_other_copy,
            uploaded_end,
        };
        let (state, report) = salvage_partition(disk, &set_aside, input, now).await?;
        states.push(state);
        reports.extend(report);
    }
    disk.sync_all(&[]).await?;

    // Write core 0's checkpoints first, and list all partitions in them. The next startup distributes the partitions
    // over the cores.
    for core in evidence.cores.iter().copied().chain([CoreId(0)]).collect::<BTreeSet<_>>() {
        disk.make_dir(&FileName::core_dir(core)).await?;
        let states = if core == CoreId(0) { &states[..] } else { &[] };
        replace_checkpoints(disk, &set_aside, &evidence, core, states).await?;
        for entry in disk.list(&FileName::core_dir(core)).await? {
            if ["journal-", "map-", "damaged-", "swap"].iter().any(|kind| entry.name.base().starts_with(kind))
            {
                set_aside.move_file(disk, &entry.name).await?;
            }
        }
    }

    for key in unrepairable {
        disk.remove(&marker_file(key)).await?;
    }
    reset_inventory(disk).await?;
    Ok(Some(reports))
}

/// The partitions with a corrupt range that the broker has found on all other replicas too.
async fn unrepairable_partitions<D: Disk>(disk: &D, evidence: &Evidence) -> DiskResult<Vec<PartitionKey>> {
    let mut keys = Vec::new();
    for (&key, partition) in &evidence.partitions {
        if let Some(state) = &partition.state
            && has_unrepairable_range(disk, key, &state.corrupt_ranges).await?
        {
            keys.push(key);
        }
    }
    Ok(keys)
}

async fn replace_checkpoints<D: Disk>(
    disk: &D,
    set_aside: &SalvageEntries,
    evidence: &Evidence,
    core: CoreId,
    states: &[PartitionState],
) -> DiskResult<()> {
    let (mut bytes, included, incarnation) = (Vec::new(), evidence.sequence, evidence.incarnation);
    format::begin(&mut bytes);
    states.iter().for_each(|state| format::add(&mut bytes, state));
    format::add_journal_section(&mut bytes, None, &[]);

    for generation in [1, 2].map(|step| evidence.checkpoint_generation + step) {
        let header =
            CheckpointHeader { core, generation, included, next_sequence: included + 1, incarnation };
        let file = format::file_name(core, generation % 2);
        format::seal(&mut bytes, &header, states.len() as u32);
        set_aside.copy_file(disk, &file).await?;
        disk.replace(&file, bytes.clone()).await?;
    }
    Ok(())
}
