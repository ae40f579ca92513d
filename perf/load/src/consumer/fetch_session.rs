//! The client side of a fetch session (KIP-227), with the state transitions of Java's `FetchSessionHandler`.

use rustc_hash::FxHashMap;
use wire::ErrorCode;

/// The session ID that means "no session".
const NO_SESSION: i32 = 0;

/// The epoch of a full fetch that asks for a new session, and closes the session that it names.
const INITIAL_EPOCH: i32 = 0;

/// The epoch of a full fetch that asks for no session, and closes the session that it names.
pub(super) const FINAL_EPOCH: i32 = -1;

/// The fields of a requested partition that can change. A session's request lists the partition only if they do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FetchPosition {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
}

#[derive(Debug)]
struct CachedPartition {
    position: FetchPosition,
    high_watermark: Option<i64>,
    /// The number of the last request that wanted this partition.
    request: u64,
}

/// One consumer's session with one broker. Partitions are indexed across all topics.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    epoch: i32,
    requests: u64,
    /// The partitions that the broker's session holds once it has handled the latest request.
    cached: FxHashMap<usize, CachedPartition>,
}

impl FetchSession {
    /// The session ID and epoch of the next request.
    pub(super) fn id_and_epoch(&self) -> (i32, i32) {
        (self.id, self.epoch)
    }

    /// The session ID, if the broker granted one.
    pub(super) fn granted_id(&self) -> Option<i32> {
        (self.id != NO_SESSION).then_some(self.id)
    }

    pub(super) fn is_incremental(&self) -> bool {
        self.epoch != INITIAL_EPOCH
    }

    /// Reduces the `wanted` partitions to those that the next request must list, and returns the partitions that it
    /// must remove from the session.
    pub(super) fn prepare(&mut self, wanted: &mut Vec<(usize, FetchPosition)>) -> Vec<usize> {
        if !self.is_incremental() {
            self.cached.clear();
        }
        self.requests += 1;
        let request = self.requests;
        wanted.retain(|&(partition, position)| match self.cached.get_mut(&partition) {
            Some(cached) => {
                cached.request = request;
                std::mem::replace(&mut cached.position, position) != position
            }
            None => {
                self.cached.insert(partition, CachedPartition { position, high_watermark: None, request });
                true
            }
        });
        self.cached
            .extract_if(|_, cached| cached.request != request)
            .map(|(partition, _)| partition)
            .collect()
    }

    /// Handles a successful response. If the broker granted no session, the next request asks again.
    pub(super) fn on_response(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch =
            if session_id == NO_SESSION { INITIAL_EPOCH } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// Handles a response's top-level error, and returns whether the full fetch that follows can resolve it.
    pub(super) fn recover(&mut self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::FetchSessionIdNotFound => self.id = NO_SESSION,
            ErrorCode::InvalidFetchSessionEpoch | ErrorCode::FetchSessionTopicIdError => {}
            _ => return false,
        }
        std::mem::replace(&mut self.epoch, INITIAL_EPOCH) != INITIAL_EPOCH
    }

    /// Stores the high watermark from a response, which is `None` if the partition has an error.
    pub(super) fn set_high_watermark(&mut self, partition: usize, high_watermark: Option<i64>) {
        if let Some(cached) = self.cached.get_mut(&partition) {
            cached.high_watermark = high_watermark;
        }
    }

    /// Returns each partition's high watermark and fetch offset, even if the latest response omitted the partition.
    pub(super) fn offsets(&self) -> impl Iterator<Item = (i64, i64)> {
        self.cached.values().filter_map(|cached| Some((cached.high_watermark?, cached.position.offset)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: [(usize, i64); 2] = [(0, 5), (1, 5)];

    /// Returns the session ID and epoch, the listed partitions and the forgotten partitions.
    fn request(session: &mut FetchSession, wanted: &[(usize, i64)]) -> ((i32, i32), Vec<usize>, Vec<usize>) {
        let at = |&(partition, offset): &(usize, i64)| (partition, FetchPosition { offset, leader_epoch: 0 });
        let mut wanted = wanted.iter().map(at).collect();
        let forgotten = session.prepare(&mut wanted);
        (session.id_and_epoch(), wanted.iter().map(|entry| entry.0).collect(), forgotten)
    }

    fn established() -> FetchSession {
        let mut session = FetchSession::default();
        assert_eq!(request(&mut session, &BOTH), ((0, 0), vec![0, 1], vec![]));
        session.on_response(7);
        session
    }

    #[test]
    fn an_incremental_fetch_lists_only_changes() {
        let mut session = established();
        for (wanted, epoch, listed, forgotten) in [
            (BOTH, 1, vec![], vec![]),
            ([(0, 5), (1, 9)], 2, vec![1], vec![]),
            ([(1, 9), (2, 0)], 3, vec![2], vec![0]),
            (BOTH, 4, vec![0, 1], vec![2]),
        ] {
            assert_eq!(request(&mut session, &wanted), ((7, epoch), listed, forgotten));
            session.on_response(7);
        }
        session.epoch = i32::MAX;
        session.on_response(7);
        assert_eq!(session.id_and_epoch(), (7, 1));
    }

    #[test]
    fn a_new_leader_epoch_is_listed_at_an_unchanged_offset() {
        let position = |leader_epoch| FetchPosition { offset: 5, leader_epoch };
        let mut wanted = vec![(0, position(0)), (1, position(1))];
        established().prepare(&mut wanted);
        assert_eq!(wanted, [(1, position(1))]);
    }

    #[test]
    fn a_session_error_causes_one_full_fetch() {
        for (code, id) in [(ErrorCode::FetchSessionIdNotFound, 0), (ErrorCode::InvalidFetchSessionEpoch, 7)] {
            let mut session = established();
            assert!(session.recover(code));
            assert_eq!(request(&mut session, &BOTH[..1]), ((id, 0), vec![0], vec![]));
            assert!(!session.recover(code));
        }
        assert!(!established().recover(ErrorCode::InvalidRequest));
    }

    #[test]
    fn fetches_are_full_while_the_broker_grants_no_session() {
        let mut session = established();
        for _ in 0..2 {
            session.on_response(NO_SESSION);
            assert_eq!(request(&mut session, &BOTH), ((0, 0), vec![0, 1], vec![]));
        }
    }

    #[test]
    fn an_omitted_partition_keeps_its_high_watermark() {
        let mut session = established();
        session.set_high_watermark(0, Some(20));
        request(&mut session, &[(0, 8), (1, 5)]);
        assert_eq!(Vec::from_iter(session.offsets()), [(20, 8)]);
    }
}
