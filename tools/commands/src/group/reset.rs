//! Resets committed offsets, or a share group's start offsets, as Kafka's tools do. The group must be empty,
//! because its members would overwrite the new offsets.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, bail};
use clap::{ArgGroup, Args};
use client::metadata::{NamedPartition, TopicInfo};
use client::refused;
use client::retry::until_ready;
use client::share::offsets::set_start_offsets;
use serde_json::json;
use text::exit::UsageError;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::{ErrorCode, offset_commit};

use super::selector::{PartitionSelector, places};
use super::{membership, offsets_file, view};
use crate::cluster::Cluster;
use crate::output::{OutputFormat, print_json};
use crate::table::table;
use crate::time_args::{TimeAgoArg, TimestampArg};

/// The arguments of `ringlog group reset-offsets`.
#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("to").required(true))]
#[command(group = ArgGroup::new("scope").required(true).multiple(true).args(["topic", "all_topics", "from_file"]))]
pub(super) struct ResetArgs {
    /// Group ID
    #[arg(required = true)]
    group: Option<String>,
    /// Consumer group ID, in the syntax of kafka-consumer-groups
    #[arg(long = "group", hide = true, conflicts_with = "group")]
    named: Option<String>,
    /// Topic or partitions to reset, such as orders or orders:0,2; may be repeated
    #[arg(long, short, value_name = "TOPIC[:P,P]")]
    topic: Vec<PartitionSelector>,
    /// Reset every partition for which the group has a committed offset
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    /// Reset to the log start offset
    #[arg(long, group = "to")]
    to_earliest: bool,
    /// Reset to the latest offset, skipping all existing records
    #[arg(long, group = "to")]
    to_latest: bool,
    /// Keep the committed offset, or use the latest offset if none is committed
    #[arg(long, group = "to")]
    to_current: bool,
    /// Reset to this offset
    #[arg(long, group = "to", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time: 2026-11-22T07:12:30 (UTC unless a zone such as +01:00 follows),
    /// or a Unix timestamp in seconds or milliseconds
    #[arg(long, group = "to", value_name = "TIME")]
    to_datetime: Option<TimestampArg>,
    /// Reset to the first record that is at most this old, such as 2h, PT1H30M or P7D
    #[arg(long, group = "to", value_name = "DURATION")]
    by_duration: Option<TimeAgoArg>,
    /// Move the committed offset forward by N, or backward if N is negative
    #[arg(long, group = "to", value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the offsets in a CSV file of topic,partition,offset lines, as written by --export
    #[arg(long, group = "to", value_name = "FILE", conflicts_with_all = ["topic", "all_topics"])]
    from_file: Option<PathBuf>,
    /// Create a share group if the group does not exist; the type of an existing group is detected
    #[arg(long)]
    share: bool,
    /// Commit the new offsets
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Show the new offsets without committing them (default)
    #[arg(long)]
    dry_run: bool,
    /// Print the new offsets as topic,partition,offset lines
    #[arg(long)]
    export: bool,
}

impl ResetArgs {
    fn group(&self) -> &str {
        self.group.as_ref().or(self.named.as_ref()).expect("clap requires one of these arguments")
    }
}

/// The planned offset reset for one partition.
pub(crate) struct OffsetReset {
    pub(crate) place: NamedPartition,
    pub(crate) from: Option<i64>,
    pub(crate) to: i64,
}

/// Runs `ringlog group reset-offsets`.
pub(super) fn run(cluster: &mut Cluster, args: &ResetArgs, look: OutputFormat) -> anyhow::Result<()> {
    args.to_datetime.iter().for_each(|moment| moment.tell_if_unlikely());
    let coordinator = cluster.coordinator(args.group())?;
    let is_share = check_group(cluster, coordinator, args)? == membership::SHARE;
    let current = if is_share {
        view::share_offsets(cluster, coordinator, args.group())?.starts
    } else {
        view::committed(cluster, coordinator, args.group())?
    };
    let wanted: BTreeMap<NamedPartition, Option<i64>> = match &args.from_file {
        Some(file) => {
            let wanted = offsets_file::read(file, args.group())?;
            wanted.into_iter().map(|(place, offset)| (place, Some(offset))).collect()
        }
        None => {
            let places: Vec<NamedPartition> = if args.all_topics {
                current.keys().cloned().collect()
            } else {
                places(cluster, &args.topic)?
            };
            places.into_iter().map(|place| (place, None)).collect()
        }
    };
    if let (true, Some(file)) = (wanted.is_empty(), &args.from_file) {
        return Err(UsageError::new(format!("{} contains no offsets", file.display())).into());
    }
    if wanted.is_empty() {
        bail!("group {} has no committed offsets; select topics with --topic", args.group());
    }
    let steps = plan(cluster, args, &current, &wanted)?;
    if args.execute && is_share {
        let offsets = steps.iter().map(|step| (step.place.0.as_str(), step.place.1, step.to));
        set_start_offsets(cluster.node(coordinator)?, args.group(), offsets)?;
    } else if args.execute {
        commit(cluster, coordinator, args.group(), &steps)?;
    }
    show(args, &steps, look);
    if !args.execute {
        eprintln!("dry run: nothing was changed; add --execute to commit these offsets");
    }
    Ok(())
}

