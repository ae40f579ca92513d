//! Controller tests. Each decision's records are applied to the image that the decision was based on.

mod alter;
mod core_balance;
mod directories;
mod elections;
mod grow;
mod leadership;
mod membership;
mod move_to_core;
mod racks;
mod reassign;
mod start;
mod tiering;
mod topics;
mod unclean;
mod voters;

use std::collections::BTreeMap;

use base::TopicId;
use metadata::config::{Layer, Origin};
use metadata::{BrokerDirectory, ConfigResource, DirectoryHealth};
use uuid::Uuid;

use super::cordon::CORDONED;
use super::*;

/// A single broker's settings and metadata image.
struct Cluster {
    image: Image,
    settings: BrokerSettings,
    cores: u16,
    ids: u128,
    min_isr: usize,
}

impl Cluster {
    fn new(settings: &[(&str, &str)]) -> Cluster {
        let values = settings.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let settings = BrokerSettings::parse(&[Layer { origin: Origin::File, values }]).unwrap();
        Cluster { image: Image::default(), settings, cores: 2, ids: 0, min_isr: 1 }
    }

    fn cx(&self) -> ControllerContext<'_> {
        ControllerContext { image: &self.image, settings: &self.settings, cores: self.cores }
    }

    /// Applies records to the image, and panics if one is invalid.
    fn apply(&mut self, records: &[MetadataRecord]) {
        let mut records = records.to_vec();
        prune_elr(&mut records, |_| self.min_isr);
        assign_directories(&self.image, &mut records);
        for record in &records {
            self.image.apply(record).unwrap();
        }
    }

    fn create(&mut self, requests: &[CreateTopic]) -> Vec<Result<CreatedTopic, ControllerError>> {
        let mut ids = self.ids;
        let decision = create_topics(self.cx(), requests, false, || {
            ids += 1;
            Uuid::from_u128(ids)
        });
        self.ids = ids;
        self.apply(&decision.records);
        decision.replies
    }

    fn create_one(&mut self, request: CreateTopic) -> Result<CreatedTopic, ControllerError> {
        self.create(&[request]).pop().unwrap()
    }

    fn create_named(&mut self, name: &str, partitions: i32) -> TopicId {
        self.create_one(topic_request(name, partitions)).unwrap().id
    }

    /// The number of partitions on each core.
    fn partitions_per_core(&self) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for partition in self.image.topics().flat_map(|t| &t.partitions) {
            *counts.entry(partition.core_number(self.settings.node_id).0).or_default() += 1;
        }
        (0..self.cores).map(|c| counts.get(&c).copied().unwrap_or(0)).collect()
    }
}

fn topic_request(name: &str, partitions: i32) -> CreateTopic {
    CreateTopic { partitions, ..CreateTopic::with_defaults(name) }
}

fn error_kind<T: std::fmt::Debug>(reply: Result<T, ControllerError>) -> ControllerErrorKind {
    reply.expect_err("refused").kind
}

#[test]
fn producer_id_blocks_never_overlap() {
    let mut cluster = Cluster::new(&[]);
    let mut next = 0;
    for _ in 0..3 {
        let (record, block) = allocate_producer_ids(&cluster.image, NodeId(1)).unwrap();
        assert_eq!((block.first.0, block.next.0), (next, next + 1000));
        cluster.apply(&[record]);
        next = block.next.0;
    }
    cluster.apply(&[MetadataRecord::ProducerIdsAllocated {
        node: NodeId(1),
        first: ProducerId(next),
        next: ProducerId(i64::MAX - 10),
    }]);
    assert_eq!(allocate_producer_ids(&cluster.image, NodeId(1)), None);
}
