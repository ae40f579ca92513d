//! Share sessions (KIP-932): the partitions that a member fetches from this broker, and the order of its requests.
//!
//! A session ends with the connection that opened it, but a client may use it from another connection, which can be on
//! another core. The registry is therefore broker-wide. Requests on the opening connection do not access it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use base::PartitionKey;
use wire::ErrorCode;

use crate::node::context::limits::SHARE_SESSION_PARTITIONS_MAX;

/// The epoch of a request that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that closes a session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// The estimated memory of a session without its IDs and partitions.
const SESSION_BYTES: usize = 1024;

/// The estimated memory per partition of a session, including that of its waiting fetch.
const PARTITION_BYTES: usize = 256;

/// A partition of a share session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SessionPartition {
    pub(crate) key: PartitionKey,
    /// The sequence number of the fetch that added the partition to the session. It changes if the partition is
    /// removed and added again.
    pub(crate) added_by: u64,
}

/// One member's session on this broker.
#[derive(Debug)]
pub(crate) struct ShareSession {
    /// Identifies the session as the holder of record locks. It is unique within the broker process.
    pub(crate) id: u64,
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
    is_closed: AtomicBool,
    is_released: AtomicBool,
    state: Mutex<SessionState>,
}

#[derive(Debug, Default)]
struct SessionState {
    last_epoch: i32,
    fetches: u64,
    partitions: BTreeMap<PartitionKey, u64>,
    /// The partition that came first in the latest response with records.
    served_first: Option<PartitionKey>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic aborts the process, so no lock is poisoned")
}

impl ShareSession {
    /// Returns an estimate of the session's memory.
    pub(crate) fn bytes(&self) -> usize {
        SESSION_BYTES
            + self.group.len()
            + self.member.len()
            + lock(&self.state).partitions.len() * PARTITION_BYTES
    }

