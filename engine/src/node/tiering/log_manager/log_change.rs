//! The changes that a leader makes to a remote log, and the conditions under which they are committed.
//!
//! A change is applied to the log in the latest image, so that uploads and retention do not undo each other. Applying
//! it twice has no further effect, so it can be retried when its outcome is unknown.

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{Image, RemoteLog, RemoteObject};
use storage::log::retention::RetentionLimits;
use uuid::Uuid;

use crate::node::context::catalog::Catalog;
use crate::node::context::process::Node;

/// The circumstances in which a leader prepared a change. The change is valid only while they are unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LogFence {
    pub(super) key: PartitionKey,
    pub(super) store: Uuid,
    pub(super) generation: u64,
    pub(super) leader_epoch: LeaderEpoch,
    leader: NodeId,
    incarnation: Uuid,
}

/// An object, and the fields of the [`RemoteLog`] that ends with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct UploadedObject {
    pub(super) object: RemoteObject,
    pub(super) last_epoch: LeaderEpoch,
    pub(super) max_timestamp: Option<i64>,
}

/// A change to one remote log.
#[derive(Clone, Debug)]
pub(super) enum LogChange {
    /// Appends verified objects, whose spines continue that of the object `previous`.
    Extend { previous: Option<Uuid>, objects: Vec<UploadedObject> },
    /// Raises the start of the log to that of `planned`, unless the topic's limits have changed.
    Expire { planned: Box<RemoteLog>, limits: RetentionLimits },
}

impl LogFence {
    /// Returns the current circumstances of a partition that `node` leads, or `None` if it cannot have a remote log.
    pub(super) fn new(image: &Image, node: &Node, key: PartitionKey) -> Option<LogFence> {
        LogFence::for_leader(image, node.id, node.incarnation, key)
    }

    fn for_leader(image: &Image, leader: NodeId, incarnation: Uuid, key: PartitionKey) -> Option<LogFence> {
        let state = image.partition(key).filter(|state| state.leader == Some(leader))?;
        let (store, generation) = (image.remote().store()?.id, image.remote().generation(key.topic)?);
        let fence =
            LogFence { key, store, generation, leader_epoch: state.leader_epoch, leader, incarnation };
        is_registered(image, leader, incarnation).then_some(fence)
    }

    pub(super) fn holds(&self, image: &Image) -> bool {
        LogFence::for_leader(image, self.leader, self.incarnation, self.key) == Some(*self)
    }
}

/// Whether this incarnation of a broker is registered and not fenced. A standalone broker needs no registration.
pub(super) fn is_registered(image: &Image, node: NodeId, incarnation: Uuid) -> bool {
    incarnation.is_nil()
        || image.session(node).is_some_and(|session| session.incarnation == incarnation && !session.is_fenced)
}

impl LogChange {
    /// Returns the log after this change, or `None` if the change is no longer valid.
    pub(super) fn apply(
        &self,
        catalog: &Catalog,
        fence: &LogFence,
        current: Option<RemoteLog>,
    ) -> Option<RemoteLog> {
        let (image, key) = (catalog.image(), fence.key);
        let settings = &catalog.topic_by_id(key.topic).filter(|_| fence.holds(image))?.settings;
        match self {
            // Once uploads are disabled, replicas may delete the records that these objects would have to precede.
            LogChange::Extend { .. } if settings.tiered?.copy_disabled => None,
            LogChange::Extend { previous, objects } => {
                extend(current, image.partition(key)?.log_start, *previous, objects)
            }
            LogChange::Expire { limits, .. } if *limits != RetentionLimits::from(&**settings) => None,
            LogChange::Expire { planned, .. } => expire(current?, planned),
        }
    }
}

fn extend(
    mut log: Option<RemoteLog>,
    deleted_below: Offset,
    previous: Option<Uuid>,
    objects: &[UploadedObject],
) -> Option<RemoteLog> {
    let last = log.map(|log| log.last.id);
    // An earlier attempt may have committed some of the objects.
    let committed = match objects.iter().position(|uploaded| Some(uploaded.object.id) == last) {
        Some(position) => position + 1,
        None if last == previous => 0,
        None => return None,
    };
    for &UploadedObject { object, last_epoch, max_timestamp } in &objects[committed..] {
        log = Some(match log {
            Some(log) if object.base < log.end() => return None,
            Some(log) if log.start.max(deleted_below) < log.end() => {
                RemoteLog { last: object, before_last: Some(log.last), last_epoch, max_timestamp, ..log }
            }
            empty => RemoteLog {
                start: object.base,
                start_position: object.position,
                expired_below: empty.map_or(Offset::ZERO, |log| log.expired_below),
                last: object,
                before_last: None,
                last_epoch,
                max_timestamp,
            },
        });
    }
    log
}

