//! Broker-wide state shared by all cores.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use uuid::Uuid;

use crate::base::{CoreId, NodeId};
use crate::config::{BrokerSettings, Listener};
use crate::metadata::{Image, Partition, ProgressFile, ReplicaKey, StartHistory};
use crate::node::clients::ClientSecurity;
use crate::node::connection::slots::ConnectionSlots;
use crate::node::directory_status::DirectoryStatus;

/// The broker's identity and startup settings, shared by all cores. Only `slots`, `clients`, `is_unreachable`,
/// `is_diverged` and `directory_status` change at run time.
#[derive(Debug)]
pub struct Node {
    /// The cluster's id.
    pub cluster: Uuid,
    /// This broker's id.
    pub id: NodeId,
    /// A random id for this run of the broker process. It is nil on a standalone broker.
    pub incarnation: Uuid,
    /// The incarnations that have run on the data directory, including this one.
    pub starts: StartHistory,
    /// `meta/progress` as it was at startup.
    pub stored_progress: ProgressFile,
    /// Whether the broker's committed metadata contradicts the quorum's. If so, it refuses replication.
    pub is_diverged: AtomicBool,
    /// The absolute path of the data directory.
    pub data_dir: String,
    /// The id of the data directory.
    pub directory: Uuid,
    /// The advertised address of each listener, in listener order.
    pub advertised: Vec<Listener>,
    /// The listener that advertises each core as a node, if configured.
    pub direct: Option<CoreDirect>,
    /// The settings at startup, without dynamic overrides.
    pub settings: BrokerSettings,
    /// The number of cores that the broker runs on.
    pub cores: u16,
    /// The number of client connections on each core.
    pub slots: ConnectionSlots,
    /// Most voters are running but cannot connect to this broker, so it presents itself to clients as fenced.
    pub is_unreachable: AtomicBool,
    /// Whether the broker rejects all writes (`server.read_only`).
    pub read_only: bool,
    /// Authentication and quota state.
    pub clients: Arc<ClientSecurity>,
    /// Whether the data directory is still present and writable.
    pub directory_status: Arc<DirectoryStatus>,
}

impl Node {
    /// The core that owns a partition. The metadata stores the assignment, which wraps around if this broker has fewer
    /// cores than the broker that made it.
    #[must_use]
    pub fn core_of(&self, partition: &Partition) -> CoreId {
        CoreId(partition.core.0 % self.cores)
    }

    /// This broker's identity in the metadata quorum.
    #[must_use]
    pub fn replica_key(&self) -> ReplicaKey {
        ReplicaKey { node: self.id, directory: self.directory }
    }

    /// Whether this broker runs as one of several in a cluster.
    pub(super) fn has_peers(&self, image: &Image) -> bool {
        !self.read_only && image.sessions().any(|(other, _)| other != self.id)
    }

    /// Whether this broker is assigned a replica of the partition.
    #[must_use]
    pub fn has_replica(&self, partition: &Partition) -> bool {
        partition.replicas.contains(&self.id)
    }

    /// Whether the metadata names this broker as the partition's leader.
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
        // 22 digits hold 132 bits, so the last digit is padded with four zero bits.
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

/// The listener that advertises each core as a separate node (`net.core_direct`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoreDirect {
    /// The index of the listener.
    pub listener: usize,
    /// The advertised port of each core.
    pub ports: Vec<u16>,
}
