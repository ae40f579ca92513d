//! The dimensions of a large cluster, and the metadata records that create it.

use base::{CoreId, NodeId, PartitionKey, TopicId};
use metadata::{Broker, BrokerSession, Endpoint, MetadataRecord, PartitionState};
use sim_machine::network::Net;
use uuid::Uuid;

/// The replication factor, which is also the number of racks.
const REPLICAS: i32 = 3;

/// The maximum difference between the broker IDs of consecutive replicas of a partition.
const NEIGHBOURS_MAX: i32 = 32;

/// The dimensions of a cluster. Broker IDs start at 1, and each partition has three replicas, spread evenly.
#[derive(Clone, Copy, Debug)]
pub struct ClusterShape {
    /// The number of brokers, at least 3.
    pub brokers: i32,
    /// The number of cores of each broker.
    pub cores: u16,
    /// The number of topics, at least 1.
    pub topics: i32,
    /// The total number of partitions, which must be a multiple of `topics`.
    pub partitions: i32,
    /// `server.rebalance_cores` on the real broker. The generated placement is even only across all topics, so the
    /// broker moves some replicas of each topic.
    pub rebalances_cores: bool,
}

/// Returns the UUID that serves as both the directory ID and the incarnation ID of a broker.
pub(super) fn id_of(node: NodeId) -> Uuid {
    Uuid::from_u128(1000 + node.0 as u128)
}

impl ClusterShape {
    /// Returns the records that register a broker.
    #[must_use]
    pub fn broker(self, node: NodeId) -> [MetadataRecord; 3] {
        let endpoint =
            Endpoint { name: "PLAINTEXT".to_owned(), host: format!("broker-{}.example", node.0), port: 9092 };
        let broker = Broker { rack: Some(format!("rack-{}", node.0 % REPLICAS)), endpoints: vec![endpoint] };
        let id = id_of(node);
        let session = BrokerSession { directory: id, incarnation: id, cores: self.cores, is_fenced: false };
        [
            MetadataRecord::BrokerRegistered { node, broker },
            MetadataRecord::BrokerAddress { node, address: Net::address(node.0 as usize) },
            MetadataRecord::BrokerSession { node, session },
        ]
    }

    /// Returns the records that create each topic, followed by its partitions.
    pub fn partitions(self) -> impl Iterator<Item = MetadataRecord> {
        let each = self.partitions / self.topics;
        (0..self.topics).flat_map(move |topic| {
            let id = TopicId(Uuid::from_u128(1000 + topic as u128));
            let partition = move |index| MetadataRecord::PartitionCreated {
                key: PartitionKey { topic: id, index },
                state: self.place(topic * each + index),
            };
            let created = MetadataRecord::TopicCreated { id, name: format!("orders-of-region-{topic:06}") };
            std::iter::once(created).chain((0..each).map(partition))
        })
    }

    fn place(self, nth: i32) -> PartitionState {
        let (round, cores) = (nth / self.brokers, i32::from(self.cores));
        // `step` is the difference between the broker IDs of consecutive replicas. Each core cycles through all step
        // sizes, so that a failed broker's partitions are spread over all the brokers that it shares partitions with.
        let step = 1 + round / cores % NEIGHBOURS_MAX.min((self.brokers - 1) / 2);
        let replicas: Vec<NodeId> =
            (0..REPLICAS).map(|place| NodeId((nth + place * step) % self.brokers + 1)).collect();
        PartitionState::new(replicas, CoreId((round % cores) as u16))
    }
}
