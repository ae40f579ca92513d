//! Creating topics.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, PartitionKey, TopicId};
use metadata::config::topic;
use metadata::{ConfigResource, MetadataRecord, folded};
use uuid::Uuid;

use super::core_placer::assign_cores;
use super::names::check_topic_name;
use super::replica_placer::{ReplicaPlacer, TopicSpread};
use super::tiering::{check_tiering, tiering_record};
use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision};

/// One topic of a CreateTopics request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CreateTopic {
    /// The topic name.
    pub name: String,
    /// The partition count, or −1 to use `assignments` or the broker default.
    pub partitions: i32,
    /// The replication factor, or −1 to use `assignments` or the broker default.
    pub replication_factor: i16,
    /// The replicas for each partition index. If empty, replicas are placed automatically.
    pub assignments: Vec<(i32, Vec<NodeId>)>,
    /// Configuration overrides. Null values are rejected.
    pub configs: Vec<(String, Option<String>)>,
}

impl CreateTopic {
    /// A request that uses all broker defaults, as for automatic topic creation.
    #[must_use]
    pub fn with_defaults(name: impl Into<String>) -> CreateTopic {
        CreateTopic { name: name.into(), partitions: -1, replication_factor: -1, ..CreateTopic::default() }
    }
}

/// A topic that was created, or that passed a validate-only request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreatedTopic {
    /// The topic name.
    pub name: String,
    /// The topic ID, or [`TopicId::ZERO`] for a validate-only request.
    pub id: TopicId,
    /// The partition count.
    pub partitions: i32,
    /// The number of replicas per partition.
    pub replication_factor: i16,
    /// The topic's configuration overrides, for the response.
    pub configs: BTreeMap<String, String>,
}

/// Validates new topics and places their replicas. Each topic succeeds or fails independently. `new_id` must return a
/// new random UUID on each call.
#[must_use]
pub fn create_topics(
    cx: ControllerContext<'_>,
    requests: &[CreateTopic],
    validate_only: bool,
    mut new_id: impl FnMut() -> Uuid,
) -> Decision<CreatedTopic> {
    let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
    for request in requests {
        *occurrences.entry(request.name.as_str()).or_default() += 1;
    }
    let mut batch = CreateBatch {
        cx,
        accepted_names: BTreeMap::new(),
        placer: ReplicaPlacer::new(cx),
        records: Vec::new(),
    };
    let replies = requests
        .iter()
        .map(|request| {
            if occurrences[request.name.as_str()] > 1 {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidRequest,
                    "duplicate topic in the request",
                ));
            }
            let (size, configs) = batch.check(request)?;
            let id = if validate_only { TopicId::ZERO } else { TopicId(new_id()) };
            batch.add(request, id, size, &configs);
            Ok(CreatedTopic {
                name: request.name.clone(),
                id,
                partitions: size.partitions as i32,
                replication_factor: size.replicas as i16,
                configs,
            })
        })
        .collect();
    let mut records = if validate_only { Vec::new() } else { batch.records };
    assign_cores(cx, &mut records);
    Decision { records, replies }
}

/// A topic's partition count and replication factor.
#[derive(Clone, Copy)]
struct TopicSize {
    partitions: usize,
    /// The number of replicas per partition.
    replicas: usize,
}

struct CreateBatch<'a> {
    cx: ControllerContext<'a>,
    /// The topic names accepted earlier in this request. Each key is normalized so that `.` and `_` are equal, to
    /// detect colliding names.
    accepted_names: BTreeMap<String, String>,
    placer: ReplicaPlacer,
    records: Vec<MetadataRecord>,
}

