//! Reads the effective settings of a run's topics over the Kafka protocol.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use anyhow::ensure;
use client::Client;
use client::connection_config::ConnectionConfig;
use client::metadata::request_metadata;
use client::setup::configs_by_topic;
use load::plan::Plan;
use report::broker::topic::TopicDurability;
use text::exit::sentence;

use crate::link::ProbeLink;

/// Topics per request, which keeps responses small.
const TOPICS_PER_REQUEST: usize = 200;

const SETTINGS: [&str; 4] = ["min.insync.replicas", "flush.messages", "flush.ms", "write.caching"];

/// The settings of a topic that have a value, by name.
type Configs = HashMap<String, String>;

/// The settings that were read, and why any are missing.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicReading {
    pub(crate) settings: TopicDurability,
    pub(crate) note: Option<String>,
}

/// Reads the settings when the measurement starts, because only then are the topics known to exist.
#[derive(Debug)]
pub(crate) struct TopicProbe {
    pub(crate) link: Arc<ProbeLink<TopicReading>>,
}

impl TopicProbe {
    pub(crate) fn start(plan: &Plan) -> TopicProbe {
        let mut topics = plan.topic_names();
        if !plan.existing_topic {
            // The run creates all topics with the same settings, so reading the first topic's settings is enough.
            topics.truncate(1);
        }

        let link = Arc::new(ProbeLink::new(TopicReading::default()));
        let shared = Arc::clone(&link);
        let brokers = plan.brokers.clone();
        let access = plan.access.clone();
        let spawned = thread::Builder::new().name("topics".to_owned()).spawn(move || {
            if shared.await_start().is_some() {
                let mut settings = TopicDurability::default();
                let error = read(&brokers, &access, &topics, &mut settings).err();
                shared.publish(
                    TopicReading { settings, note: error.map(|error| unread(&sentence(&error))) },
                    false,
                );
            }
        });

        let probe = TopicProbe { link };
        if let Err(error) = spawned {
            probe.give_up(&error.to_string());
        }
        probe
    }

    pub(crate) fn finish(&self, deadline: Instant) {
        if !self.link.await_results(deadline) {
            self.give_up("the cluster did not respond in time");
        }
    }

    fn give_up(&self, reason: &str) {
        self.link.publish(TopicReading { note: Some(unread(reason)), ..TopicReading::default() }, false);
    }
}

fn unread(reason: &str) -> String {
    format!("cannot read the topic settings: {reason}")
}

fn read(
    brokers: &[String],
    access: &ConnectionConfig,
    topics: &[String],
    found: &mut TopicDurability,
) -> anyhow::Result<()> {
    let mut client = Client::connect_any(brokers, access)?;

    // Store the replication factor first, because DescribeConfigs needs a permission that the user may lack.
    found.replication_factor = replication_factor(&mut client, topics)?;

    let mut all = Vec::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        all.extend(configs_by_topic(&mut client, chunk, &SETTINGS)?.into_values());
    }
    *found = TopicDurability { replication_factor: found.replication_factor, ..weakest(&all) };
    Ok(())
}

/// The smallest number of replicas that a partition of `topics` has.
fn replication_factor(client: &mut Client, topics: &[String]) -> anyhow::Result<Option<i64>> {
    let mut factors = Vec::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        for topic in request_metadata(client, Some(chunk))?.topics {
            ensure!(!topic.error_code.is_err(), "Metadata returned {}", topic.error_code.name());
            factors
                .extend(topic.partitions.iter().map(|partition| partition.replica_nodes.len() as i64).min());
        }
    }
    Ok(factors.into_iter().min())
}

/// Returns the least durable value of each setting among `topics`. The replication factor is left unset.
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
