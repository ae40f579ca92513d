//! Computes how far replicas lag behind their leaders, from each broker's DescribeLogDirs response.

use std::collections::HashMap;

use client::metadata::{NamedPartition, PartitionInfo, TopicInfo};
use load::clock::wall_ms;
use serde_json::{Map, Value, json};
use text::units;
use wire::{describe_log_dirs, list_offsets};

use super::cluster::Cluster;
use super::time_lag::written_at;

/// The lag of one replica.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct ReplicaLag {
    /// The lag in offsets, based on the replica's latest update from its leader.
    pub(super) offsets: i64,
    /// The number of bytes by which this replica is smaller than the leader's replica. It is reported as 0 for an
    /// in-sync replica, whose size can differ because replicas delete and compact independently.
    pub(super) bytes: Option<u64>,
    /// The age of the oldest record that the replica lacks.
    pub(super) seconds: Option<f64>,
}

/// The lag of each replica, by partition and broker. Replicas on unresponsive brokers are omitted.
#[derive(Default)]
pub(super) struct ReplicaLags(pub(super) HashMap<(NamedPartition, i32), ReplicaLag>);

impl ReplicaLags {
    /// Queries the brokers for the lag of every replica of `topics`.
    pub(super) fn learn(cluster: &mut Cluster, topics: &[TopicInfo]) -> ReplicaLags {
        let told = sizes_and_lags(cluster);
        let mut found = HashMap::new();
        for (place, partition) in topics.iter().flat_map(|topic| topic.places().zip(&topic.partitions)) {
            let of = |node: i32| told.get(&(place.clone(), node)).copied();
            for &node in &partition.replicas {
                let Some((size, offsets)) = of(node) else { continue };
                let lag = match partition.isr.contains(&node) {
                    true => ReplicaLag { offsets, bytes: Some(0), seconds: Some(0.0) },
                    false => {
                        let bytes = of(partition.leader).map(|(led, _)| led.saturating_sub(size));
                        ReplicaLag { offsets, bytes, seconds: None }
                    }
                };
                found.insert((place.clone(), node), lag);
            }
        }
        let mut lags = ReplicaLags(found);
        cluster.nodes().into_iter().for_each(|node| lags.learn_seconds(cluster, topics, node));
        lags
    }

    /// Adds the lag in seconds for one broker's out-of-sync replicas. If the user may not read those topics, only the
    /// lag in offsets and bytes is reported.
    fn learn_seconds(&mut self, cluster: &mut Cluster, topics: &[TopicInfo], node: i32) {
        let behind =
            self.0.iter().filter(|((_, at), lag)| *at == node && lag.seconds.is_none() && lag.offsets > 0);
        let places: Vec<NamedPartition> = behind.map(|((place, _), _)| place.clone()).collect();
        let Ok(ends) = cluster.offsets(topics, &places, list_offsets::LATEST) else { return };
        let first = |place: NamedPartition| {
            let offset = ends.known(&place)? - self.0[&(place.clone(), node)].offsets;
            Some((place, offset))
        };
        let from = places.into_iter().filter_map(first).collect();
        for (place, ms) in written_at(cluster, topics, &from).unwrap_or_default() {
            let seconds = wall_ms().saturating_sub(ms).max(0) as f64 / 1000.0;
            self.0.entry((place, node)).or_default().seconds = Some(seconds);
        }
    }

    fn of(&self, place: &NamedPartition, node: i32) -> Option<&ReplicaLag> {
        self.0.get(&(place.clone(), node))
    }

    /// Adds the `lag`, `lag_bytes` and `lag_seconds` fields to a partition's JSON object, each keyed by broker.
    pub(super) fn with_json(
        &self,
        mut object: Value,
        place: &NamedPartition,
        partition: &PartitionInfo,
    ) -> Value {
        let each = |figure: fn(&ReplicaLag) -> Value| -> Value {
            let one = |node: &i32| (node.to_string(), self.of(place, *node).map_or(Value::Null, figure));
            partition.replicas.iter().map(one).collect::<Map<_, _>>().into()
        };
        object["lag"] = each(|lag| json!(lag.offsets));
        object["lag_bytes"] = each(|lag| json!(lag.bytes));
        object["lag_seconds"] = each(|lag| json!(lag.seconds));
        object
    }

    /// Formats the lagging replicas as `BROKER:OFFSETS`.
    pub(super) fn offsets_text(&self, place: &NamedPartition, partition: &PartitionInfo) -> String {
        let behind = partition.replicas.iter().filter_map(|node| match self.of(place, *node) {
            Some(ReplicaLag { offsets: 0, .. }) => None,
            Some(lag) => Some(format!("{node}:{}", lag.offsets)),
            None => Some(format!("{node}:?")),
        });
        behind.collect::<Vec<_>>().join(" ")
    }

    /// Formats the out-of-sync replicas with their lag in bytes and seconds, where known.
    pub(super) fn text(&self, place: &NamedPartition, partition: &PartitionInfo) -> String {
        let one = |node: &i32| {
            let ReplicaLag { bytes, seconds, .. } = self.of(place, *node).copied().unwrap_or_default();
            let bytes = bytes.map_or("?".to_owned(), units::bytes);
            format!("{node}: {bytes}{}", seconds.map(|s| format!(" {s:.0} s")).unwrap_or_default())
        };
        let out = partition.replicas.iter().filter(|node| !partition.isr.contains(node));
        out.map(one).collect::<Vec<_>>().join(", ")
    }
}

fn sizes_and_lags(cluster: &mut Cluster) -> HashMap<(NamedPartition, i32), (u64, i64)> {
    let mut found = HashMap::new();
    for node in cluster.nodes() {
        let request = describe_log_dirs::Request { topics: None };
        let answer = cluster.node(node).and_then(|client| client.call(&request));
        let Ok(answer): Result<describe_log_dirs::Response<'_>, _> = answer else { continue };
        for topic in answer.results.into_iter().flat_map(|dir| dir.topics) {
            for p in topic.partitions {
                let told = (u64::try_from(p.partition_size).unwrap_or(0), p.offset_lag);
                found.insert(((topic.name.to_string(), p.partition_index), node), told);
            }
        }
    }
    found
}
