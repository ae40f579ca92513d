//! Generates the properties file of MirrorMaker 2.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::bail;
use auth::config_file::{parse_properties, read_properties};
use text::printable::printable;

use super::clusters::{Migration, MigrationArgs};
use super::credentials::{Credentials, CredentialsCopy};
use super::java_properties::escaped;
use super::topic_settings::LARGEST_BATCH;
use crate::connect::ConnectionArgs;

/// The replication factor of MirrorMaker's topics, if the target has enough brokers.
pub(super) const REPLICAS: usize = 3;

/// The first release of MirrorMaker that stores references to secrets on the target, instead of the secrets.
pub(super) const VERSION_MIN: &str = "3.5";

const CODEC: &str = "ringlog.producer.compression.type";

/// MirrorMaker's file before it is written.
#[derive(Default)]
pub(super) struct MirrorFile {
    pub(super) text: String,
    /// The files of credentials that `text` refers to, and that must be written with it.
    pub(super) copies: Vec<CredentialsCopy>,
    /// The client settings that MirrorMaker cannot use.
    pub(super) omitted: Vec<String>,
}

/// Generates the file that will be written to `path`.
pub(super) fn render(
    args: &MigrationArgs,
    migration: &Migration,
    compression: &str,
    path: &Path,
) -> anyhow::Result<MirrorFile> {
    let mut file = MirrorFile::default();
    let source = connection("kafka", &args.source(), path, &mut file)?;
    let target = connection("ringlog", &args.target(), path, &mut file)?;
    let replicas = migration.target.members.len().min(REPLICAS);

    // MirrorMaker takes regular expressions, and the dot is the only special character in a topic name.
    let topics: Vec<String> =
        migration.topics.iter().map(|topic| topic.source.name.replace('.', "[.]")).collect();
    let topics = topics.join(",");

    file.text = format!(
        "\
# Written by `ringlog migrate prepare`.
# Use MirrorMaker {VERSION_MIN} or later. Earlier releases store the passwords in a topic on the target.
clusters = kafka, ringlog
config.providers = file
config.providers.file.class = org.apache.kafka.common.config.provider.FileConfigProvider
{source}
{target}

# Copy the committed records of the prepared topics, under the same names.
kafka->ringlog.enabled = true
kafka->ringlog.topics = {topics}
kafka->ringlog.topics.exclude = __.*
kafka->ringlog.tasks.max = 4
kafka.consumer.isolation.level = read_committed
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy

# MirrorMaker would reset the settings that a source topic inherits from its broker.
sync.topic.configs.enabled = false
sync.topic.acls.enabled = false

# Write nothing to the source.
emit.heartbeats.enabled = false
offset-syncs.topic.location = target
kafka.consumer.allow.auto.create.topics = false

# Copy group offsets promptly and precisely. The default exclusion also covers Kafka Connect's groups.
groups.exclude = console-consumer-.*
sync.group.offsets.enabled = true
sync.group.offsets.interval.seconds = 5
emit.checkpoints.interval.seconds = 5
refresh.groups.interval.seconds = 60
offset.lag.max = 0

# An idle task sends about ten pending offset syncs per flush, and every partition needs one.
ringlog.offset.flush.interval.ms = 1000

# MirrorMaker decompresses the records. The size limits apply before it compresses them again.
{CODEC} = {compression}
ringlog.producer.batch.size = 65536
ringlog.producer.linger.ms = 20
ringlog.producer.max.request.size = {LARGEST_BATCH}
ringlog.producer.buffer.memory = {LARGEST_BATCH}
ringlog.producer.enable.idempotence = true

# The topics that MirrorMaker creates.
replication.factor = {replicas}
checkpoints.topic.replication.factor = {replicas}
heartbeats.topic.replication.factor = {replicas}
offset-syncs.topic.replication.factor = {replicas}
config.storage.replication.factor = {replicas}
offset.storage.replication.factor = {replicas}
status.storage.replication.factor = {replicas}
"
    );
    Ok(file)
}

/// Returns the lines that connect MirrorMaker to one cluster.
fn connection(
    alias: &str,
    args: &ConnectionArgs,
    mirror_path: &Path,
    file: &mut MirrorFile,
) -> anyhow::Result<String> {
    let profile = args.profile()?;
    let mut lines = vec![
        format!("{alias}.bootstrap.servers = {}", escaped(&profile.brokers.join(","))),
        format!("{alias}.security.protocol = {}", profile.access.protocol()),
    ];
    if let Some(sasl) = &profile.access.sasl {
        lines.push(format!("{alias}.sasl.mechanism = {}", sasl.mechanism.name()));
    }

    if let Some(path) = args.security()?.command_config {
        let credentials = Credentials::read(alias, &path, mirror_path)?;
        lines.extend(credentials.references);
        file.copies.extend(credentials.copy);
        if !credentials.is_complete {
            file.omitted.push(format!(
                "some settings in {} (MirrorMaker needs a regular file with Java's names and literal values; add \
                 them to its file with the prefix `{alias}.`)",
                path.display()
            ));
        }
    }
    Ok(lines.join("\n"))
}

/// Protects a file that the user has edited, or that belongs to another migration. Comments and layout may differ.
pub(super) fn check_existing(path: &Path, text: &str) -> anyhow::Result<()> {
    let shown = path.display();
    let wanted = BTreeMap::from_iter(parse_properties(path, text).map_err(anyhow::Error::msg)?);
    let found = BTreeMap::from_iter(read_properties(path).unwrap_or_default());

    let names: BTreeSet<&str> = wanted.keys().chain(found.keys()).map(String::as_str).collect();
    let changed: Vec<&str> = names.into_iter().filter(|name| wanted.get(*name) != found.get(*name)).collect();

    match (changed.as_slice(), found.get(CODEC)) {
        ([], _) => Ok(()),
        ([CODEC], Some(codec)) => bail!(
            "{shown} exists with other contents: it compresses with {codec} instead of {}; pass --compression \
             {codec} if every consumer supports that codec, or else remove the file and copy the topics again",
            wanted[CODEC],
            codec = printable(codec),
        ),
        _ => bail!("{shown} exists with other contents; remove it or pass --mirror-file"),
    }
}
