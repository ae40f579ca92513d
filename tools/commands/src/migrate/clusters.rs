//! Connects to the two clusters of a migration, and describes the selected topics on each.

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::Context;
use client::address::broker_address;
use client::metadata::TopicInfo;
use client::{ClientError, granted};
use metadata::config::topic::DURABILITY;
use text::exit::UsageError;
use wire::ErrorCode;
use wire::describe_configs::RESOURCE_TOPIC;

use super::topic_settings::{SettingValues, SettingsPlan};
use crate::cluster::Cluster;
use crate::config::settings::{Resource, Setting, settings};
use crate::connect::ConnectionArgs;
use crate::names::Topics;

/// The clusters and topics of a migration.
#[derive(clap::Args, Clone, Debug)]
pub struct MigrationArgs {
    #[command(flatten)]
    topics: Topics,
    /// Bootstrap brokers of the cluster to copy from, which is never changed
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',', value_parser = broker_address)]
    source: Vec<String>,
    /// Property file with the TLS and SASL settings for the source
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Bootstrap brokers of the Ringlog cluster to copy to
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',', value_parser = broker_address)]
    target: Vec<String>,
    /// Property file with the TLS and SASL settings for the target
    #[arg(long, value_name = "FILE")]
    target_config: Option<PathBuf>,
}

impl MigrationArgs {
    pub(super) fn source(&self) -> ConnectionArgs {
        ConnectionArgs::explicit(self.source.clone(), self.source_config.clone())
    }

    pub(super) fn target(&self) -> ConnectionArgs {
        ConnectionArgs::explicit(self.target.clone(), self.target_config.clone())
    }
}

/// A selected topic.
pub struct MigratedTopic {
    /// The topic on the source.
    pub source: TopicInfo,
    /// The settings that the target should have.
    pub plan: SettingsPlan,
    /// The topic on the target and its effective settings, if it exists.
    pub target: Option<(TopicInfo, SettingValues)>,
}

impl MigratedTopic {
    /// Describes a difference between the partition counts, which would send keys to other partitions.
    pub fn partition_difference(&self) -> Option<String> {
        let (expected, found) = (self.source.partitions.len(), self.target.as_ref()?.0.partitions.len());
        (expected != found).then(|| format!("the partition count is {found} instead of {expected}"))
    }
}

/// The connections to both clusters, and the selected topics.
pub struct Migration {
    /// The cluster to copy from.
    pub source: Cluster,
    /// The cluster to copy to.
    pub target: Cluster,
    /// The topics, sorted by name.
    pub topics: Vec<MigratedTopic>,
}

impl Migration {
    /// Connects to both clusters and describes the topics.
    pub fn connect(args: &MigrationArgs) -> anyhow::Result<Migration> {
        let mut source = connect(&args.source(), "source")?;
        let mut target = connect(&args.target(), "target")?;

        let names = selected_names(&args.topics, &mut source).context("source")?;
        let mut originals = describe(&mut source, &names).context("source")?;
        let mut copies = describe(&mut target, &names).context("target")?;

        let mut topics = Vec::new();
        for name in names {
            let (original, settings) = originals
                .remove(&name)
                .with_context(|| format!("topic {name} does not exist on the source"))?;
            let plan = SettingsPlan::of(&settings).with_context(|| format!("topic {name}"))?;

            let copy = copies.remove(&name).map(|(topic, settings)| (topic, values(settings)));
            if let Some((topic, values)) = &copy {
                // The cluster ID alone proves nothing, because a new cluster can be given the ID of the old one.
                if source.id == target.id && topic.id == original.id {
                    return Err(UsageError::new("--source and --target are the same cluster").into());
                }
                if !values.contains_key(DURABILITY) {
                    return Err(UsageError::new("--target is not a Ringlog cluster").into());
                }
            }
            topics.push(MigratedTopic { source: original, plan, target: copy });
        }
        Ok(Migration { source, target, topics })
    }
}

/// Connects to the source or the target. An error keeps its type, which decides the exit code.
fn connect(args: &ConnectionArgs, side: &'static str) -> anyhow::Result<Cluster> {
    Cluster::connect(args).map_err(|mut error| {
        match error.downcast_mut::<ClientError>() {
            Some(ClientError::Access { reason, .. }) => *reason = adapt_advice(reason, side),
            Some(ClientError::Io { source, .. }) => {
                *source = std::io::Error::new(source.kind(), adapt_advice(&source.to_string(), side));
            }
            _ => {}
        }
        if let Some(usage) = error.downcast_mut::<UsageError>() {
            *usage = UsageError::new(adapt_advice(&usage.to_string(), side));
        }
        error.context(side)
    })
}

/// Rewrites the client's advice, because `ringlog migrate` has neither `--command-config` nor `-X`.
fn adapt_advice(message: &str, side: &str) -> String {
    if !message.contains(" -X ") {
        return message.replace("`-X help`", "`ringlog topic list -X help`");
    }

    // MirrorMaker reads the same file, and understands only Java's names.
    let advice = message
        .replace("--command-config FILE, or ", "")
        .replace("-X user and -X pass", "sasl.jaas.config and security.protocol")
        .replace(" -X ", " ");
    format!("{advice} in --{side}-config FILE")
}

fn selected_names(topics: &Topics, source: &mut Cluster) -> anyhow::Result<Vec<String>> {
    let (internal, mut names): (Vec<String>, Vec<String>) =
        topics.resolve(source)?.into_iter().partition(|name| is_internal(name));
    if !internal.is_empty() {
        eprintln!("warning: skipping internal topics: {}", internal.join(", "));
    }

    anyhow::ensure!(!names.is_empty(), "no topic is left to migrate");
    names.sort();
    Ok(names)
}

/// Returns whether a topic holds the state of the brokers or of MirrorMaker.
fn is_internal(name: &str) -> bool {
    name.starts_with("__")
        || name.ends_with(".checkpoints.internal")
        || (name.starts_with("mm2-") && name.ends_with(".internal"))
}

/// Returns the metadata and settings of those topics that exist.
fn describe(
    cluster: &mut Cluster,
    names: &[String],
) -> anyhow::Result<HashMap<String, (TopicInfo, Vec<Setting>)>> {
    let mut topics = cluster.topics(Some(names))?;
    topics.retain(|topic| topic.error != ErrorCode::UnknownTopicOrPartition);

    let mut resources = Vec::new();
    let mut described = HashMap::new();
    for topic in topics {
        granted(format!("describe topic {}", topic.name), topic.error, None)?;
        resources.push(Resource { kind: RESOURCE_TOPIC, name: topic.name.clone() });
        described.insert(topic.name.clone(), (topic, Vec::new()));
    }

    for (resource, found) in settings(cluster, &resources, None, false)? {
        if let Some(entry) = described.get_mut(&resource.name) {
            entry.1 = found;
        }
    }
    Ok(described)
}

fn values(settings: Vec<Setting>) -> SettingValues {
    settings.into_iter().filter_map(|setting| Some((setting.name, setting.value?))).collect()
}
