//! `ringlog topic alter`, which adds partitions, changes the replication factor or settings, and deletes records.

use std::collections::BTreeMap;
use std::str::FromStr;

use clap::Args;
use client::metadata::{NamedPartition, TopicInfo, by_leader};
use client::refused;
use client::setup::grow_topic;
use serde_json::json;
use text::exit::UsageError;
use wire::describe_configs::RESOURCE_TOPIC;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::{ErrorCode, delete_records};

use super::replicas::{Plan, plan};
use crate::cluster::Cluster;
use crate::config::change::{ConfigChange, apply};
use crate::config::settings::Resource;
use crate::names::Topics;
use crate::output::{OutputFormat, confirm, print_json};
use crate::placement::survey::uncordoned_brokers;
use crate::reassign::reassign;
use crate::table::table;
use crate::time_args::TimestampArg;

/// The timeout of an admin request.
const TIMEOUT_MS: i32 = 30_000;

/// The arguments of `ringlog topic alter`.
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true))]
pub(super) struct AlterArgs {
    #[command(flatten)]
    topics: Topics,
    /// Increase the partition count to this total; this changes which partition a key maps to
    #[arg(long, short, group = "what", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Change the replication factor; new replicas are copied in the background
    #[arg(long, short, group = "what", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Topic setting to change; for a list setting, NAME+=ITEM appends an item and NAME-=ITEM removes one; may be
    /// repeated
    #[arg(long, short, group = "what", value_name = "NAME=VALUE")]
    config: Vec<ConfigChange>,
    /// Topic setting to reset to its default; may be repeated
    #[arg(long, group = "what", value_name = "NAME")]
    delete_config: Vec<String>,
    /// Delete the records before this position: OFFSET (single-partition topics only), PARTITION:OFFSET, @TIME, or
    /// `end` for all records; may be repeated
    #[arg(long, group = "what", value_name = "WHERE")]
    delete_records_before: Vec<DeletionBound>,
    /// Validate and show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation before deleting records
    #[arg(long, short)]
    yes: bool,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
}

/// The point before which records are deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DeletionBound {
    /// An offset in a single-partition topic.
    Offset(i64),
    /// A partition and an offset in it.
    At(i32, i64),
    /// The end of every partition, which deletes all records.
    End,
    /// A timestamp, applied to every partition.
    Time(TimestampArg),
}

impl FromStr for DeletionBound {
    type Err = String;

    fn from_str(text: &str) -> Result<DeletionBound, String> {
        let offset = |digits: &str| digits.parse::<i64>().ok().filter(|n| *n >= 0);
        if let Some(time) = text.strip_prefix('@') {
            return time.parse().map(DeletionBound::Time);
        }
        let before = match text.split_once(':') {
            Some((partition, below)) => {
                let partition = partition.parse().ok().filter(|p: &i32| *p >= 0);
                partition.zip(offset(below)).map(|(p, o)| DeletionBound::At(p, o))
            }
            None if matches!(text, "end" | "latest") => Some(DeletionBound::End),
            None => offset(text).map(DeletionBound::Offset),
        };
        before.ok_or_else(|| format!("{text:?} is not OFFSET, PARTITION:OFFSET, end or @TIME"))
    }
}

