//! How large a cluster is, and the records that make it.

use base::{CoreId, NodeId, PartitionKey, TopicId};
use metadata::{Broker, BrokerSession, Endpoint, MetadataRecord, PartitionState};
use sim_machine::network::Net;
use uuid::Uuid;

/// Of each partition, and so many racks there are.
const REPLICAS: i32 = 3;

/// A broker shares partitions with so many neighbours at most, and with those twice as far away.
const NEIGHBOURS_MAX: i32 = 32;

/// A cluster whose brokers have the ids from 1 on, and whose partitions have three replicas each, spread evenly.
#[derive(Clone, Copy, Debug)]
pub struct ClusterShape {
    /// Three at least.
    pub brokers: i32,
    /// Of each.
    pub cores: u16,
    /// One at least.
    pub topics: i32,
    /// Of all topics together, a multiple of their number.
    pub partitions: i32,
}

/// Of a broker's directory, and of its life.
pub(super) fn id_of(node: NodeId) -> Uuid {
    Uuid::from_u128(1000 + node.0 as u128)
}

impl ClusterShape {
    /// What registers one of the brokers.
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

    /// What creates the topics, each before its partitions.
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
        // Each core has all neighbours in turn: a broker that is gone leaves its work to all of them.
        let step = 1 + round / cores % NEIGHBOURS_MAX.min((self.brokers - 1) / 2);
        let replicas: Vec<NodeId> =
            (0..REPLICAS).map(|place| NodeId((nth + place * step) % self.brokers + 1)).collect();
        PartitionState::new(replicas, CoreId((round % cores) as u16))
    }
}
