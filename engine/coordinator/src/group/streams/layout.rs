//! Applies a topology to the cluster's topics: partition counts, tasks and the internal topics to create.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use wire::streams_group_heartbeat::{Status, TopicInfo};

use super::limits::{CREATIONS_PER_HEARTBEAT_MAX, STATUS_TOPICS_MAX, TASKS_MAX};
use super::messages::StreamsStatus;
use super::task::TaskId;
use super::topology::{InternalTopic, Subtopology, Topology};
use crate::group::consumer::hash_topics;

type PartitionCounts<'a> = BTreeMap<&'a str, i32>;

/// The tasks and partition counts that a topology has, given the topics in one metadata image.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskLayout {
    /// A hash of the IDs and partition counts of the topology's topics.
    pub(super) hash: i64,
    /// The reason why no tasks can be assigned.
    pub(super) problem: Option<Status<'static>>,
    pub(super) topics_to_create: Vec<TopicInfo<'static>>,
    /// The partition count of each topic. Empty if `problem` is set.
    pub(super) partitions: BTreeMap<String, i32>,
    /// The task count of each subtopology. Empty if `problem` is set.
    task_counts: BTreeMap<Arc<str>, i32>,
}

impl TaskLayout {
    pub(super) fn new(topology: &Topology, image: &Image) -> TaskLayout {
        let mut layout = TaskLayout { hash: hash(topology, image), ..TaskLayout::default() };
        layout.problem = layout.derive(topology, image).err();
        layout
    }

    fn derive(&mut self, topology: &Topology, image: &Image) -> Result<(), Status<'static>> {
        let mut counts = input_partitions(topology, image)?;
        let task_counts: BTreeMap<Arc<str>, i32> =
            topology.subtopologies.iter().map(|(id, sub)| (id.clone(), sub.task_count(&counts))).collect();
        let tasks: usize = task_counts.values().map(|&count| count as usize).sum();
        if tasks > TASKS_MAX {
            let detail = format!("The topology has {tasks} tasks, but the limit is {TASKS_MAX}.");
            return Err(StreamsStatus::IncorrectlyPartitionedTopics.with(detail));
        }
        let mut internal = BTreeMap::new();
        for (id, subtopology) in &topology.subtopologies {
            internal.extend(&subtopology.repartition_sources);
            // Skip changelogs that the topology also reads, because an optimized topology uses a table's source topic
            // as its changelog.
            for (name, topic) in
                subtopology.changelogs.iter().filter(|(name, _)| !topology.readers.contains_key(*name))
            {
                let count = counts.entry(name).or_default();
                *count = task_counts[id].max(*count);
                internal.insert(name, topic);
            }
        }
        self.check_internal_topics(&internal, &counts, image)?;
        self.partitions = counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect();
        self.task_counts = task_counts;
        Ok(())
    }

    fn check_internal_topics(
        &mut self,
        topics: &BTreeMap<&String, &InternalTopic>,
        counts: &PartitionCounts<'_>,
        image: &Image,
    ) -> Result<(), Status<'static>> {
        let mut missing = Vec::new();
        for (name, topic) in topics {
            let needed = counts[name.as_str()];
            match partition_count(image, name) {
                None => missing.push(topic.to_wire(name, Some(needed))),
                Some(actual) if actual == needed => {}
                Some(actual) => {
                    return Err(StreamsStatus::IncorrectlyPartitionedTopics.with(format!(
                        "Internal topic {name} has {actual} partitions, but the topology needs {needed}. \
                         Reset the application with kafka-streams-application-reset."
                    )));
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let detail =
            format!("Internal topics are missing: {}.", summarize(missing.iter().map(|topic| &topic.name)));
        missing.truncate(CREATIONS_PER_HEARTBEAT_MAX);
        self.topics_to_create = missing;
        Err(StreamsStatus::MissingInternalTopics.with(detail))
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        let subtopologies = self.task_counts.iter();
        subtopologies.flat_map(|(id, &count)| {
            (0..count).map(move |partition| TaskId { subtopology: id.clone(), partition })
        })
    }

    pub(super) fn contains(&self, task: &TaskId) -> bool {
        self.task_counts.get(&task.subtopology).is_some_and(|&count| (0..count).contains(&task.partition))
    }
}

fn partition_count(image: &Image, topic: &str) -> Option<i32> {
    Some(image.topic(topic)?.partitions.len() as i32)
}

fn input_partitions<'a>(
    topology: &'a Topology,
    image: &Image,
) -> Result<PartitionCounts<'a>, Status<'static>> {
    let sources = topology.subtopologies.values().flat_map(|subtopology| &subtopology.sources);
    let mut missing = sources.filter(|name| image.topic(name).is_none()).peekable();
    if missing.peek().is_some() {
        let detail = format!("Source topics {} are missing.", summarize(missing));
        return Err(StreamsStatus::MissingSourceTopics.with(detail));
    }
    let mut counts = topology.input_partitions(|name| partition_count(image, name).unwrap_or(0));
    for subtopology in topology.subtopologies.values() {
        // An existing repartition topic keeps its partition count, even if it was created under the classic protocol
        // with a different count. Any count is correct as long as the co-partitioned topics and changelogs have the
        // same count.
        let flexible = subtopology.repartition_sources.iter().filter(|(_, topic)| topic.partitions.is_none());
        counts.extend(flexible.filter_map(|(name, _)| Some((name.as_str(), partition_count(image, name)?))));
        copartition(subtopology, &mut counts)?;
    }
    Ok(counts)
}

/// Gives all topics of each co-partition group the same partition count. Source topics and repartition topics with an
/// explicit count determine that count. If the group has neither, its highest count is used.
fn copartition<'a>(
    subtopology: &'a Subtopology,
    counts: &mut PartitionCounts<'a>,
) -> Result<(), Status<'static>> {
    let inputs: Vec<&str> = subtopology.inputs().collect();
    let is_fixed = |name: &&str| {
        subtopology.repartition_sources.get(*name).is_none_or(|topic| topic.partitions.is_some())
    };
    for group in &subtopology.copartition_groups {
        let (fixed, flexible): (Vec<&str>, Vec<&str>) =
            group.iter().map(|&position| inputs[position]).partition(is_fixed);
        let deciding = if fixed.is_empty() { &flexible } else { &fixed };
        let count = deciding.iter().map(|name| counts[name]).max().unwrap_or(0);
        if fixed.iter().any(|name| counts[name] != count) {
            let topics = summarize(fixed.iter().map(|name| format!("{name} has {}", counts[name])));
            let detail = format!("Joined topics need the same number of partitions, but {topics}.");
            return Err(StreamsStatus::IncorrectlyPartitionedTopics.with(detail));
        }
        counts.extend(flexible.into_iter().map(|name| (name, count)));
    }
    Ok(())
}

fn summarize(mut items: impl Iterator<Item = impl ToString>) -> String {
    let listed: Vec<String> = items.by_ref().take(STATUS_TOPICS_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

fn hash(topology: &Topology, image: &Image) -> i64 {
    let changelogs = topology.subtopologies.values().flat_map(|subtopology| subtopology.changelogs.keys());
    let topics = topology.readers.keys().chain(changelogs).filter_map(|name| Some(image.topic(name)?.id));
    hash_topics(image, &topics.collect(), false) as i64
}