/// Runs `ringlog topic alter`.
pub(super) fn run(cluster: &mut Cluster, args: &AlterArgs, look: OutputFormat) -> anyhow::Result<()> {
    let names = super::chosen(cluster, &args.topics, args.if_exists)?;
    let topics = cluster.existing(&names)?;
    let cuts = cuts(cluster, args, &topics)?;
    if !cuts.is_empty() && !args.dry_run && !args.yes {
        confirm(&format!(
            "delete {} records from {}",
            cuts.iter().map(|c| c.records()).sum::<i64>(),
            names.join(", ")
        ))?;
    }
    let mut changes = args.config.clone();
    changes.extend(args.delete_config.iter().map(|name| ConfigChange::delete(name)));
    if !changes.is_empty() {
        for topic in &topics {
            let resource = Resource { kind: RESOURCE_TOPIC, name: topic.name.clone() };
            apply(cluster, &resource, &changes, args.dry_run)?;
        }
    }
    if let Some(count) = args.partitions {
        for topic in &topics {
            grow_topic(cluster.first(), &topic.name, count, args.dry_run, None)?;
        }
    }
    let mut moved = Plan::new();
    if let Some(factor) = args.replication_factor {
        // Fetch the metadata again, to include any partitions that were just added.
        let there = cluster.topics(None)?;
        let chosen: Vec<TopicInfo> = there.iter().filter(|t| names.contains(&t.name)).cloned().collect();
        moved = plan(&uncordoned_brokers(cluster), &there, &chosen, factor.into())?;
        if !args.dry_run && !moved.is_empty() {
            let wanted = moved.iter().map(|(place, replicas)| (place.clone(), Some(replicas.clone())));
            reassign(cluster, &wanted.collect())?;
        }
    }
    let starts = if args.dry_run { Vec::new() } else { delete(cluster, &topics, &cuts)? };
    show(args, &topics, &cuts, &starts, &moved, look);
    if !moved.is_empty() && !args.dry_run {
        eprintln!("reassignment started; follow its progress with `ringlog partition describe`");
    }
    if args.dry_run {
        eprintln!("dry run: nothing was changed");
    }
    Ok(())
}

/// The planned deletion in one partition, with its current and new log start offset.
struct RecordDeletion {
    place: NamedPartition,
    start: i64,
    below: i64,
}

impl RecordDeletion {
    fn records(&self) -> i64 {
        (self.below - self.start).max(0)
    }
}

fn cuts(
    cluster: &mut Cluster,
    args: &AlterArgs,
    topics: &[TopicInfo],
) -> anyhow::Result<Vec<RecordDeletion>> {
    if args.delete_records_before.is_empty() {
        return Ok(Vec::new());
    }
    let all: Vec<NamedPartition> = topics.iter().flat_map(|t| t.places().collect::<Vec<_>>()).collect();
    let starts = cluster.offsets(topics, &all, EARLIEST)?;
    let ends = cluster.offsets(topics, &all, LATEST)?;
    let mut cuts: BTreeMap<NamedPartition, RecordDeletion> = BTreeMap::new();
    for before in &args.delete_records_before {
        let timed = match before {
            DeletionBound::Time(moment) => {
                moment.tell_if_unlikely();
                Some(cluster.offsets(topics, &all, moment.0)?)
            }
            _ => None,
        };
        for topic in topics {
            let count = topic.partitions.len();
            match before {
                DeletionBound::Offset(_) if count > 1 => {
                    let says = format!("{} has {count} partitions: use PARTITION:OFFSET", topic.name);
                    return Err(UsageError::new(says).into());
                }
                DeletionBound::At(partition, _) if topic.partitions.iter().all(|p| p.index != *partition) => {
                    return Err(UsageError::no_partition(&topic.name, count, *partition).into());
                }
                _ => {}
            }
            for place in
                topic.places().filter(|p| !matches!(before, DeletionBound::At(only, _) if *only != p.1))
            {
                let (start, end) = (starts.of(&place)?, ends.of(&place)?);
                let below = match (before, &timed) {
                    (DeletionBound::Offset(offset) | DeletionBound::At(_, offset), _) => *offset,
                    // If all records are older than the timestamp, delete up to `end`. Records appended since `end`
                    // was fetched are always kept.
                    (_, Some(timed)) => Some(timed.of(&place)?).filter(|o| *o >= 0).unwrap_or(end).min(end),
                    (_, None) => end,
                };
                if below > end {
                    let code = ErrorCode::OffsetOutOfRange;
                    let what = format!(
                        "delete records of {}/{} before offset {below} (end offset {end})",
                        place.0, place.1
                    );
                    return Err(refused(what, code, None).into());
                }
                // If a partition is given twice, the higher offset wins.
                let cut = cuts.entry(place.clone()).or_insert(RecordDeletion { place, start, below });
                cut.below = cut.below.max(below);
            }
        }
    }
    Ok(cuts.into_values().collect())
}

