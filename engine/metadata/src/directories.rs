//! The log directories of brokers that have several, and the directory of each replica.
//!
//! A broker's cores are numbered consecutively across its directories, starting with the metadata directory. The
//! metadata records each replica's directory. Within that directory, the replica's core is its core
//! number modulo the directory's core count. Reordering the directories or changing their core counts therefore never
//! changes where a replica is stored.

use base::{CoreId, NodeId};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list, put_string};

/// A placeholder ID for the directory that holds a broker's metadata. The directory's real ID is in the broker's
/// session.
pub const METADATA_DIRECTORY: Uuid = Uuid::nil();

/// A special move ID that marks a replica whose files are in a different directory than the committed metadata says.
/// The broker keeps using those files, and commits a correction.
pub const UNCOMMITTED_DIRECTORY: u64 = u64::MAX;

/// The health of a log directory, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DirectoryHealth {
    /// The directory works normally.
    Healthy = 0,
    /// The directory is slow or full. Its replicas lead only if no healthy replica can.
    Degraded = 1,
    /// The directory has failed. Its replicas can neither lead nor join an ISR.
    Offline = 2,
}

/// A log directory as its broker has registered it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerDirectory {
    /// The directory ID, or [`METADATA_DIRECTORY`].
    pub id: Uuid,
    /// The absolute path.
    pub path: String,
    /// The number of cores that serve this directory. If the directory failed to open, this is 0 and `id` is
    /// meaningless.
    pub cores: u16,
    /// The directory's last reported health.
    pub health: DirectoryHealth,
    /// Whether the directory is reserved for the metadata, and therefore gets no new replicas.
    pub is_metadata_only: bool,
}

/// The log directory of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaDirectory {
    /// The replica's broker.
    pub node: NodeId,
    /// The directory ID, or [`METADATA_DIRECTORY`].
    pub directory: Uuid,
    /// The ID of the move that brought the replica to this directory, or 0 if it was never moved. See
    /// [`MoveIntent`](super::MoveIntent).
    pub move_id: u64,
}

/// Finds `directory` among a broker's directories, which are given as (ID, core count). Returns the directory's index
/// and the broker core that serves partition core number `core` in that directory. Returns `None` if the broker has
/// not opened the directory.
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