impl CreateBatch<'_> {
    fn check(&self, request: &CreateTopic) -> Result<(TopicSize, BTreeMap<String, String>), ControllerError> {
        let name = &request.name;
        check_topic_name(name)?;
        let existing = self.cx.image.topic_spelled_like(name).map(|topic| &topic.name);
        match existing.or_else(|| self.accepted_names.get(&folded(name))) {
            Some(other) if other == name => {
                return Err(ControllerError::new(
                    ControllerErrorKind::TopicAlreadyExists,
                    format!("topic {name} already exists"),
                ));
            }
            Some(other) => {
                let message = format!("topic {name} collides with {other}: '.' and '_' count as the same");
                return Err(ControllerError::new(ControllerErrorKind::InvalidTopic, message));
            }
            None => {}
        }
        let size = if request.assignments.is_empty() {
            self.check_counts(request)?
        } else {
            self.check_assignments(request)?
        };
        self.placer.check(0, size.partitions, size.replicas)?;
        let mut configs = BTreeMap::new();
        for (key, value) in &request.configs {
            let Some(value) = value else {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidConfig,
                    format!("{key} is null; leave it out instead"),
                ));
            };
            configs.insert(key.clone(), value.trim().to_owned());
        }
        let settings = topic::parse(&configs, self.cx.settings)?;
        self.cx.settings.check_durability(&settings)?;
        check_tiering(self.cx, TopicId::ZERO, &configs)?;
        Ok((size, configs))
    }

    fn check_counts(&self, request: &CreateTopic) -> Result<TopicSize, ControllerError> {
        let partitions = match request.partitions {
            -1 => self.cx.settings.num_partitions,
            n => n,
        };
        let Some(partitions) = usize::try_from(partitions).ok().filter(|&n| n > 0) else {
            let message = format!("partition count {partitions} must be at least 1 (or -1 for the default)");
            return Err(ControllerError::new(ControllerErrorKind::InvalidPartitions, message));
        };
        let replicas = match request.replication_factor {
            -1 => self.cx.settings.default_replication_factor,
            n => n,
        };
        if replicas < 1 {
            let message = format!("replication factor {replicas} must be at least 1 (or -1 for the default)");
            return Err(ControllerError::new(ControllerErrorKind::InvalidReplicationFactor, message));
        }
        Ok(TopicSize { partitions, replicas: replicas as usize })
    }

    fn check_assignments(&self, request: &CreateTopic) -> Result<TopicSize, ControllerError> {
        if request.partitions != -1 || request.replication_factor != -1 {
            let message = "with an assignment, partitions and replication factor must both be -1";
            return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
        }
        let refuse = |message: String| {
            Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message))
        };
        let indexes: BTreeSet<i32> = request.assignments.iter().map(|(index, _)| *index).collect();
        let consecutive = indexes.iter().copied().eq(0..request.assignments.len() as i32);
        if !consecutive {
            return refuse("assigned partitions must be numbered consecutively from 0".into());
        }
        let replicas = request.assignments.first().map_or(1, |(_, nodes)| nodes.len());
        for (index, nodes) in &request.assignments {
            self.placer.check_replicas(*index as usize, nodes, replicas)?;
        }
        Ok(TopicSize { partitions: request.assignments.len(), replicas })
    }

    fn add(
        &mut self,
        request: &CreateTopic,
        id: TopicId,
        size: TopicSize,
        configs: &BTreeMap<String, String>,
    ) {
        self.accepted_names.insert(folded(&request.name), request.name.clone());
        self.records.push(MetadataRecord::TopicCreated { id, name: request.name.clone() });
        let placed: BTreeMap<i32, &Vec<NodeId>> = request.assignments.iter().map(|(i, n)| (*i, n)).collect();
        let mut spread = TopicSpread::default();
        for index in 0..size.partitions as i32 {
            let state = match placed.get(&index) {
                Some(nodes) => self.placer.place_on((*nodes).clone()),
                None => self.placer.place(&mut spread, size.replicas),
            };
            let key = PartitionKey { topic: id, index };
            self.records.push(MetadataRecord::PartitionCreated { key, state });
        }
        for (name, value) in configs {
            self.records.push(MetadataRecord::ConfigSet {
                resource: ConfigResource::Topic(id),
                name: name.clone(),
                value: value.clone(),
            });
        }
        self.records.extend(tiering_record(self.cx, id, configs));
    }
}
