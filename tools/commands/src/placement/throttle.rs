//! Sets replication throttles for a rebalance through Kafka's settings, and removes them afterwards.
//!
//! A leftover throttle would slow every later replica catch-up, but a throttle that an operator set must be kept.
//! This tool therefore appends a marker entry, followed by its own entries, to each topic's throttled replica lists.
//! If the tool is killed, a later run uses the marker to find and remove those entries.

use std::collections::BTreeSet;

use client::ClientError;
use text::printable::printable;
use wire::ErrorCode;
use wire::describe_configs::{RESOURCE_BROKER, RESOURCE_TOPIC};

use crate::cluster::Cluster;
use crate::config::change::{ConfigChange, apply};
use crate::config::settings::{Resource, Setting, is_set, settings};

/// The throttle rate settings. They are set cluster-wide, because a per-broker rate could not be removed from a
/// broker that is down when the moves end.
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The topic settings that list the throttled replicas as `PARTITION:BROKER`.
const LISTS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// The prefix of the marker entry, after which a throttled replica list holds this tool's entries. It names a
/// partition that cannot exist, and is followed by 1 if this tool created the rate settings, otherwise by 0.
const MARKER: &str = "2147483647:";

/// The leader and follower values of the settings in `RATES` or `LISTS`. An unset value is empty.
type ThrottleValues = [String; 2];

/// A partition that is being reassigned, with the brokers that send and receive it.
pub(super) struct ThrottledMove<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) from: Vec<i32>,
    pub(super) to: Vec<i32>,
}

/// The replication throttles that the current command has set.
#[derive(Default)]
pub(super) struct Throttle {
    /// Bytes per second; 0 is unlimited.
    rate: u64,
    /// The original throttle rates, saved so that they can be restored. `None` until this command has replaced them.
    previous_rates: Option<ThrottleValues>,
    topics: BTreeSet<String>,
}

impl Throttle {
    pub(super) fn of(rate: u64) -> Throttle {
        Throttle { rate, ..Throttle::default() }
    }

