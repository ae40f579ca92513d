//! Translates the properties of Kafka's Java clients into load options.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use clap::ValueEnum;

use super::load_options::{GroupProtocolArg, LoadOptions};
use super::quantity::{Bytes, DurationArg};
use crate::security::secrets::redacted;

/// Kafka's default `auto.commit.interval.ms`.
const AUTO_COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The names and values in a block of properties.
pub(super) fn read(text: &str) -> Vec<(String, String)> {
    let line = |line: &str| {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', '!']) {
            return None;
        }
        let (name, value) = line.split_once(['=', ':']).unwrap_or((line, ""));
        Some((name.trim().to_string(), value.trim().to_string()))
    };
    text.lines().filter_map(line).collect()
}

/// Applies the client properties of a driver file. Returns those without an equivalent, as `NAME=VALUE`.
///
/// # Errors
/// An invalid value, or a property that must be given with a flag instead.
pub(super) fn apply(
    options: &mut LoadOptions,
    common: &str,
    producer: &str,
    consumer: &str,
) -> anyhow::Result<Vec<String>> {
    let mut commits = AutoCommit { enabled: false, interval: AUTO_COMMIT_INTERVAL };
    let mut ignored = Vec::new();
    for (text, for_producer, for_consumer) in
        [(common, true, true), (producer, true, false), (consumer, false, true)]
    {
        for (name, value) in read(text) {
            check_supported(&name, &value)?;
            let property = || redacted(&format!("{name}={value}"));
            let applied = (for_producer
                && apply_to_producer(options, &name, &value).with_context(property)?)
                || (for_consumer
                    && apply_to_consumer(options, &mut commits, &name, &value).with_context(property)?);
            if !applied {
                ignored.push(property());
            }
        }
    }
    if commits.enabled {
        options.commit_interval = Some(DurationArg(commits.interval));
    }
    Ok(ignored)
}

/// `enable.auto.commit` and `auto.commit.interval.ms`, which may appear in either order.
struct AutoCommit {
    enabled: bool,
    interval: Duration,
}

fn check_supported(name: &str, value: &str) -> anyhow::Result<()> {
    if name.starts_with("sasl.")
        || name.starts_with("ssl.")
        || (name == "security.protocol" && value != "PLAINTEXT")
    {
        // The value may be a secret.
        bail!(
            "{name}: TLS and SASL settings are not supported in a driver file; pass them with --command-config"
        );
    }
    if name == "transactional.id" {
        bail!("{name}={value}: not supported in a driver file; remove it and use --transactional");
    }
    Ok(())
}

fn apply_to_producer(options: &mut LoadOptions, name: &str, value: &str) -> anyhow::Result<bool> {
    match name {
        "acks" => options.acks = Some(value.parse().map_err(anyhow::Error::msg)?),
        "batch.size" => options.batch_size = Some(Bytes(value.parse::<u64>()?.max(1))),
        "max.request.size" => options.request_size = Some(Bytes(value.parse()?)),
        "linger.ms" => options.linger = Some(DurationArg(Duration::from_millis(value.parse()?))),
        "compression.type" => options.compression = Some(value.parse().map_err(anyhow::Error::msg)?),
        "enable.idempotence" => options.idempotence = Some(value.to_ascii_lowercase().parse()?),
        "max.in.flight.requests.per.connection" => options.depth = Some(value.parse()?),
        _ => return Ok(false),
    }
    Ok(true)
}

fn apply_to_consumer(
    options: &mut LoadOptions,
    commits: &mut AutoCommit,
    name: &str,
    value: &str,
) -> anyhow::Result<bool> {
    match name {
        "fetch.max.bytes" | "max.partition.fetch.bytes" => {
            let smallest = options.fetch_max_bytes.map_or(u64::MAX, |bytes| bytes.0).min(value.parse()?);
            options.fetch_max_bytes = Some(Bytes(smallest));
        }
        "group.protocol" => {
            let protocol = GroupProtocolArg::from_str(value, true);
            options.group_protocol = Some(protocol.map_err(|_| anyhow!("expected classic or consumer"))?);
        }
        "enable.auto.commit" => commits.enabled = value.to_ascii_lowercase().parse()?,
        "auto.commit.interval.ms" => commits.interval = Duration::from_millis(value.parse()?),
        // Redpanda's fork uses this to space manual commits. A negative value means no delay.
        "offsetCommitLingerMs" => {
            let millis = u64::try_from(value.parse::<i64>()?).unwrap_or(0);
            options.commit_interval = Some(DurationArg(Duration::from_millis(millis)));
        }
        _ => return Ok(false),
    }
    Ok(true)
}
