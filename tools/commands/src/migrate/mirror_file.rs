//! Generates the properties file of MirrorMaker 2.

use std::path::Path;

use auth::config_file::read_properties;

use super::clusters::{Migration, MigrationArgs};
use super::topic_settings::LARGEST_BATCH;
use crate::connect::ConnectionArgs;

/// The replication factor of MirrorMaker's topics, if the target has enough brokers.
pub(super) const REPLICAS: usize = 3;

/// Prefixes of the security settings that only librdkafka, rpk or Ringlog understand.
const NOT_JAVA: [&str; 12] = [
    "tls.",
    "user",
    "pass",
    "token",
    "ssl.ca.",
    "ssl.certificate.",
    "ssl.key.location",
    "ssl.key.pem",
    "sasl.username",
    "sasl.password",
    "sasl.tokenauth",
    "enable.ssl.",
];

/// Returns the file's text. Client settings that MirrorMaker cannot use are added to `omitted`.
pub(super) fn render(
    args: &MigrationArgs,
    migration: &Migration,
    compression: &str,
    omitted: &mut Vec<String>,
) -> anyhow::Result<String> {
    let source = connection("kafka", &args.source(), omitted)?;
    let target = connection("ringlog", &args.target(), omitted)?;
    let replicas = migration.target.members.len().min(REPLICAS);

    // MirrorMaker takes regular expressions, and the dot is the only special character in a topic name.
    let topics: Vec<String> =
        migration.topics.iter().map(|topic| topic.source.name.replace('.', "[.]")).collect();
    let topics = topics.join(",");

    Ok(format!(
        "\
# Written by `ringlog migrate prepare`.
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
ringlog.producer.compression.type = {compression}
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
    ))
}

/// Returns the lines that connect MirrorMaker to one cluster.
fn connection(alias: &str, args: &ConnectionArgs, omitted: &mut Vec<String>) -> anyhow::Result<String> {
    let profile = args.profile()?;
    let mut lines = vec![
        format!("{alias}.bootstrap.servers = {}", profile.brokers.join(",")),
        format!("{alias}.security.protocol = {}", profile.access.protocol()),
    ];
    if let Some(sasl) = &profile.access.sasl {
        lines.push(format!("{alias}.sasl.mechanism = {}", sasl.mechanism.name()));
    }

    if let Some(path) = args.security()?.command_config {
        let (references, is_complete) = security_references(alias, &path)?;
        lines.extend(references);
        if !is_complete {
            omitted.push(format!(
                "some settings in {} (MirrorMaker needs a regular file with Java's names and literal values; add \
                 them to its file with the prefix `{alias}.`)",
                path.display()
            ));
        }
    }
    Ok(lines.join("\n"))
}

/// Returns lines that refer to the security settings in a client property file, and whether they cover all of them.
/// The values are not copied, because MirrorMaker stores its configuration in a topic on the target.
fn security_references(alias: &str, path: &Path) -> anyhow::Result<(Vec<String>, bool)> {
    if !path.is_file() {
        return Ok((Vec::new(), false));
    }
    let file = escaped(&std::path::absolute(path)?.to_string_lossy());

    let (mut lines, mut is_complete) = (Vec::new(), true);
    for (name, value) in read_properties(path).map_err(anyhow::Error::msg)? {
        let is_security = name.starts_with("ssl.") || name.starts_with("sasl.");
        let is_foreign =
            name == "sasl.oauthbearer.token" || NOT_JAVA.into_iter().any(|prefix| name.starts_with(prefix));

        // Kafka does not resolve a reference in the result of another reference.
        if is_foreign || (is_security && value.contains("${")) {
            is_complete = false;
        } else if is_security && !name.starts_with("sasl.mechanism") {
            lines.push(format!("{alias}.{name} = ${{file:{file}:{name}}}"));
        }
    }
    Ok((lines, is_complete))
}

/// Escapes a value for a properties file, which Java reads as Latin-1.
fn escaped(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_referenced_and_foreign_settings_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("é");
        for (more, expected) in [("acks=1", true), ("pass=x", false), ("sasl.jaas.config=${env:X}", false)] {
            std::fs::write(&path, format!("ssl.key.password=secret\n{more}\n")).unwrap();
            let (lines, is_complete) = security_references("kafka", &path).unwrap();

            assert_eq!((lines.len(), is_complete), (1, expected), "{more}");
            assert!(lines[0].starts_with("kafka.ssl.key.password = ${file:/"));
            assert!(lines[0].ends_with("/\\u00e9:ssl.key.password}"));
        }
    }
}