    /// Returns whether the session is closed. A closed session must acquire no records, because its record locks may
    /// already have been released.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Keeps the session from acquiring more records. The session keeps its record locks until
    /// [`ShareFetchSessions::close`].
    pub(crate) fn mark_closed(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Checks a request's session epoch and advances the session to the next epoch. A request with the initial epoch
    /// removes all of the session's partitions.
    pub(crate) fn advance(&self, epoch: i32) -> Result<(), ErrorCode> {
        let mut state = lock(&self.state);
        match epoch {
            FINAL_EPOCH => return Ok(()),
            INITIAL_EPOCH => state.partitions.clear(),
            _ if epoch == state.last_epoch.checked_add(1).unwrap_or(1) => {}
            _ => return Err(ErrorCode::InvalidShareSessionEpoch),
        }
        state.last_epoch = epoch;
        Ok(())
    }

    /// Adds and removes partitions, and returns all of them in the order in which to read them. A partition in both
    /// lists is removed, because clients list a revoked partition to acknowledge its last records.
    ///
    /// # Errors
    /// The session would exceed its partition limit. It is then left empty.
    pub(crate) fn update(
        &self,
        added: impl Iterator<Item = PartitionKey>,
        forgotten: impl Iterator<Item = PartitionKey>,
    ) -> Result<Vec<SessionPartition>, ErrorCode> {
        let state = &mut *lock(&self.state);
        state.fetches += 1;
        for key in added {
            state.partitions.entry(key).or_insert(state.fetches);
        }
        for key in forgotten {
            state.partitions.remove(&key);
        }
        if state.partitions.len() > SHARE_SESSION_PARTITIONS_MAX {
            state.partitions.clear();
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let mut partitions: Vec<_> =
            state.partitions.iter().map(|(&key, &added_by)| SessionPartition { key, added_by }).collect();
        let served = partitions.partition_point(|partition| Some(partition.key) <= state.served_first);
        partitions.rotate_left(served);
        Ok(partitions)
    }

    /// Makes the next fetch start after `key`, so that a partition with a backlog cannot starve the others.
    pub(crate) fn rotate_past(&self, key: PartitionKey) {
        lock(&self.state).served_first = Some(key);
    }
}

/// A group ID and a member ID.
type SessionKey = (Arc<str>, Arc<str>);

/// The open share sessions of a broker.
#[derive(Debug, Default)]
pub struct ShareFetchSessions {
    open: Mutex<BTreeMap<SessionKey, Arc<ShareSession>>>,
    next_id: AtomicU64,
}

impl ShareFetchSessions {
    /// The number of open sessions.
    #[must_use]
    pub fn count(&self) -> usize {
        lock(&self.open).len()
    }

    pub(crate) fn find(&self, group: &str, member: &str) -> Option<Arc<ShareSession>> {
        lock(&self.open).get(&(group.into(), member.into())).cloned()
    }

    /// Opens a session. Also returns the member's previous session, which the caller must close.
    pub(crate) fn open(
        &self,
        group: &str,
        member: &str,
        sessions_max: usize,
    ) -> Result<(Arc<ShareSession>, Option<Arc<ShareSession>>), ErrorCode> {
        let key: SessionKey = (group.into(), member.into());
        let mut open = lock(&self.open);
        if open.len() >= sessions_max && !open.contains_key(&key) {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = Arc::new(ShareSession {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            group: key.0.clone(),
            member: key.1.clone(),
            is_closed: AtomicBool::new(false),
            is_released: AtomicBool::new(false),
            state: Mutex::default(),
        });
        Ok((session.clone(), open.insert(key, session)))
    }

    /// Closes a session. Returns true on the first call for that session, in which case the caller must release the
    /// session's record locks.
    pub(crate) fn close(&self, session: &ShareSession) -> bool {
        let key = (session.group.clone(), session.member.clone());
        let mut open = lock(&self.open);
        if open.get(&key).is_some_and(|current| current.id == session.id) {
            open.remove(&key);
        }
        session.mark_closed();
        !session.is_released.swap(true, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session() -> Arc<ShareSession> {
        ShareFetchSessions::default().open("g", "m", 1).unwrap().0
    }

    fn key(index: i32) -> PartitionKey {
        PartitionKey { index, ..PartitionKey::default() }
    }

    #[test]
    fn share_session_epochs_increase_and_wrap_around_to_one() {
        let session = session();
        let accepted = [0, 2, 1, 1, -2, 2].map(|epoch| session.advance(epoch).is_ok());
        assert_eq!(accepted, [true, false, true, false, false, true]);
        lock(&session.state).last_epoch = i32::MAX;
        assert_eq!(session.advance(1), Ok(()));
    }

    #[test]
    fn session_rotates_its_partitions_and_records_which_fetch_added_each() {
        let session = session();
        let update = |added: &[i32], forgotten: &[i32]| -> Vec<(i32, u64)> {
            let all = session.update(added.iter().copied().map(key), forgotten.iter().copied().map(key));
            all.unwrap().iter().map(|partition| (partition.key.index, partition.added_by)).collect()
        };
        assert_eq!(update(&[2, 0, 1], &[]), [(0, 1), (1, 1), (2, 1)]);
        assert_eq!(update(&[0, 1], &[1]), [(0, 1), (2, 1)]);
        session.rotate_past(key(0));
        assert_eq!(update(&[1], &[]), [(1, 3), (2, 1), (0, 1)]);
    }

    #[test]
    fn a_share_session_rejects_partitions_beyond_its_limit() {
        let (session, limit) = (session(), SHARE_SESSION_PARTITIONS_MAX as i32);
        assert!(session.update((0..limit).map(key), std::iter::empty()).is_ok());
        let refused = session.update(std::iter::once(key(limit)), std::iter::empty());
        assert_eq!(refused, Err(ErrorCode::ShareSessionLimitReached));
    }

    #[test]
    fn a_member_can_replace_its_session_when_the_session_limit_is_reached() {
        let sessions = ShareFetchSessions::default();
        let (old, _) = sessions.open("g", "m", 1).unwrap();
        assert_eq!(sessions.open("g", "other", 1).err(), Some(ErrorCode::ShareSessionLimitReached));
        let (new, replaced) = sessions.open("g", "m", 1).unwrap();
        assert_eq!(replaced.map(|session| session.id), Some(old.id));
        assert!(sessions.close(&old) && !sessions.close(&old));
        assert_eq!(sessions.find("g", "m").map(|session| session.id), Some(new.id));
    }
}
