//! The blocks of client properties in a driver file.

use std::collections::BTreeSet;

use anyhow::bail;
use client::security::displayed_name;

use crate::bench::load_options::LoadOptions;
use crate::bench::properties::{self, Client};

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

/// Applies the client properties of a driver file. Returns the names of those without an equivalent.
///
/// # Errors
/// An invalid value, or a property that must be given with a flag instead.
pub(super) fn apply(
    options: &mut LoadOptions,
    common: &str,
    producer: &str,
    consumer: &str,
) -> anyhow::Result<Vec<String>> {
    let mut ignored = BTreeSet::new();
    for (client, own) in [(Client::Producer, producer), (Client::Consumer, consumer)] {
        // OMB's driver commits offsets manually by default, unlike Kafka's consumer.
        let mut given = read("enable.auto.commit=false");
        for (text, is_common) in [(common, true), (own, false)] {
            for (name, value) in read(text) {
                check_supported(&name, &value)?;
                let property = if is_common { properties::find(&name) } else { client.find(&name) };
                // Ignore `max.poll.records`, because the load generator applies it only to share groups and OMB uses
                // consumer groups.
                if property.is_some() && name != "max.poll.records" {
                    given.push((name, value));
                } else {
                    ignored.insert(displayed_name(&name).to_owned());
                }
            }
        }
        properties::apply(options, client, &given)?;
    }
    Ok(Vec::from_iter(ignored))
}

fn check_supported(name: &str, value: &str) -> anyhow::Result<()> {
    if name.starts_with("sasl.")
        || name.starts_with("ssl.")
        || (name == "security.protocol" && value != "PLAINTEXT")
    {
        // Do not print the value, because it may be a secret.
        bail!(
            "{name}: TLS and SASL settings are not supported in a driver file; pass them with --command-config"
        );
    }
    if name == "transactional.id" {
        bail!("{name}={value}: not supported in a driver file; remove it and use --transactional");
    }
    Ok(())
}
