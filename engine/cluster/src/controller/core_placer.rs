//! Chooses the cores of new partitions.
//!
//! A partition first gets the core number that suits all its brokers best. Each broker's replicas then move to other
//! cores where that improves its balance.

use std::collections::BTreeMap;

use base::{CoreId, NodeId, TopicId};
use metadata::{MetadataRecord, PartitionState};
use uuid::Uuid;

use super::ControllerContext;
use super::core_load::{CoreCost, CoreLoad, PlacedReplica};
use super::directory_placer::assign_directories;

/// A broker and one of its log directories.
type DirectoryKey = (NodeId, Uuid);

/// Assigns log directories and cores to the partitions that `records` create.
pub(super) fn assign_cores(cx: ControllerContext<'_>, records: &mut [MetadataRecord]) {
    assign_directories(cx.image, records);
    let mut topics: Vec<(TopicId, Vec<&mut PartitionState>)> = Vec::new();
    for record in records {
        let MetadataRecord::PartitionCreated { key, state } = record else { continue };
        match topics.last_mut() {
            Some((topic, states)) if *topic == key.topic => states.push(state),
            _ => topics.push((key.topic, vec![state])),
        }
    }
    let mut placer = CorePlacer { cx, loads: BTreeMap::new() };
    for (topic, mut states) in topics {
        placer.place_topic(topic, &mut states);
    }
}

fn directories(state: &PartitionState) -> impl Iterator<Item = DirectoryKey> {
    state.replicas.iter().map(|&node| (node, state.directory_on(node, &[])))
}

struct CorePlacer<'a> {
    cx: ControllerContext<'a>,
    loads: BTreeMap<DirectoryKey, CoreLoad>,
}

impl CorePlacer<'_> {
    fn place_topic(&mut self, topic: TopicId, states: &mut [&mut PartitionState]) {
        let mut members: BTreeMap<DirectoryKey, Vec<usize>> = BTreeMap::new();
        for (index, state) in states.iter().enumerate() {
            directories(state).for_each(|directory| members.entry(directory).or_default().push(index));
        }
        let image = self.cx.image;
        for &directory in members.keys() {
            let load = self.load(directory);
            let cores = load.cores();
            let existing = image.topic_by_id(topic).into_iter().flat_map(|topic| &topic.partitions);
            let existing = existing.filter(|state| directories(state).any(|other| other == directory));
            load.begin_topic(existing.map(|state| PlacedReplica::of(state, directory.0, cores)));
        }
        states.iter_mut().for_each(|state| self.choose_shared_number(state));

        for (directory, indexes) in members {
            let load = self.load(directory);
            let mut replicas: Vec<_> = indexes
                .iter()
                .map(|&index| PlacedReplica::of(states[index], directory.0, load.cores()))
                .collect();
            while load.improve(&mut replicas) {}
            for (index, replica) in indexes.into_iter().zip(replicas) {
                states[index].set_core_number(directory.0, CoreId(replica.core as u16));
            }
        }
    }

    fn choose_shared_number(&mut self, state: &mut PartitionState) {
        let loads = || directories(state).map(|directory| &self.loads[&directory]);
        let mut sums = vec![CoreCost::default(); loads().map(CoreLoad::cores).max().unwrap_or(1)];
        for load in loads() {
            let cost = load.costs(state.replicas[0]);
            for (number, sum) in sums.iter_mut().enumerate() {
                let [with_leader, in_topic, weighted] = cost(number % load.cores());
                *sum = [sum[0] + with_leader, sum[1] + in_topic, sum[2] + weighted];
            }
        }
        state.core = CoreId((0..sums.len()).min_by_key(|&number| sums[number]).unwrap_or(0) as u16);
        for directory in directories(state) {
            let load = self.load(directory);
            load.add(PlacedReplica::of(state, directory.0, load.cores()), 1);
        }
    }

    fn load(&mut self, (node, directory): DirectoryKey) -> &mut CoreLoad {
        let cx = self.cx;
        self.loads.entry((node, directory)).or_insert_with(|| {
            let registered =
                cx.image.directories(node).iter().find(|dir| dir.id == directory && dir.cores > 0);
            let cores = registered.map_or_else(|| cx.cores_of(node), |dir| dir.cores);
            CoreLoad::new(cx.image, node, directory, cores.into())
        })
    }
}
