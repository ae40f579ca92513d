//! A validated topology. Its lists are sorted, so that the order in which a client sends them does not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::streams_group_heartbeat::{self as api, CopartitionGroup, KeyValue, TopicInfo};

use super::limits::{SUBTOPOLOGY_ID_BYTES_MAX, TOPOLOGY_BYTES_MAX, text_bytes};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Topology {
    pub(super) epoch: i32,
    pub(super) subtopologies: BTreeMap<Arc<str>, Subtopology>,
    /// The subtopology that reads each source and repartition topic.
    pub(super) readers: BTreeMap<String, Arc<str>>,
    /// The topology's estimated memory, in bytes.
    pub(super) bytes: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Subtopology {
    pub(super) sources: BTreeSet<String>,
    pub(super) repartition_sources: BTreeMap<String, InternalTopic>,
    pub(super) repartition_sinks: BTreeSet<String>,
    pub(super) changelogs: BTreeMap<String, InternalTopic>,
    /// Sets of topics that need equal partition counts, as positions in [`Subtopology::inputs`].
    pub(super) copartition_groups: BTreeSet<BTreeSet<usize>>,
}

/// A changelog or repartition topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct InternalTopic {
    /// The partition count, if the application sets it.
    pub(super) partitions: Option<i32>,
    replication_factor: i16,
    configs: BTreeMap<String, String>,
}

impl Topology {
    /// Validates a topology. The error is a message for the client.
    pub(super) fn parse(wire: &api::Topology<'_>) -> Result<Topology, String> {
        let bytes = wire.subtopologies.iter().map(subtopology_bytes).sum();
        if bytes > TOPOLOGY_BYTES_MAX {
            return Err(format!("The topology takes {bytes} bytes, but the limit is {TOPOLOGY_BYTES_MAX}."));
        }
        if wire.epoch < 0 {
            return Err("The topology epoch must not be negative.".to_owned());
        }
        let mut topology = Topology { epoch: wire.epoch, bytes, ..Topology::default() };
        for wire in &wire.subtopologies {
            if wire.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
                return Err(format!("A subtopology ID is longer than {SUBTOPOLOGY_ID_BYTES_MAX} bytes."));
            }
            let id: Arc<str> = wire.subtopology_id.into();
            let subtopology =
                Subtopology::parse(wire).map_err(|reason| format!("Subtopology {id} {reason}."))?;
            for topic in subtopology.inputs() {
                if topology.readers.insert(topic.to_owned(), id.clone()).is_some() {
                    return Err(format!("The topology reads topic {topic} more than once."));
                }
            }
            if topology.subtopologies.insert(id.clone(), subtopology).is_some() {
                return Err(format!("Subtopology {id} is defined more than once."));
            }
        }
        let counts = topology.input_partitions(|_| 1);
        if let Some(topic) = topology.readers.keys().find(|topic| !counts.contains_key(topic.as_str())) {
            return Err(format!(
                "Repartition topic {topic} has no partition count, and no source topic feeds it."
            ));
        }
        Ok(topology)
    }

    pub(super) fn to_wire(&self) -> api::Topology<'_> {
        let subtopologies = self.subtopologies.iter().map(|(id, subtopology)| subtopology.to_wire(id));
        api::Topology { epoch: self.epoch, subtopologies: subtopologies.collect() }
    }

    /// Returns the partition counts of source and repartition topics, before co-partitioning.
    ///
    /// A repartition topic without an explicit count gets the highest count among the topics upstream of it.
    /// Foreign-key joins form cycles, so no topological order exists. Subtopologies are instead visited in descending
    /// order of partition count.
    pub(super) fn input_partitions(&self, source_partitions: impl Fn(&str) -> i32) -> BTreeMap<&str, i32> {
        let mut counts: BTreeMap<&str, i32> = BTreeMap::new();
        for subtopology in self.subtopologies.values() {
            counts.extend(subtopology.sources.iter().map(|name| (name.as_str(), source_partitions(name))));
            let repartitions = subtopology.repartition_sources.iter();
            counts.extend(repartitions.filter_map(|(name, topic)| Some((name.as_str(), topic.partitions?))));
        }
        let mut ready: BTreeSet<_> =
            counts.iter().map(|(topic, count)| (*count, &self.readers[*topic])).collect();
        let mut visited = BTreeSet::new();
        while let Some((partitions, writer)) = ready.pop_last() {
            if !visited.insert(writer) {
                continue;
            }
            for sink in &self.subtopologies[writer].repartition_sinks {
                if let Some(reader) = self.readers.get(sink) {
                    ready.insert((*counts.entry(sink).or_insert(partitions), reader));
                }
            }
        }
        counts
    }
}

