//! `ringlog migrate prepare --finish`: applies the last settings, and gives groups the offsets that MirrorMaker cannot.
//!
//! MirrorMaker translates an offset only through a copied record, so it leaves groups without an offset in an empty
//! partition. With `auto.offset.reset=latest`, they would skip the records that arrive before they next start.
//! MirrorMaker copies no start offsets of share groups, which by default skip those records in every partition.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;

use anyhow::{Context, bail, ensure};
use client::metadata::{NamedPartition, TopicInfo};
use client::share::offsets::set_start_offsets;
use serde_json::{Value, json};
use text::exit::UsageError;
use text::printable::printable;
use wire::describe_configs::RESOURCE_TOPIC;
use wire::list_offsets::{EARLIEST, LATEST};

use super::clusters::{MigratedTopic, Migration};
use super::positions::{GroupPosition, SourceGroup, group_positions, source_groups};
use crate::cluster::Cluster;
use crate::config::change::apply;
use crate::config::settings::Resource;
use crate::group::membership;
use crate::group::reset::{OffsetReset, commit};
use crate::output::{OutputFormat, print_json};
use crate::table::{counted, table};

const READ_COMMITTED: i8 = 1;

/// Offsets on the target, by group.
type GroupOffsets = BTreeMap<String, Vec<OffsetReset>>;

/// Runs the last step of a migration.
pub(super) fn run(migration: &mut Migration, format: OutputFormat) -> anyhow::Result<()> {
    if let Some(topic) = migration.topics.iter().find(|topic| topic.target.is_none()) {
        bail!("topic {} does not exist on the target; use --finish only after copying", topic.source.name);
    }
    migration.topics.iter().try_for_each(check_direction)?;

    let mut finished = Vec::new();
    for topic in &migration.topics {
        let resource = Resource { kind: RESOURCE_TOPIC, name: topic.source.name.clone() };
        apply(&mut migration.target, &resource, &topic.plan.last_step(), false)?;
        finished.push(resource.name);
    }

    let groups = source_groups(migration, &[])?;
    let share_groups: HashSet<&String> =
        groups.iter().filter(|group| group.is_share).map(|group| &group.name).collect();

    let mut committed = GroupOffsets::new();
    let mut failed = 0;
    for (group, offsets) in missing_offsets(migration, &groups)? {
        match commit_if_idle(&mut migration.target, &group, share_groups.contains(&group), &offsets) {
            Ok(()) => _ = committed.insert(group, offsets),
            Err(error) => {
                eprintln!("error: {}", printable(&format!("{error:#}")));
                failed += 1;
            }
        }
    }

    print_result(finished, &committed, format);
    ensure!(
        failed == 0,
        "{} got no offset in some partitions, and may skip new records; correct this and repeat --finish",
        counted(failed, "group")
    );
    Ok(())
}

/// Protects the real source when both clusters run Ringlog.
fn check_direction(topic: &MigratedTopic) -> Result<(), UsageError> {
    if topic.target.as_ref().is_some_and(|(_, settings)| topic.plan.is_reversed(settings)) {
        return Err(UsageError::new(format!(
            "--source and --target appear to be swapped: topic {} has the temporary settings of `prepare` only on \
             the source; nothing was changed",
            topic.source.name
        )));
    }
    Ok(())
}

/// Returns the offsets to commit on the target.
fn missing_offsets(migration: &mut Migration, groups: &[SourceGroup]) -> anyhow::Result<GroupOffsets> {
    let positions = group_positions(migration, groups)?;
    let Migration { source, target, topics } = migration;

    let mut missing = GroupOffsets::new();
    for topic in topics {
        let Some((copy, _)) = &topic.target else { continue };
        let partitions: Vec<_> =
            copy.places().filter(|partition| positions.contains_key(partition)).collect();
        let originals = valid_offsets(source, &topic.source, &partitions).context("source")?;
        let copies = valid_offsets(target, copy, &partitions).context("target")?;

        for partition in partitions {
            for position in &positions[&partition] {
                if let Some(to) = missing_offset(position, &originals[&partition], &copies[&partition]) {
                    let reset = OffsetReset { place: partition.clone(), from: position.target, to };
                    missing.entry(position.group.clone()).or_default().push(reset);
                }
            }
        }
    }
    Ok(missing)
}

/// Returns the offset that a group needs on the target, given the valid offsets of the partition and of its copy.
fn missing_offset(
    position: &GroupPosition,
    original: &RangeInclusive<i64>,
    copy: &RangeInclusive<i64>,
) -> Option<i64> {
    // A share group with unfinished records fails `verify`, and its start is left to the operator.
    if position.is_share {
        let has_finished = position.source.max(*original.start()) >= *original.end();
        return (has_finished && position.target.is_none()).then_some(*copy.end());
    }

    // A consumer treats an offset that is out of range like a missing offset.
    if position.target.is_some_and(|offset| copy.contains(&offset)) {
        return None;
    }

    // The end offset would skip the records that were produced after an earlier, incomplete run.
    let is_empty = original.start() >= original.end() || copy.start() >= copy.end();
    is_empty.then_some(*copy.start())
}

/// Returns the range from the log start offset to the last stable offset of each partition.
fn valid_offsets(
    cluster: &mut Cluster,
    topic: &TopicInfo,
    partitions: &[NamedPartition],
) -> anyhow::Result<HashMap<NamedPartition, RangeInclusive<i64>>> {
    cluster.isolation_level = READ_COMMITTED;
    let starts = cluster.offsets(std::slice::from_ref(topic), partitions, EARLIEST)?;
    let ends = cluster.offsets(std::slice::from_ref(topic), partitions, LATEST)?;

    partitions
        .iter()
        .map(|partition| Ok((partition.clone(), starts.of(partition)?..=ends.of(partition)?)))
        .collect()
}

fn commit_if_idle(
    target: &mut Cluster,
    group: &str,
    is_share: bool,
    offsets: &[OffsetReset],
) -> anyhow::Result<()> {
    let coordinator = target.coordinator(group)?;
    let is_active =
        membership::fetch(target, coordinator, group)?.is_some_and(|found| !found.members.is_empty());
    ensure!(!is_active, "group {group} is active on the target; stop its consumers");

    if is_share {
        let starts = offsets.iter().map(|reset| (reset.place.0.as_str(), reset.place.1, reset.to));
        return Ok(set_start_offsets(target.node(coordinator)?, group, starts)?);
    }
    commit(target, coordinator, group, offsets)
}

fn print_result(finished: Vec<String>, committed: &GroupOffsets, format: OutputFormat) {
    let offsets = committed.iter().flat_map(|(group, resets)| {
        resets
            .iter()
            .map(move |OffsetReset { place: (topic, partition), to, .. }| (group, topic, partition, to))
    });

    if format.is_json() {
        let entries = offsets.map(|(group, topic, partition, offset)| {
            json!({"group": group, "topic": topic, "partition": partition, "offset": offset})
        });
        print_json([("finished", finished.into()), ("committed", Value::Array(entries.collect()))]);
        return;
    }

    println!(
        "Applied the source's timestamp settings and size limit to {}.",
        counted(finished.len(), "topic")
    );
    let rows: Vec<Vec<String>> = offsets
        .map(|(group, topic, partition, offset)| {
            vec![group.clone(), topic.clone(), partition.to_string(), offset.to_string()]
        })
        .collect();
    if !rows.is_empty() {
        println!("\nCommitted {} that MirrorMaker cannot copy:", counted(rows.len(), "offset"));
        print!("{}", table(&["GROUP", "TOPIC", "PARTITION", "OFFSET"], &rows));
    }
}
