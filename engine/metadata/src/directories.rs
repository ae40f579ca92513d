//! The log directories of brokers that have several, and the directory of each replica.
//!
//! A broker's cores are numbered through its directories in order, starting with the metadata directory. Within its
//! directory, a replica belongs to the partition's core number modulo the directory's core count. Neither the order of
//! the directories nor their core counts can therefore change where a replica is stored.

use base::{CoreId, NodeId};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list, put_string};

/// Stands for the directory that holds a broker's metadata. Its real ID is in the broker's session.
pub const METADATA_DIRECTORY: Uuid = Uuid::nil();

/// The move ID of a replica that its broker keeps in another directory than the committed one.
pub const UNCOMMITTED_DIRECTORY: u64 = u64::MAX;

/// The health of a log directory, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DirectoryHealth {
    /// It works normally.
    Healthy = 0,
    /// It is slow or full. Its replicas lead only if no healthy replica can.
    Degraded = 1,
    /// It has failed. Its replicas can neither lead nor join an ISR.
    Offline = 2,
}

/// A log directory as its broker has registered it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerDirectory {
    /// The directory ID, or [`METADATA_DIRECTORY`].
    pub id: Uuid,
    /// The absolute path.
    pub path: String,
    /// The number of cores that serve it. It is 0 if the directory failed to open, and `id` is then meaningless.
    pub cores: u16,
    /// Its last reported health.
    pub health: DirectoryHealth,
    /// Whether it is reserved for the metadata, and so gets no new replicas.
    pub is_metadata_only: bool,
}

/// The log directory of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaDirectory {
    /// The replica's broker.
    pub node: NodeId,
    /// The directory ID, or [`METADATA_DIRECTORY`].
    pub directory: Uuid,
    /// The move that brought the replica here, or 0 if there was none. See [`MoveIntent`](super::MoveIntent).
    pub move_id: u64,
}

/// Finds `directory` among a broker's directories, given as (ID, core count). Returns its index and its core for the
/// partition core number `core`, or `None` if the broker has not opened it.
pub fn locate(
    directories: impl Iterator<Item = (Uuid, u16)>,
    directory: Uuid,
    core: CoreId,
) -> Option<(usize, CoreId)> {
    let mut first = 0u16;
    for (index, (id, cores)) in directories.enumerate() {
        if id == directory && cores > 0 {
            return Some((index, CoreId(first.checked_add(core.0 % cores)?)));
        }
        first = first.checked_add(cores)?;
    }
    None
}

pub(super) fn put_broker_directories(out: &mut Vec<u8>, directories: &[BrokerDirectory]) {
    put_list(out, directories, |out, directory| {
        out.extend_from_slice(directory.id.as_bytes());
        put_string(out, &directory.path);
        out.extend_from_slice(&directory.cores.to_be_bytes());
        out.extend([directory.health as u8, directory.is_metadata_only.into()]);
    });
}

pub(super) fn take_broker_directories(r: &mut Reader<'_>) -> Result<Vec<BrokerDirectory>, Malformed> {
    r.list(16 + 2 + 2 + 2, |r| {
        Ok(BrokerDirectory {
            id: r.uuid()?,
            path: r.string()?,
            cores: r.u16()?,
            health: match r.u8()? {
                0 => DirectoryHealth::Healthy,
                1 => DirectoryHealth::Degraded,
                2 => DirectoryHealth::Offline,
                _ => return Err(Malformed::Range),
            },
            is_metadata_only: match r.u8()? {
                0 => false,
                1 => true,
                _ => return Err(Malformed::Range),
            },
        })
    })
}

pub(super) fn put_replica_directories(out: &mut Vec<u8>, replicas: &[ReplicaDirectory]) {
    put_list(out, replicas, |out, replica| {
        out.extend_from_slice(&replica.node.0.to_be_bytes());
        out.extend_from_slice(replica.directory.as_bytes());
        out.extend_from_slice(&replica.move_id.to_be_bytes());
    });
}

pub(super) fn take_replica_directories(r: &mut Reader<'_>) -> Result<Vec<ReplicaDirectory>, Malformed> {
    r.list(4 + 16 + 8, |r| {
        Ok(ReplicaDirectory { node: NodeId(r.i32()?), directory: r.uuid()?, move_id: r.u64()? })
    })
}