/// Deletes the records, and returns each partition's new log start offset in the order of `cuts`.
fn delete(cluster: &mut Cluster, topics: &[TopicInfo], cuts: &[RecordDeletion]) -> anyhow::Result<Vec<i64>> {
    let places: Vec<NamedPartition> = cuts.iter().map(|c| c.place.clone()).collect();
    let mut found = std::collections::HashMap::new();
    for (leader, places) in by_leader(topics, &places, &mut found) {
        for (topic, partition_index) in places {
            let place = (topic, partition_index);
            let cut = cuts.iter().find(|c| c.place == place).expect("every requested partition has an entry");
            let partition = delete_records::Partition { partition_index, offset: cut.below };
            let one = delete_records::Topic { name: &place.0, partitions: vec![partition] };
            let request = delete_records::Request { topics: vec![one], timeout_ms: TIMEOUT_MS };
            let answer: delete_records::Response<'_> = cluster.node(leader)?.call(&request)?;
            let result = answer.topics.first().and_then(|t| t.partitions.first());
            let result = match result {
                Some(p) if !p.error_code.is_err() => Ok(p.low_watermark),
                Some(p) => Err(p.error_code),
                None => Err(ErrorCode::UnknownTopicOrPartition),
            };
            found.insert(place, result);
        }
    }
    let one = |cut: &RecordDeletion| match found.get(&cut.place) {
        Some(Ok(offset)) => Ok(*offset),
        other => {
            let code = other.and_then(|r| r.err()).unwrap_or(ErrorCode::UnknownTopicOrPartition);
            Err(refused(format!("delete records of {}/{}", cut.place.0, cut.place.1), code, None).into())
        }
    };
    cuts.iter().map(one).collect()
}

fn show(
    args: &AlterArgs,
    topics: &[TopicInfo],
    cuts: &[RecordDeletion],
    starts: &[i64],
    moved: &Plan,
    look: OutputFormat,
) {
    let begins =
        |at: usize, cut: &RecordDeletion| starts.get(at).copied().unwrap_or(cut.below.max(cut.start));
    if look.is_json() {
        let deleted: Vec<_> = cuts
            .iter()
            .enumerate()
            .map(|(at, c)| {
                json!({"topic": c.place.0, "partition": c.place.1, "old_start_offset": c.start,
                    "new_start_offset": begins(at, c)})
            })
            .collect();
        let names: Vec<_> = topics.iter().map(|t| t.name.clone()).collect();
        let (altered, executed) = (names.into(), (!args.dry_run).into());
        let one = |(place, replicas): (&NamedPartition, &Vec<i32>)| json!({"topic": place.0, "partition": place.1, "replicas": replicas});
        print_json([
            ("altered", altered),
            ("executed", executed),
            ("records_deleted", deleted.into()),
            ("reassigned", moved.iter().map(one).collect::<Vec<_>>().into()),
        ]);
        return;
    }
    for topic in topics {
        println!("{} {}", if args.dry_run { "would alter" } else { "altered" }, topic.name);
    }
    let row = |(at, c): (usize, &RecordDeletion)| {
        vec![c.place.0.clone(), c.place.1.to_string(), c.start.to_string(), begins(at, c).to_string()]
    };
    let rows: Vec<_> = cuts.iter().enumerate().map(row).collect();
    if !rows.is_empty() {
        print!("{}", table(&["TOPIC", "PARTITION", "OLD START", "NEW START"], &rows));
    }
    let row = |(place, replicas): (&NamedPartition, &Vec<i32>)| {
        let replicas: Vec<String> = replicas.iter().map(i32::to_string).collect();
        vec![place.0.clone(), place.1.to_string(), replicas.join(",")]
    };
    let rows: Vec<_> = moved.iter().map(row).collect();
    if !rows.is_empty() {
        print!("{}", table(&["TOPIC", "PARTITION", "REPLICAS"], &rows));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_deletion_bounds() {
        let cases = [
            ("17", DeletionBound::Offset(17)),
            ("2:17", DeletionBound::At(2, 17)),
            ("end", DeletionBound::End),
            ("@1700000000000", DeletionBound::Time(TimestampArg(1_700_000_000_000))),
        ];
        for (text, before) in cases {
            assert_eq!(text.parse(), Ok(before), "{text}");
        }
        for bad in ["", "-1", "a:1", "1:", "@noon", "-1:5"] {
            assert!(bad.parse::<DeletionBound>().is_err(), "{bad}");
        }
    }
}
