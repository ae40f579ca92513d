//! `ringlog migrate prepare`: creates the topics and writes MirrorMaker's file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use client::metadata::TopicInfo;
use client::setup::create_topic;
use text::printable::printable;
use text::shell::quoted;

use super::clusters::{MigratedTopic, Migration, MigrationArgs};
use super::durability::DurabilityDefaults;
use super::mirror_file::{self, MirrorFile, VERSION_MIN};
use super::topic_settings::differences;
use super::{finish, start_offsets};
use crate::group;
use crate::output::{OutputFormat, print_json};
use crate::table::counted;

/// The only codec that clients support without an additional library.
const UNIVERSAL_CODEC: &str = "gzip";

/// The arguments of `ringlog migrate prepare`.
#[derive(clap::Args, Clone, Debug)]
pub struct PrepareArgs {
    #[command(flatten)]
    migration: MigrationArgs,
    /// Where to write MirrorMaker's properties
    #[arg(long, value_name = "FILE", default_value = "mm2.properties")]
    mirror_file: PathBuf,
    /// Codec with which MirrorMaker compresses the copied records [default: gzip, or the compression.type that all
    /// topics share]
    #[arg(long, value_name = "CODEC", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Replicas of each new topic [default: as on the source, but at most the number of target brokers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// The last step, after MirrorMaker has stopped: apply the source's timestamp settings and max.message.bytes, and
    /// commit the offsets of share groups, and of other groups in empty partitions
    #[arg(long)]
    finish: bool,
}

/// Runs `ringlog migrate prepare`.
pub fn run(args: &PrepareArgs, format: OutputFormat) -> anyhow::Result<()> {
    let mut migration = Migration::connect(&args.migration)?;
    if args.finish {
        return finish::run(&mut migration, format);
    }

    migration.topics.iter().try_for_each(check_existing)?;
    check_target_brokers(args, &mut migration)?;
    let mut omitted = omissions(args, &mut migration)?;
    let warnings = warnings(args, &mut migration);

    let codec = args.compression.as_deref().unwrap_or_else(|| default_codec(&migration.topics));
    let mut file = mirror_file::render(&args.migration, &migration, codec, &args.mirror_file)?;
    omitted.append(&mut file.omitted);
    if args.mirror_file.is_file() {
        mirror_file::check_existing(&args.mirror_file, &file.text)?;
    }

    start_offsets::save(&mut migration)?;

    // The file is written last, because MirrorMaker would create a missing topic with the wrong settings.
    let created = create_topics(args, &mut migration)?;
    let copies = write_files(&args.mirror_file, &file)?;

    for warning in &warnings {
        eprintln!("warning: {}", printable(warning));
    }
    let path = args.mirror_file.display().to_string();
    if format.is_json() {
        print_json([
            ("created", created.into()),
            ("mirror_file", path.into()),
            ("mirror_version_min", VERSION_MIN.into()),
            ("credential_files", copies.into()),
            ("not_carried_over", omitted.into()),
            ("warnings", warnings.into()),
        ]);
    } else {
        print_summary(created.len(), &path, &copies, &omitted);
    }
    Ok(())
}

/// Returns a codec that the consumers of every topic can read. A shared `compression.type` also spares the target
/// from compressing each batch again.
fn default_codec(topics: &[MigratedTopic]) -> &'static str {
    let is_shared = |codec: &&str| topics.iter().all(|topic| topic.plan.stored_codec() == Some(codec));
    ["snappy", "lz4", "zstd"].into_iter().find(is_shared).unwrap_or(UNIVERSAL_CODEC)
}

/// Writes MirrorMaker's file and the copies of credentials that it refers to. Returns the paths of the copies.
fn write_files(path: &Path, file: &MirrorFile) -> anyhow::Result<Vec<String>> {
    let mut copies = Vec::new();
    for copy in &file.copies {
        copy.write()?;
        copies.push(copy.path.display().to_string());
    }

    // An existing file has the same properties, and may have the user's comments.
    if !path.is_file() {
        std::fs::write(path, &file.text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(copies)
}

fn print_summary(created: usize, path: &str, copies: &[String], omitted: &[String]) {
    println!("Created {} and wrote {}.", counted(created, "topic"), printable(path));
    for copy in copies {
        println!(
            "Copied credentials to {}, because MirrorMaker cannot read their file. Delete the copy after the \
             migration.",
            printable(copy)
        );
    }

    println!("\nNot carried over:");
    for line in omitted {
        println!("  {}", printable(line));
    }

    // MirrorMaker would take a leading dash for an option.
    let argument = quoted(&if path.starts_with('-') { format!("./{path}") } else { path.to_owned() });
    println!(
        "\nUse MirrorMaker {VERSION_MIN} or later. Earlier releases store the passwords in a topic on the target."
    );
    println!("Next, run: connect-mirror-maker.sh {argument} --clusters ringlog");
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
    let wanted =
        migration.topics.iter().map(|topic| replicas(&topic.source)).fold(mirror_file::REPLICAS, usize::max);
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

fn replicas(topic: &TopicInfo) -> usize {
    // A partition has additional replicas while it is being reassigned.
    topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1)
}

fn create_topics(args: &PrepareArgs, migration: &mut Migration) -> anyhow::Result<Vec<String>> {
    let mut created = Vec::new();
    for topic in migration.topics.iter().filter(|topic| topic.target.is_none()) {
        let partitions = i32::try_from(topic.source.partitions.len())?;
        let possible = i16::try_from(replicas(&topic.source).min(migration.target.members.len()))?;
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
        let (name, replicas) = (topic.source.name.as_str(), replicas(&topic.source));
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
    for group in groups {
        if group.has_type("share") {
            lines.push(format!("the progress of share group {}", group.name));
        } else if group.has_type("streams") {
            lines.push(format!("the offsets of streams group {} (MirrorMaker skips them)", group.name));
        }
    }
    Ok(lines)
}

/// Lists what makes the copy less durable than a new topic, or unreadable for some consumers.
fn warnings(args: &PrepareArgs, migration: &mut Migration) -> Vec<String> {
    let mut lines = Vec::new();
    // A user who may create topics is not always allowed to describe brokers.
    let defaults = DurabilityDefaults::read(&mut migration.target).unwrap_or_else(|error| {
        lines.push(format!("the topics' durability was not compared with the target's defaults: {error}"));
        DurabilityDefaults::default()
    });
    let optional_codec =
        args.compression.as_deref().filter(|codec| !["none", UNIVERSAL_CODEC].contains(codec));

    let mut topics_by_warning: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for topic in &migration.topics {
        let copied_replicas = match &topic.target {
            Some((copy, _)) => Some(replicas(copy)).filter(|count| *count == replicas(&topic.source)),
            None => args.replication_factor.is_none().then(|| replicas(&topic.source)),
        };
        let mut found = defaults.weaknesses(&topic.plan.while_copying(), copied_replicas);
        if let (Some(codec), None) = (optional_codec, topic.plan.stored_codec()) {
            found.push(format!("every consumer needs support for {codec}"));
        }

        for warning in found {
            topics_by_warning.entry(warning).or_default().push(&topic.source.name);
        }
    }

    for (warning, topics) in topics_by_warning {
        lines.push(format!("{warning} ({}: {})", counted(topics.len(), "topic"), topics.join(", ")));
    }
    lines
}
