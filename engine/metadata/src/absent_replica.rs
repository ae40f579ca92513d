//! A replica that could lead its partition, but whose broker has started without the directory that holds the
//! replica.

use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list};
use super::progress::MetadataProgress;
use super::starts::StartHistory;
use super::voters::ReplicaKey;

/// Identifies the directory that holds an absent replica, so that the replica can become leader again when that
/// directory returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbsentReplica {
    /// The ID of the broker's metadata directory.
    pub directory: Uuid,
    /// The broker's metadata progress in its last run on that directory. An older copy of the directory has the same
    /// ID, but lacks part or all of this run.
    pub last_run: MetadataProgress,
    /// Whether the replica was in the ISR or ELR, rather than in the last known ELR.
    pub was_eligible: bool,
}

impl AbsentReplica {
    /// Whether the directory `own`, whose history of broker starts is `starts`, holds this replica. An older copy of
    /// the replica's directory does not count.
    #[must_use]
    pub fn is_in(&self, own: ReplicaKey, starts: &StartHistory) -> bool {
        (self.last_run.node, self.directory) == (own.node, own.directory)
            && starts.log_end(self.last_run.incarnation) >= Some(self.last_run.index)
    }
}

pub(super) fn put_absent_replicas(out: &mut Vec<u8>, replicas: &[AbsentReplica]) {
    put_list(out, replicas, |out, replica| {
        out.extend_from_slice(replica.directory.as_bytes());
        replica.last_run.encode(out);
        out.push(replica.was_eligible.into());
    });
}

pub(super) fn take_absent_replicas(r: &mut Reader<'_>) -> Result<Vec<AbsentReplica>, Malformed> {
    r.list(16 + 28 + 1, |r| {
        Ok(AbsentReplica {
            directory: r.uuid()?,
            last_run: MetadataProgress::decode(r)?,
            was_eligible: match r.u8()? {
                0 => false,
                1 => true,
                _ => return Err(Malformed::Range),
            },
        })
    })
}