fn expire(current: RemoteLog, planned: &RemoteLog) -> Option<RemoteLog> {
    let (start, start_position) =
        (current.start, current.start_position).max((planned.start, planned.start_position));
    let log = RemoteLog {
        start,
        start_position,
        expired_below: current.expired_below.max(planned.expired_below),
        ..current
    };
    (log.expired_below <= log.start && log.start <= log.end()).then_some(log)
}

#[cfg(test)]
pub(super) mod tests {
    use base::WallMs;

    use super::*;

    /// Object `n` covers ten offsets from 10 × n, has 100 bytes, and was written at 1000 × n.
    pub(in crate::node::tiering::log_manager) fn object(n: u32) -> RemoteObject {
        let base = i64::from(n) * 10;
        RemoteObject {
            id: Uuid::from_u128(n.into()),
            base: Offset(base),
            end: Offset(base + 10),
            position: u64::from(n) * 100,
            data_bytes: 100,
            index_bytes: 1,
            index_crc: 0,
            max_timestamp: base * 100,
            retention_time: WallMs(base * 100),
        }
    }

    fn append(log: Option<RemoteLog>, deleted: i64, previous: Option<u32>, new: &[u32]) -> Option<RemoteLog> {
        let uploaded =
            |&n| UploadedObject { object: object(n), last_epoch: LeaderEpoch(n as i32), max_timestamp: None };
        let objects: Vec<_> = new.iter().map(uploaded).collect();
        extend(log, Offset(deleted), previous.map(|n| object(n).id), &objects)
    }

    pub(in crate::node::tiering::log_manager) fn log_of(objects: &[u32]) -> RemoteLog {
        append(None, 0, None, objects).expect("the objects are in order")
    }

    #[test]
    fn the_first_upload_starts_the_log_without_releasing_anything() {
        let log = log_of(&[2, 3]);
        assert_eq!((log.start, log.start_position, log.expired_below), (Offset(20), 200, Offset::ZERO));
        assert_eq!((log.before_last, log.last, log.last_epoch), (Some(object(2)), object(3), LeaderEpoch(3)));
    }

    #[test]
    fn a_retried_extension_adds_only_the_objects_that_are_not_committed() {
        for committed in [&[0][..], &[0, 1], &[0, 1, 2]] {
            assert_eq!(append(Some(log_of(committed)), 0, Some(0), &[1, 2]), Some(log_of(&[0, 1, 2])));
        }
    }

    #[test]
    fn an_extension_of_another_log_is_refused() {
        assert_eq!(append(Some(log_of(&[0, 1])), 0, Some(0), &[2]), None);
        assert_eq!(append(Some(log_of(&[0])), 0, None, &[1]), None);
        assert_eq!(append(None, 0, Some(0), &[1]), None);
        assert_eq!(append(Some(log_of(&[1])), 0, Some(1), &[0]), None, "objects never overlap");
    }

    #[test]
    fn a_gap_stays_inside_the_log_unless_everything_before_it_is_deleted() {
        let start = |deleted| append(Some(log_of(&[0])), deleted, Some(0), &[5]).map(|log| log.start.0);
        assert_eq!((start(9), start(10)), (Some(0), Some(50)));
    }

    #[test]
    fn expiry_keeps_concurrent_uploads_and_never_lowers_the_start() {
        let at = |n: u32, log| {
            let (start, start_position) = (object(n).base, object(n).position);
            RemoteLog { start, start_position, expired_below: start, ..log }
        };
        let (planned, extended) = (at(1, log_of(&[0, 1])), log_of(&[0, 1, 2]));
        assert_eq!(expire(extended, &planned), Some(at(1, extended)));
        assert_eq!(expire(at(2, extended), &planned), Some(at(2, extended)));
        assert_eq!(expire(log_of(&[0]), &at(2, extended)), None);
    }
}
