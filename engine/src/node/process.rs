//! What every core knows of the process that it is part of.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use uuid::Uuid;

use crate::base::{CoreId, NodeId};
use crate::config::{BrokerSettings, Listener};
use crate::metadata::{Image, Partition, ProgressFile, ReplicaKey, StartHistory};
use crate::node::clients::Clients;
use crate::node::connection::slots::ConnectionSlots;
use crate::node::standing::Standing;

/// What every core knows of the process: unchanging, but for its `slots`, `is_unreachable`, `is_diverged` and `standing`.
#[derive(Debug)]
pub struct Node {
    /// The cluster's id.
    pub cluster: Uuid,
    /// This broker's id.
    pub id: NodeId,
    /// New for each life of the process, where there are other brokers.
    pub incarnation: Uuid,
    /// The incarnations that have run on its data directory, this one included.
    pub starts: StartHistory,
    /// `meta/progress` as it was at startup.
    pub stored_progress: ProgressFile,
    /// Its committed metadata contradicts the quorum's, so it refuses replication.
    pub is_diverged: AtomicBool,
    /// Where its data lies: an absolute path.
    pub data_dir: String,
    /// The id of that directory.
    pub directory: Uuid,
    /// What clients of each listener are told, in the order of the listeners.
    pub advertised: Vec<Listener>,
    /// The listener that shows a node for each core, if there is one.
    pub direct: Option<CoreDirect>,
    /// The settings it was started with.
    pub settings: BrokerSettings,
    /// How many cores it runs on.
    pub cores: u16,
    /// How many connections each of them serves.
    pub slots: ConnectionSlots,
    /// Most voters are running but cannot connect to this broker, so it presents itself to clients as fenced.
    pub is_unreachable: AtomicBool,
    /// Nothing is taken: see `server.read_only`.
    pub read_only: bool,
    /// What it knows clients by.
    pub clients: Arc<Clients>,
    /// Whether its data is still there.
    pub standing: Arc<Standing>,
}

impl Node {
    /// The core that owns a partition. Placement is kept in the metadata; a broker that runs on
    /// fewer cores than the one that placed it folds the rest onto them.
    #[must_use]
    pub fn core_of(&self, partition: &Partition) -> CoreId {
        CoreId(partition.core.0 % self.cores)
    }

    /// What it is as a voter of the metadata.
    #[must_use]
    pub fn replica_key(&self) -> ReplicaKey {
        ReplicaKey { node: self.id, directory: self.directory }
    }

    /// Whether this broker runs as one of several in a cluster.
    pub(super) fn has_peers(&self, image: &Image) -> bool {
        !self.read_only && image.sessions().any(|(other, _)| other != self.id)
    }

    /// Whether this broker has a replica of it.
    #[must_use]
    pub fn holds(&self, partition: &Partition) -> bool {
        partition.replicas.contains(&self.id)
    }

    /// Whether this broker leads it.
    #[must_use]
    pub fn leads(&self, partition: &Partition) -> bool {
        partition.leader == Some(self.id)
    }
}

impl Node {
    /// The cluster's id as Kafka writes it: 22 characters of URL-safe base64.
    #[must_use]
    pub fn cluster_name(&self) -> String {
        const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let mut bits = u128::from_be_bytes(*self.cluster.as_bytes());
        // 22 digits hold 132 bits: the last one carries four zero bits behind the id.
        let mut out = [0; 22];
        out[21] = DIGITS[((bits & 3) << 4) as usize];
        bits >>= 2;
        for digit in out[..21].iter_mut().rev() {
            *digit = DIGITS[(bits & 63) as usize];
            bits >>= 6;
        }
        out.iter().map(|&b| char::from(b)).collect()
    }
}

/// The listener that shows a node for each core.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoreDirect {
    /// Which listener.
    pub listener: usize,
    /// The port of each core, as clients are told.
    pub ports: Vec<u16>,
}