    /// Throttles these reassignments, replacing the throttles of the plan's previous step.
    pub(super) fn limit(
        &mut self,
        cluster: &mut Cluster,
        copies: &[ThrottledMove<'_>],
    ) -> Result<(), ClientError> {
        if self.rate == 0 || copies.is_empty() {
            return Ok(());
        }
        if self.previous_rates.is_none() {
            let previous = read(cluster, &all_brokers(), RATES)?;
            for (name, value) in RATES.iter().zip(&previous).filter(|(_, value)| !value.is_empty()) {
                eprintln!("replacing {name}={} until the moves end", printable(value));
            }
            self.previous_rates = Some(previous);
        }
        let marker = format!("{MARKER}{}", u8::from(self.previous_rates == Some(ThrottleValues::default())));
        let topics: BTreeSet<String> = copies.iter().map(|copied| copied.topic.to_owned()).collect();
        for topic in &topics {
            let mut entries = [marker.clone(), marker.clone()];
            for copied in copies.iter().filter(|copied| copied.topic == topic) {
                for (list, brokers) in entries.iter_mut().zip([&copied.from, &copied.to]) {
                    list.extend(brokers.iter().map(|broker| format!(",{}:{broker}", copied.partition)));
                }
            }
            self.topics.insert(topic.clone());
            replace_own_entries(cluster, topic, &entries)?;
        }
        // Set the rates after the marker entries, and remove them before the markers. A killed run then never leaves
        // a rate without the marker that the next run needs to clean it up.
        write(cluster, &all_brokers(), RATES, &RATES.map(|_| self.rate.to_string()))?;
        self.retain_topics(cluster, &topics)
    }

    /// Restores the throttle settings to the values that they had before this command changed them.
    pub(super) fn clear(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if let Some(previous) = &self.previous_rates {
            write(cluster, &all_brokers(), RATES, previous)?;
            self.previous_rates = None;
        }
        self.retain_topics(cluster, &BTreeSet::new())
    }

    fn retain_topics(&mut self, cluster: &mut Cluster, kept: &BTreeSet<String>) -> Result<(), ClientError> {
        for topic in &self.topics - kept {
            replace_own_entries(cluster, &topic, &ThrottleValues::default())?;
            self.topics.remove(&topic);
        }
        Ok(())
    }
}

/// Removes the throttles that a killed run left behind, and returns whether there were any. Call this only when no
/// reassignment is in progress.
pub(super) fn remove_leftovers(cluster: &mut Cluster) -> Result<bool, ClientError> {
    let mut leftovers = Throttle::default();
    for (topic, lists) in throttled_topics(cluster)? {
        for (_, own) in lists.iter().filter_map(|list| list.split_once(MARKER)) {
            leftovers.topics.insert(topic.name.clone());
            if own.starts_with('1') {
                leftovers.previous_rates = Some(ThrottleValues::default());
            }
        }
    }
    let found = !leftovers.topics.is_empty();
    leftovers.clear(cluster).map(|()| found)
}

/// Removes the cluster-wide throttle rates and every topic's throttled replica lists, including those that an
/// operator set. Returns whether there were any.
pub(super) fn remove_all(cluster: &mut Cluster) -> Result<bool, ClientError> {
    let (topics, unset) = (throttled_topics(cluster)?, ThrottleValues::default());
    let has_rates = read(cluster, &all_brokers(), RATES)? != unset;
    if has_rates {
        write(cluster, &all_brokers(), RATES, &unset)?;
    }
    for (topic, _) in &topics {
        ignore_deleted_topic(write(cluster, topic, LISTS, &unset))?;
    }
    Ok(has_rates || !topics.is_empty())
}

fn throttled_topics(cluster: &mut Cluster) -> Result<Vec<(Resource, ThrottleValues)>, ClientError> {
    let topics: Vec<Resource> = cluster.topics(None)?.iter().map(|topic| of_topic(&topic.name)).collect();
    let described = settings(cluster, &topics, Some(&LISTS.map(str::to_owned)), false)?;
    let lists = described.iter().map(|(topic, settings)| (topic.clone(), values(topic, settings, LISTS)));
    Ok(lists.filter(|(_, lists)| *lists != ThrottleValues::default()).collect())
}

fn replace_own_entries(
    cluster: &mut Cluster,
    topic: &str,
    entries: &ThrottleValues,
) -> Result<(), ClientError> {
    let topic = of_topic(topic);
    ignore_deleted_topic(read(cluster, &topic, LISTS).and_then(|lists| {
        write(cluster, &topic, LISTS, &[0, 1].map(|side| with_own_entries(&lists[side], &entries[side])))
    }))
}

fn with_own_entries(list: &str, own: &str) -> String {
    match list.split_once(MARKER).map_or(list, |(foreign, _)| foreign).trim() {
        // The wildcard already covers every replica and cannot be combined with entries.
        "*" => list.to_owned(),
        foreign => format!("{},{own}", foreign.trim_end_matches(',')).trim_matches(',').to_owned(),
    }
}

fn read(cluster: &mut Cluster, resource: &Resource, names: [&str; 2]) -> Result<ThrottleValues, ClientError> {
    let described =
        settings(cluster, std::slice::from_ref(resource), Some(&names.map(str::to_owned)), false)?;
    Ok(described.first().map(|(_, settings)| values(resource, settings, names)).unwrap_or_default())
}

fn values(resource: &Resource, settings: &[Setting], names: [&str; 2]) -> ThrottleValues {
    let find = |name| settings.iter().find(|setting| setting.name == name && is_set(resource, setting));
    names.map(|name| find(name).and_then(|setting| setting.value.clone()).unwrap_or_default())
}

fn write(
    cluster: &mut Cluster,
    resource: &Resource,
    names: [&str; 2],
    values: &ThrottleValues,
) -> Result<(), ClientError> {
    let changes = [0, 1].map(|side| match values[side].as_str() {
        "" => ConfigChange::delete(names[side]),
        value => ConfigChange::set(names[side], value),
    });
    apply(cluster, resource, &changes, false)
}

fn ignore_deleted_topic(result: Result<(), ClientError>) -> Result<(), ClientError> {
    match result {
        Err(ClientError::Refused { code: ErrorCode::UnknownTopicOrPartition, .. }) => Ok(()),
        other => other,
    }
}

fn all_brokers() -> Resource {
    Resource { kind: RESOURCE_BROKER, name: String::new() }
}

fn of_topic(name: &str) -> Resource {
    Resource { kind: RESOURCE_TOPIC, name: name.to_owned() }
}