impl Subtopology {
    fn parse(wire: &api::Subtopology<'_>) -> Result<Subtopology, String> {
        if let Some(topic) = wire.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            return Err(format!("must not set a partition count for changelog topic {}", topic.name));
        }
        if let Some(topic) = wire.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
            return Err(format!("sets a negative partition count for topic {}", topic.name));
        }
        // Limit the number of input topics, because co-partition groups refer to them by 16-bit indexes.
        if !(1..=i16::MAX as usize)
            .contains(&(wire.source_topics.len() + wire.repartition_source_topics.len()))
        {
            return Err(format!("must read 1 to {} topics", i16::MAX));
        }
        let subtopology = Subtopology {
            sources: wire.source_topics.iter().map(|&name| name.to_owned()).collect(),
            repartition_sources: wire.repartition_source_topics.iter().map(InternalTopic::parse).collect(),
            repartition_sinks: wire.repartition_sink_topics.iter().map(|&name| name.to_owned()).collect(),
            changelogs: wire.state_changelog_topics.iter().map(InternalTopic::parse).collect(),
            copartition_groups: BTreeSet::new(),
        };
        let groups = subtopology.parse_copartition_groups(wire);
        let copartition_groups = groups.ok_or("has a co-partition group with an invalid topic index")?;
        Ok(Subtopology { copartition_groups, ..subtopology })
    }

    fn parse_copartition_groups(&self, wire: &api::Subtopology<'_>) -> Option<BTreeSet<BTreeSet<usize>>> {
        let positions: BTreeMap<&str, usize> = self.inputs().zip(0..).collect();
        let source = |&index: &i16| Some(positions[*wire.source_topics.get(usize::try_from(index).ok()?)?]);
        let repartition = |&index: &i16| {
            Some(positions[&*wire.repartition_source_topics.get(usize::try_from(index).ok()?)?.name])
        };
        let parse = |group: &CopartitionGroup| -> Option<BTreeSet<usize>> {
            let topics = group
                .source_topics
                .iter()
                .map(source)
                .chain(group.repartition_source_topics.iter().map(repartition));
            if group.source_topic_regex.is_empty() { topics.collect() } else { None }
        };
        wire.copartition_groups.iter().map(parse).collect()
    }

    fn to_wire<'a>(&'a self, id: &'a str) -> api::Subtopology<'a> {
        let sources = self.sources.len();
        let group = |positions: &BTreeSet<usize>| CopartitionGroup {
            source_topics: positions.range(..sources).map(|&position| position as i16).collect(),
            source_topic_regex: Vec::new(),
            repartition_source_topics: positions
                .range(sources..)
                .map(|position| (position - sources) as i16)
                .collect(),
        };
        api::Subtopology {
            subtopology_id: id,
            source_topics: self.sources.iter().map(String::as_str).collect(),
            source_topic_regex: Vec::new(),
            state_changelog_topics: self
                .changelogs
                .iter()
                .map(|(name, topic)| topic.to_wire(name, None))
                .collect(),
            repartition_sink_topics: self.repartition_sinks.iter().map(String::as_str).collect(),
            repartition_source_topics: self
                .repartition_sources
                .iter()
                .map(|(name, topic)| topic.to_wire(name, None))
                .collect(),
            copartition_groups: self.copartition_groups.iter().map(group).collect(),
        }
    }

    /// Returns the topics that the subtopology reads: first the source topics, then the repartition topics.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &str> {
        self.sources.iter().chain(self.repartition_sources.keys()).map(String::as_str)
    }

    pub(super) fn task_count(&self, partitions: &BTreeMap<&str, i32>) -> i32 {
        self.inputs().filter_map(|topic| partitions.get(topic).copied()).max().unwrap_or(0)
    }
}

impl InternalTopic {
    fn parse(wire: &TopicInfo<'_>) -> (String, InternalTopic) {
        let topic = InternalTopic {
            partitions: (wire.partitions > 0).then_some(wire.partitions),
            replication_factor: wire.replication_factor,
            configs: pairs_from_wire(&wire.topic_configs),
        };
        (wire.name.to_string(), topic)
    }

    pub(super) fn to_wire(&self, name: &str, derived_partitions: Option<i32>) -> TopicInfo<'static> {
        TopicInfo {
            name: name.to_owned().into(),
            partitions: derived_partitions.or(self.partitions).unwrap_or(0),
            replication_factor: self.replication_factor,
            topic_configs: pairs_to_wire(&self.configs),
        }
    }
}

pub(super) fn pairs_from_wire(pairs: &[KeyValue<'_>]) -> BTreeMap<String, String> {
    pairs.iter().map(|pair| (pair.key.to_string(), pair.value.to_string())).collect()
}

pub(super) fn pairs_to_wire(pairs: &BTreeMap<String, String>) -> Vec<KeyValue<'static>> {
    pairs
        .iter()
        .map(|(key, value)| KeyValue { key: key.clone().into(), value: value.clone().into() })
        .collect()
}

fn subtopology_bytes(wire: &api::Subtopology<'_>) -> usize {
    let topic = |topic: &TopicInfo<'_>| {
        let configs = topic.topic_configs.iter().map(|pair| text_bytes(&pair.key) + text_bytes(&pair.value));
        size_of::<InternalTopic>() + text_bytes(&topic.name) + configs.sum::<usize>()
    };
    let group = |group: &CopartitionGroup| {
        size_of::<CopartitionGroup>()
            + size_of::<usize>() * (group.source_topics.len() + group.repartition_source_topics.len())
    };
    let names = wire.source_topics.iter().chain(&wire.repartition_sink_topics).chain([&wire.subtopology_id]);
    size_of::<Subtopology>()
        + names.map(|name| text_bytes(name)).sum::<usize>()
        + wire.state_changelog_topics.iter().chain(&wire.repartition_source_topics).map(topic).sum::<usize>()
        + wire.copartition_groups.iter().map(group).sum::<usize>()
}
