//! `ringlog migrate prepare`: creates the topics and writes MirrorMaker's file, or applies the last settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use client::setup::create_topic;
use wire::describe_configs::RESOURCE_TOPIC;

use super::clusters::{MigratedTopic, Migration, MigrationArgs};
use super::mirror_file;
use super::topic_settings::differences;
use crate::config::change::apply;
use crate::config::settings::Resource;
use crate::exit::UsageError;
use crate::group;
use crate::output::{OutputFormat, print_json};
use crate::printable::printable;
use crate::table::counted;

/// The arguments of `ringlog migrate prepare`.
#[derive(clap::Args, Clone, Debug)]
pub struct PrepareArgs {
    #[command(flatten)]
    migration: MigrationArgs,
    /// Where to write MirrorMaker's properties
    #[arg(long, value_name = "FILE", default_value = "mm2.properties")]
    mirror_file: PathBuf,
    /// Codec with which MirrorMaker compresses the copied records
    #[arg(long, value_name = "CODEC", default_value = "zstd", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: String,
    /// Replicas of each new topic [default: as on the source, but at most the number of target brokers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// The last step, after MirrorMaker has stopped: apply the source's timestamp settings and max.message.bytes
    #[arg(long)]
    finish: bool,
}

/// Runs `ringlog migrate prepare`.
pub fn run(args: &PrepareArgs, format: OutputFormat) -> anyhow::Result<()> {
    let mut migration = Migration::connect(&args.migration)?;
    if args.finish {
        return finish(&mut migration, format);
    }

    migration.topics.iter().try_for_each(check_existing)?;
    check_target_brokers(args, &mut migration)?;
    let mut omitted = omissions(args, &mut migration)?;
    let properties = mirror_file::render(&args.migration, &migration, &args.compression, &mut omitted)?;
    check_overwrite(&args.mirror_file, &properties)?;

    // The file is written last, because MirrorMaker would create a missing topic with the wrong settings.
    let created = create_topics(args, &mut migration)?;
    let path = args.mirror_file.display().to_string();
    std::fs::write(&args.mirror_file, properties).with_context(|| format!("cannot write {path}"))?;

    if format.is_json() {
        print_json([
            ("created", created.into()),
            ("mirror_file", path.into()),
            ("not_carried_over", omitted.into()),
        ]);
        return Ok(());
    }
    println!("Created {} and wrote {path}.\n\nNot carried over:", counted(created.len(), "topic"));
    for line in &omitted {
        println!("  {}", printable(line));
    }
    println!("\nNext, run: connect-mirror-maker.sh {path} --clusters ringlog");
    Ok(())
}

/// Accepts an existing topic only as an earlier run would have created it. Any other topic may be in use, and changing
/// its retention could delete records.
fn check_existing(topic: &MigratedTopic) -> anyhow::Result<()> {
    let Some((_, settings)) = &topic.target else { return Ok(()) };

    let mut found = differences(&topic.plan.while_copying(), settings);
    found.extend(topic.partition_difference());
    ensure!(
        found.is_empty(),
        "topic {} already exists on the target, where {}; alter it, delete it or leave it out",
        topic.source.name,
        found.join(", ")
    );
    Ok(())
}

/// Keeps an outage from lowering the replication factors, which are capped at the number of live brokers.
fn check_target_brokers(args: &PrepareArgs, migration: &mut Migration) -> anyhow::Result<()> {
    let live = migration.target.members.len();
    let wanted = migration.topics.iter().map(source_replicas).fold(mirror_file::REPLICAS, usize::max);
    let down = migration.target.out_of_reach(&[]).context("target")?;
    if down.is_empty() || live >= wanted {
        return Ok(());
    }

    let ids: Vec<String> = down.keys().map(i32::to_string).collect();
    let problem = format!(
        "the target has {} down (ID {}), which limits new topics, including MirrorMaker's, to {}",
        counted(ids.len(), "broker"),
        ids.join(", "),
        counted(live, "replica")
    );
    ensure!(args.replication_factor.is_some(), "{problem}; start all brokers, or pass --replication-factor");
    eprintln!("warning: {problem}");
    Ok(())
}

/// Protects a file that the user has edited, or that belongs to another migration.
fn check_overwrite(path: &Path, properties: &str) -> anyhow::Result<()> {
    if path.is_file() && !std::fs::read_to_string(path).is_ok_and(|existing| existing == properties) {
        bail!("{} exists with other contents; remove it or pass --mirror-file", path.display());
    }
    Ok(())
}

fn source_replicas(topic: &MigratedTopic) -> usize {
    // A partition has additional replicas while it is being reassigned.
    topic.source.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1)
}

fn create_topics(args: &PrepareArgs, migration: &mut Migration) -> anyhow::Result<Vec<String>> {
    let mut created = Vec::new();
    for topic in migration.topics.iter().filter(|topic| topic.target.is_none()) {
        let partitions = i32::try_from(topic.source.partitions.len())?;
        let possible = i16::try_from(source_replicas(topic).min(migration.target.members.len()))?;
        let replicas = args.replication_factor.unwrap_or(possible);
        let settings: Vec<(String, String)> = topic.plan.while_copying().into_iter().collect();

        create_topic(migration.target.first(), &topic.source.name, partitions, replicas, &settings)?;
        created.push(topic.source.name.clone());
    }
    Ok(created)
}

/// Lists what the migration does not carry over.
fn omissions(args: &PrepareArgs, migration: &mut Migration) -> anyhow::Result<Vec<String>> {
    let brokers = migration.target.members.len();
    let mut topics_by_omission: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for topic in &migration.topics {
        let (name, replicas) = (topic.source.name.as_str(), source_replicas(topic));
        let mut omitted = topic.plan.omitted.clone();
        if args.replication_factor.is_none() && replicas > brokers {
            omitted.push(format!(
                "replication factor {replicas} (the target has {})",
                counted(brokers, "broker")
            ));
        }
        if name.starts_with('.')
            || ["heartbeats", ".internal", "-internal"].into_iter().any(|end| name.ends_with(end))
        {
            omitted.push(
                "possibly the records (MirrorMaker may skip or rename a topic with such a name)".to_owned(),
            );
        }

        for omission in omitted {
            topics_by_omission.entry(omission).or_default().push(name);
        }
    }

    let mut lines = vec!["users, ACLs, quotas, group settings and transactional IDs".to_owned()];
    lines.extend(
        topics_by_omission.iter().map(|(omission, topics)| format!("{omission}: {}", topics.join(", "))),
    );

    let groups = group::list(&mut migration.source, &[]).context("source")?;
    let share_groups = groups.iter().filter(|group| group.has_type("share"));
    lines.extend(share_groups.map(|group| format!("the progress of share group {}", group.name)));
    Ok(lines)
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

fn finish(migration: &mut Migration, format: OutputFormat) -> anyhow::Result<()> {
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

    if format.is_json() {
        print_json([("finished", finished.into())]);
    } else {
        println!(
            "Applied the source's timestamp settings and size limit to {}.",
            counted(finished.len(), "topic")
        );
    }
    Ok(())
}
