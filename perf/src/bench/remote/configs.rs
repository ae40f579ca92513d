//! Reads a remote cluster's brokers and effective settings over the Kafka protocol.

use std::collections::HashMap;
use std::time::Instant;

use anyhow::ensure;
use client::{Client, host_port};
use wire::describe_configs::{self, RESOURCE_TOPIC};
use wire::metadata;

use crate::report::remote::{RemoteBroker, TopicDurability};

/// Topics per request, which keeps responses small.
const TOPICS_PER_REQUEST: usize = 200;

/// The settings of a resource that have a value, by name.
pub(super) type Configs = HashMap<String, String>;

fn metadata<'c>(client: &'c mut Client, topics: &[String]) -> anyhow::Result<metadata::Response<'c>> {
    let topics = topics.iter().map(|name| metadata::RequestTopic { name: Some(name), ..Default::default() });
    let request = metadata::Request {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    Ok(client.call(&request)?)
}

/// Times the faster of two empty Metadata requests, because the first may run cold code.
pub(super) fn round_trip_us(client: &mut Client) -> anyhow::Result<f64> {
    let mut fastest = u128::MAX;
    for _ in 0..2 {
        let sent = Instant::now();
        metadata(client, &[])?;
        fastest = fastest.min(sent.elapsed().as_micros());
    }
    Ok(fastest as f64)
}

/// The cluster id and the live brokers, by node id.
pub(super) fn members(client: &mut Client) -> anyhow::Result<(Option<String>, Vec<RemoteBroker>)> {
    let mut response = metadata(client, &[])?;
    response.brokers.sort_by_key(|broker| broker.node_id);
    let brokers = response.brokers.iter().map(|broker| RemoteBroker {
        id: broker.node_id,
        address: host_port(&broker.host, broker.port),
        ..RemoteBroker::default()
    });
    Ok((response.cluster_id.map(Into::into), brokers.collect()))
}

/// The effective values of `keys` for each resource.
pub(super) fn describe(
    client: &mut Client,
    resource_type: i8,
    names: &[String],
    keys: &[&str],
) -> anyhow::Result<Vec<Configs>> {
    let resources = names.iter().map(|name| describe_configs::Resource {
        resource_type,
        resource_name: name,
        configuration_keys: Some(keys.to_vec()),
    });
    let request = describe_configs::Request { resources: resources.collect(), ..Default::default() };
    let response: describe_configs::Response<'_> = client.call(&request)?;
    let configs = response.results.into_iter().map(|result| {
        ensure!(!result.error_code.is_err(), "DescribeConfigs returned {}", result.error_code.name());
        Ok(result.configs.into_iter().filter_map(|c| Some((c.name.into(), c.value?.into()))).collect())
    });
    configs.collect()
}

/// The smallest number of replicas that a partition of `topics` has.
pub(super) fn replication_factor(client: &mut Client, topics: &[String]) -> anyhow::Result<Option<i64>> {
    let mut factors = Vec::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        for topic in metadata(client, chunk)?.topics {
            ensure!(!topic.error_code.is_err(), "Metadata returned {}", topic.error_code.name());
            factors
                .extend(topic.partitions.iter().map(|partition| partition.replica_nodes.len() as i64).min());
        }
    }
    Ok(factors.into_iter().min())
}

/// Returns the least durable value of each durability setting among `topics`. The replication factor is left unset.
pub(super) fn topic_settings(client: &mut Client, topics: &[String]) -> anyhow::Result<TopicDurability> {
    let mut all = Vec::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        all.extend(describe(
            client,
            RESOURCE_TOPIC,
            chunk,
            &["min.insync.replicas", "flush.messages", "flush.ms", "write.caching"],
        )?);
    }
    Ok(weakest(&all))
}

fn weakest(topics: &[Configs]) -> TopicDurability {
    let values = |key: &str| {
        let all: Option<Vec<i64>> = topics.iter().map(|configs| configs.get(key)?.parse().ok()).collect();
        all.into_iter().flatten()
    };
    let is_caching = |configs: &Configs| match configs.get("write.caching")?.as_str() {
        "true" => Some(true),
        "false" | "disabled" => Some(false),
        _ => None,
    };
    let caching: Option<Vec<bool>> = topics.iter().map(is_caching).collect();

    TopicDurability {
        replication_factor: None,
        min_insync_replicas: values("min.insync.replicas").min(),
        flush_messages: values("flush.messages").max(),
        flush_ms: values("flush.ms").max(),
        write_caching: caching.into_iter().flatten().max(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_with_different_settings_report_the_least_durable_values() {
        let topic =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let found = weakest(&[
            topic(&[("min.insync.replicas", "2"), ("flush.messages", "1"), ("flush.ms", "0")]),
            topic(&[("min.insync.replicas", "1"), ("flush.messages", "500")]),
        ]);
        assert_eq!(
            (found.min_insync_replicas, found.flush_messages, found.flush_ms),
            (Some(1), Some(500), None)
        );

        let caching = |values: [&str; 2]| {
            weakest(&values.map(|value| topic(&[("write.caching", value)]))).write_caching
        };
        assert_eq!(caching(["false", "disabled"]), Some(false));
        assert_eq!(caching(["false", "true"]), Some(true));
        assert_eq!(caching(["false", "sometimes"]), None);
    }
}