/// Checks that the group can be reset, and returns the type that it has or will have.
fn check_group(cluster: &mut Cluster, coordinator: i32, args: &ResetArgs) -> anyhow::Result<&'static str> {
    let name = args.group();
    let Some(group) = membership::fetch(cluster, coordinator, name)? else {
        return Ok(if args.share { membership::SHARE } else { "classic" });
    };
    if args.share && group.kind != membership::SHARE {
        bail!("group {name} is a {} group, not a share group; omit --share or use another ID", group.kind);
    }
    if group.state != "Empty" && group.state != "Dead" {
        bail!(
            "group {name} is {}: only an empty group can be reset, so stop its consumers first",
            group.state
        );
    }
    Ok(group.kind)
}

/// Computes the new offsets, clamped to each partition's log, as Kafka's tool does.
fn plan(
    cluster: &mut Cluster,
    args: &ResetArgs,
    current: &BTreeMap<NamedPartition, i64>,
    wanted: &BTreeMap<NamedPartition, Option<i64>>,
) -> anyhow::Result<Vec<OffsetReset>> {
    let list: Vec<NamedPartition> = wanted.keys().cloned().collect();
    let mut names: Vec<String> = list.iter().map(|(topic, _)| topic.clone()).collect();
    names.dedup();
    let topics: Vec<TopicInfo> = cluster.existing(&names)?;
    let starts = cluster.offsets(&topics, &list, EARLIEST)?;
    let ends = cluster.offsets(&topics, &list, LATEST)?;
    let since = args.to_datetime.map(|moment| moment.0).or(args.by_duration.map(TimeAgoArg::before_now));
    let timed = since.map(|ms| cluster.offsets(&topics, &list, ms)).transpose()?;
    let mut steps = Vec::with_capacity(list.len());
    for place in list {
        let (start, end) = (starts.of(&place)?, ends.of(&place)?);
        let from = current.get(&place).copied();
        let to = if args.to_earliest {
            start
        } else if args.to_latest {
            end
        } else if args.to_current {
            from.unwrap_or(end)
        } else if let Some(timed) = &timed {
            // If no record is at or after that time, use the end offset.
            Some(timed.of(&place)?).filter(|offset| *offset >= 0).unwrap_or(end)
        } else if let Some(n) = args.shift_by {
            let at = || format!("{}:{} has no committed offset to shift from", place.0, place.1);
            from.with_context(at)?.saturating_add(n)
        } else {
            args.to_offset.or(wanted[&place]).expect("clap requires one of these arguments")
        };
        let within = to.clamp(start, end);
        if within != to {
            eprintln!(
                "offset {to} is out of range for {}:{} ({start} to {end}); using {within}",
                place.0, place.1
            );
        }
        steps.push(OffsetReset { place, from, to: within });
    }
    Ok(steps)
}

/// Commits the offsets without joining the group, which the coordinator allows only while the group is empty.
pub(crate) fn commit(
    cluster: &mut Cluster,
    coordinator: i32,
    group: &str,
    steps: &[OffsetReset],
) -> anyhow::Result<()> {
    let (code, place) = until_ready(|| {
        let mut topics: Vec<offset_commit::Topic<'_>> = Vec::new();
        for step in steps {
            if topics.last().is_none_or(|t| t.name != step.place.0) {
                topics.push(offset_commit::Topic { name: &step.place.0, ..offset_commit::Topic::default() });
            }
            let partition = offset_commit::Partition {
                partition_index: step.place.1,
                committed_offset: step.to,
                ..offset_commit::Partition::default()
            };
            topics.last_mut().expect("just pushed").partitions.push(partition);
        }
        let request = offset_commit::Request { group_id: group, topics, ..offset_commit::Request::default() };
        let client = cluster.node(coordinator)?;
        let answer: offset_commit::Response<'_> =
            client.call_up_to(offset_commit::NEWEST_BY_NAME, &request)?;
        let results = answer.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        let failed = results.into_iter().find(|(_, p)| p.error_code.is_err());
        Ok(match failed {
            Some((t, p)) => (p.error_code, format!("{}/{}", t.name, p.partition_index)),
            None => (ErrorCode::None, String::new()),
        })
    })?;
    if code.is_err() {
        return Err(refused(format!("commit {place} for group {group}"), code, None).into());
    }
    Ok(())
}

fn show(args: &ResetArgs, steps: &[OffsetReset], look: OutputFormat) {
    if args.export {
        for step in steps {
            println!("{},{},{}", step.place.0, step.place.1, step.to);
        }
    } else if look.is_json() {
        let partitions: Vec<_> = steps
            .iter()
            .map(|s| json!({"topic": s.place.0, "partition": s.place.1, "current_offset": s.from, "new_offset": s.to}))
            .collect();
        let group = args.group().into();
        print_json([("group", group), ("executed", args.execute.into()), ("partitions", partitions.into())]);
    } else {
        let row = |s: &OffsetReset| {
            let from = s.from.map_or("-".to_owned(), |offset| offset.to_string());
            vec![s.place.0.clone(), s.place.1.to_string(), from, s.to.to_string()]
        };
        let rows: Vec<_> = steps.iter().map(row).collect();
        print!("{}", table(&["TOPIC", "PARTITION", "CURRENT", "NEW"], &rows));
    }
}
