//! `ringlog topic`: topic administration. This file implements `create`, `list` and `delete`.
//!
//! | File | Purpose |
//! |---|---|
//! | `describe`, `offsets`, `alter` | The subcommands of the same names |
//! | `replicas` | Chooses the replicas to add or remove when the replication factor changes |
//! | `tiers` | The local and remote offsets of a tiered topic, for `describe` |

mod alter;
mod describe;
mod offsets;
mod replicas;
mod tiers;

use clap::{Args, Subcommand};
use client::ClientError;
use client::metadata::TopicInfo;
use client::setup::{create_topic, delete_topics};
use serde_json::json;
use text::units;
use wire::ErrorCode;

use super::cluster::Cluster;
use super::config::change::ConfigAssignment;
use super::connect::ConnectionArgs;
use super::names::Topics;
use super::output::{OutputArgs, OutputFormat, confirm, print_json};
use super::pattern::Pattern;
use super::table::table;

/// The arguments of `ringlog topic`.
#[derive(Args, Clone, Debug)]
pub struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum TopicCommand {
    /// Create topics
    #[command(mut_arg("names", |names| names.help("Topic names: letters, digits, '.', '_' and '-'")))]
    Create {
        #[command(flatten)]
        topics: Topics,
        /// Number of partitions; -1 uses the broker's default
        #[arg(long, short, default_value = "-1", allow_negative_numbers = true)]
        partitions: i32,
        /// Number of replicas per partition; -1 uses the broker's default
        #[arg(long, short, alias = "replicas", default_value = "-1", allow_negative_numbers = true)]
        replication_factor: i16,
        /// Topic setting, such as retention.ms=3600000; may be repeated
        #[arg(long, short, value_name = "NAME=VALUE")]
        config: Vec<ConfigAssignment>,
        /// Skip topics that already exist, leaving them unchanged
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List topics
    #[command(visible_alias = "ls")]
    List {
        /// Topics to list: NAME, NAME* or ^REGEX [default: all]
        #[arg(value_name = "TOPICS", value_delimiter = ',')]
        topics: Vec<Pattern>,
        /// Include each topic's size on disk, summed over all replicas
        #[arg(long)]
        size: bool,
    },
    /// Show partitions, leaders, offsets, size on disk and settings, and both tiers of a tiered topic
    Describe {
        #[command(flatten)]
        topics: Topics,
        /// Skip topics that do not exist
        #[arg(long)]
        if_exists: bool,
    },
    /// Show each partition's latest offset, earliest offset, or offset at a given time
    Offsets(offsets::OffsetsArgs),
    /// Add partitions, change settings or the replication factor, or delete old records
    Alter(alter::AlterArgs),
    /// Delete topics and their data
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        topics: Topics,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Skip topics that do not exist
        #[arg(long)]
        if_exists: bool,
    },
}

/// Runs `ringlog topic`.
pub fn run(args: &TopicArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let look = args.output.look();
    match &args.command {
        TopicCommand::Create { topics, partitions, replication_factor, config, if_not_exists } => {
            let configs: Vec<_> = config.iter().map(|p| (p.name.clone(), p.value.clone())).collect();
            let mut created = Vec::new();
            for topic in topics.all() {
                match create_topic(cluster.first(), topic, *partitions, *replication_factor, &configs) {
                    Err(ClientError::Refused { code: ErrorCode::TopicAlreadyExists, .. })
                        if *if_not_exists =>
                    {
                        eprintln!("{topic} already exists");
                        continue;
                    }
                    done => done?,
                }
                created.push(topic.clone());
                if !look.is_json() {
                    println!("created {topic}");
                }
            }
            if look.is_json() {
                print_json([("created", created.into())]);
            }
        }
        TopicCommand::List { topics, size } => list(&mut cluster, topics, *size, look)?,
        TopicCommand::Describe { topics, if_exists } => {
            let names = chosen(&mut cluster, topics, *if_exists)?;
            describe::run(&mut cluster, &names, look)?;
        }
        TopicCommand::Offsets(offsets) => offsets::run(&mut cluster, offsets, look)?,
        TopicCommand::Alter(alter) => alter::run(&mut cluster, alter, look)?,
        TopicCommand::Delete { topics, yes, if_exists } => {
            let names = chosen(&mut cluster, topics, *if_exists)?;
            if !yes && !names.is_empty() {
                confirm(&format!("delete {} and all of their records", names.join(", ")))?;
            }
            for topic in &names {
                delete_topics(cluster.first(), std::slice::from_ref(topic))?;
                if !look.is_json() {
                    println!("deleted {topic}");
                }
            }
            if look.is_json() {
                print_json([("deleted", names.into())]);
            }
        }
    }
    Ok(())
}

/// Resolves the topics that a command applies to. With `if_exists`, missing topics are skipped.
fn chosen(cluster: &mut Cluster, topics: &Topics, if_exists: bool) -> anyhow::Result<Vec<String>> {
    let mut names = topics.resolve(cluster)?;
    if if_exists && !names.is_empty() {
        let found = cluster.topics(Some(&names))?;
        let is_gone = |t: &TopicInfo| t.error == ErrorCode::UnknownTopicOrPartition;
        for gone in found.iter().filter(|t| is_gone(t)) {
            eprintln!("{} does not exist", gone.name);
            names.retain(|name| *name != gone.name);
        }
    }
    Ok(names)
}

fn list(cluster: &mut Cluster, wanted: &[Pattern], size: bool, look: OutputFormat) -> anyhow::Result<()> {
    let mut found = cluster.topics(None)?;
    found.retain(|t| wanted.is_empty() || wanted.iter().any(|pattern| pattern.takes(&t.name)));
    let sizes = if size { cluster.sizes()? } else { Default::default() };
    let bytes =
        |t: &TopicInfo| t.places().filter_map(|place| sizes.get(&place).copied()).reduce(|a, b| a + b);
    let replicas = |t: &TopicInfo| t.partitions.first().map_or(0, |p| p.replicas.len());
    if look.is_json() {
        let one = |t: &TopicInfo| {
            let mut object = json!({"name": t.name, "id": t.id.to_string(), "partitions": t.partitions.len(),
                "replicas": replicas(t)});
            if size {
                object["bytes"] = bytes(t).into();
            }
            object
        };
        print_json([("topics", found.iter().map(one).collect::<Vec<_>>().into())]);
        return Ok(());
    }
    let row = |t: &TopicInfo| {
        let mut cells = vec![t.name.clone(), t.partitions.len().to_string(), replicas(t).to_string()];
        cells.extend(size.then(|| size_word(bytes(t))));
        cells
    };
    let rows: Vec<_> = found.iter().map(row).collect();
    let heads = ["NAME", "PARTITIONS", "REPLICAS", "SIZE"];
    print!("{}", table(&heads[..if size { 4 } else { 3 }], &rows));
    Ok(())
}

/// Formats a size on disk, or returns `-` if the broker did not report it.
pub(super) fn size_word(bytes: Option<i64>) -> String {
    bytes.and_then(|n| u64::try_from(n).ok()).map_or("-".to_owned(), units::bytes)
}
