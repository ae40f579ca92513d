//! Tests of fetch sessions, written as sequences of requests and expected responses.

use std::iter::once;
use std::rc::Rc;
use std::time::Duration;

use base::{CoreId, Instant, TopicId};

use super::cache::SESSION_VICTIMS_MAX;
use super::*;

const LIMITS: SessionLimits = SessionLimits { slots: 3, bytes_max: 1 << 20 };

fn at(seconds: u64) -> Instant {
    Instant::default().after(Duration::from_secs(seconds))
}

fn asked(partition: i32, offset: i64) -> PartitionFetchParams {
    PartitionFetchParams { partition, leader_epoch: -1, offset, last_epoch: -1, bytes_max: 1000 }
}

fn end(high_watermark: i64) -> PartitionFetchStatus {
    PartitionFetchStatus { high_watermark, ..PartitionFetchStatus::default() }
}

fn records(high_watermark: i64) -> PartitionFetchStatus {
    PartitionFetchStatus { bytes: 100, ..end(high_watermark) }
}

const ERROR: PartitionFetchStatus = PartitionFetchStatus {
    high_watermark: -1,
    last_stable: -1,
    log_start: -1,
    bytes: 0,
    special: true,
    is_at_end: false,
};

/// Returns the state after a full fetch from empty logs.
fn listed(topic: TopicRef<'_>, partitions: impl ExactSizeIterator<Item = PartitionFetchParams>) -> Session {
    let mut session = Session::default();
    session.list(matches!(topic, TopicRef::Id(_)), once((topic, partitions)), |_| true);
    for (slot, _) in active(&mut session, 0) {
        session.tell(slot, &end(0));
    }
    session
}

/// Begins a fetch, and returns the partitions that it must check.
fn active(session: &mut Session, view: u64) -> Vec<(u32, PartitionFetchParams)> {
    session.begin_fetch(view);
    session.active().iter().map(|&slot| (slot, session.partition(slot).0)).collect()
}

/// A session cache that assigns the IDs 1, 2, 3 and so on.
struct World {
    cache: SessionCache,
    ids: i32,
}

impl World {
    fn new(limits: SessionLimits) -> World {
        World { cache: SessionCache::new(limits), ids: 0 }
    }

    /// Opens a session for the first `partitions` partitions of topic `t`.
    fn open(&mut self, now: Instant, partitions: i32) -> i32 {
        let ids = &mut self.ids;
        let mut session = listed(TopicRef::Name("t"), (0..partitions).map(|p| asked(p, 0)));
        self.cache.open(now, &mut session, || {
            *ids += 1;
            *ids
        })
    }

    /// Runs one incremental fetch. Returns the partitions in serving order, and those included in the response.
    fn fetch(
        &mut self,
        id: i32,
        epoch: i32,
        asks: &[PartitionFetchParams],
        forgets: &[i32],
        outcome: impl Fn(i32) -> PartitionFetchStatus,
    ) -> Result<(Vec<i32>, Vec<i32>), SessionError> {
        let t = TopicRef::Name("t");
        let asks = asks.iter().map(|a| (t, *a));
        let forgets = forgets.iter().map(|p| (t, *p));
        if self.cache.go_on(at(epoch as u64), (id, epoch), false, asks, forgets)?.is_none() {
            return Ok((Vec::new(), Vec::new()));
        }
        let session = self.cache.answering(id, epoch)?;
        let wants: Vec<(u32, i32)> =
            active(session, 0).iter().map(|(slot, a)| (*slot, a.partition)).collect();
        let told = wants.iter().filter(|(slot, p)| session.tell(*slot, &outcome(*p))).map(|(_, p)| *p);
        let told = told.collect();
        session.answered();
        Ok((wants.into_iter().map(|(_, p)| p).collect(), told))
    }
}

#[test]
fn incremental_response_includes_only_changed_partitions() {
    let mut world = World::new(LIMITS);
    let id = world.open(at(0), 3);
    assert_eq!(world.fetch(id, 1, &[], &[], |_| end(0)), Ok((vec![0, 1, 2], vec![])), "nothing new");
    let grown = |p| if p == 1 { records(5) } else { end(0) };
    assert_eq!(world.fetch(id, 2, &[], &[], grown).unwrap().1, [1], "records");
    let seen = |p| if p == 1 { end(5) } else { end(0) };
    assert_eq!(world.fetch(id, 3, &[asked(1, 5)], &[], seen).unwrap().1, [0; 0], "its watermark was told");
    let trimmed = |p| if p == 2 { PartitionFetchStatus { log_start: 3, ..end(0) } } else { seen(p) };
    assert_eq!(world.fetch(id, 4, &[], &[], trimmed).unwrap().1, [2], "the log's start");
    let broken = |p| if p == 0 { ERROR } else { trimmed(p) };
    for epoch in 5..7 {
        assert_eq!(world.fetch(id, epoch, &[], &[], broken).unwrap().1, [0], "errors are told each time");
    }
    assert_eq!(world.fetch(id, 7, &[], &[], trimmed).unwrap().1, [0], "and that one is over");
    assert_eq!(world.fetch(id, 8, &[], &[], trimmed).unwrap().1, [0; 0]);
}

#[test]
fn partitions_that_returned_records_are_served_last() {
    let mut world = World::new(LIMITS);
    let id = world.open(at(0), 4);
    let gives = |list: &'static [i32]| move |p| if list.contains(&p) { records(9) } else { end(9) };
    assert_eq!(world.fetch(id, 1, &[], &[], gives(&[0, 2])).unwrap().0, [0, 1, 2, 3]);
    assert_eq!(world.fetch(id, 2, &[], &[], gives(&[1])).unwrap().0, [1, 3, 0, 2]);
    assert_eq!(world.fetch(id, 3, &[], &[], gives(&[])).unwrap().0, [3, 0, 2, 1]);
    assert_eq!(world.fetch(id, 4, &[], &[], gives(&[0, 1, 2, 3])).unwrap().0, [3, 0, 2, 1]);
    assert_eq!(world.fetch(id, 5, &[], &[], gives(&[])).unwrap().0, [3, 0, 2, 1]);
}

#[test]
fn incremental_requests_add_update_and_remove_partitions() {
    let mut world = World::new(LIMITS);
    let id = world.open(at(0), 2);
    let (served, told) = world.fetch(id, 1, &[asked(7, 3)], &[0, 9], |_| end(0)).unwrap();
    assert_eq!((served, told), (vec![1, 7], vec![7]), "a new partition is told of, whatever it holds");
    let bytes = world.cache.bytes();
    assert_eq!(world.fetch(id, 2, &[asked(0, 0)], &[], |_| end(0)).unwrap(), (vec![1, 7, 0], vec![0]));
    assert_eq!(world.cache.bytes(), bytes, "it had three partitions for a moment before");
    let session = world.cache.answering(id, 2).unwrap();
    assert_eq!(active(session, 0).iter().map(|(_, a)| a.offset).collect::<Vec<_>>(), [0, 3, 0]);
    assert_eq!(world.fetch(id, 3, &[asked(5, 0)], &[0, 1, 7, 5], |_| end(0)), Ok((vec![], vec![])));
    assert_eq!((world.cache.len(), world.cache.bytes()), (0, 0), "an empty session is closed");
}

#[test]
fn wrong_session_id_epoch_or_topic_form_is_rejected() {
    let mut world = World::new(LIMITS);
    let id = world.open(at(0), 1);
    let none = |p| -> PartitionFetchStatus { end(i64::from(p)) };
    assert_eq!(world.fetch(id + 1, 1, &[], &[], none), Err(SessionError::NotFound { id: id + 1 }));
    assert_eq!(world.fetch(0, 1, &[], &[], none), Err(SessionError::NotFound { id: 0 }));
    for got in [2, -5, i32::MIN] {
        assert_eq!(world.fetch(id, got, &[], &[], none), Err(SessionError::Epoch { id, expected: 1, got }));
    }
    let by_id = [(TopicRef::Id(TopicId::ZERO), asked(0, 0))].into_iter();
    let refused = world.cache.go_on(at(0), (id, 1), true, by_id, std::iter::empty()).err();
    assert_eq!(refused, Some(SessionError::Form { id }));
    assert!(world.fetch(id, 1, &[], &[], none).is_ok(), "it is as it was");
    assert_eq!(world.cache.answering(id, 5).err(), Some(SessionError::Epoch { id, expected: 2, got: 5 }));
    world.cache.close(id);
    assert_eq!(world.cache.answering(id, 1).err(), Some(SessionError::NotFound { id }));
    world.cache.close(id);
}

#[test]
fn session_epoch_increments_and_wraps_to_one() {
    assert_eq!(super::cache::next_epoch(1), 2);
    assert_eq!(super::cache::next_epoch(i32::MAX), 1);
}

#[test]
fn recent_sessions_are_never_evicted_and_idle_ones_are_evicted_by_any_new_session() {
    let mut world = World::new(LIMITS);
    let first = world.open(at(0), 5);
    let second = world.open(at(1), 5);
    let third = world.open(at(2), 5);
    assert!(first > 0 && second > 0 && third > 0);
    assert_eq!(world.open(at(120), 500), 0, "all are young, and none was idle for long");
    assert_eq!(world.cache.len(), 3);
    let fourth = world.open(at(121), 1);
    assert!(fourth > 0, "the first was idle for more than two minutes");
    assert!(world.cache.answering(first, 0).is_err());
    assert!(world.cache.answering(second, 0).is_ok());
    assert_eq!(world.cache.len(), 3);
}

#[test]
fn old_active_session_is_evicted_only_by_a_larger_one() {
    let mut world = World::new(LIMITS);
    let ids = [8, 4, 6].map(|size| world.open(at(0), size));
    let used = |world: &mut World, id, now| {
        world
            .cache
            .go_on(at(now), (id, 1), false, std::iter::empty(), std::iter::empty())
            .map(|_| ())
            .unwrap();
    };
    ids.iter().for_each(|&id| used(&mut world, id, 130));
    assert_eq!(world.open(at(131), 3), 0, "smaller than each");
    assert_eq!(world.open(at(131), 4), 0, "as large as the smallest: two clients would take turns");
    let larger = world.open(at(131), 5);
    assert!(larger > 0);
    assert_eq!(world.cache.answering(ids[1], 1).err(), Some(SessionError::NotFound { id: ids[1] }));
    assert_eq!(world.open(at(131), 5), 0, "those left are larger, and the new one is young");
    assert!(world.open(at(131), 7) > 0);
}

#[test]
fn new_session_evicts_a_bounded_number_of_sessions_or_none() {
    let limits = SessionLimits { slots: 100, bytes_max: 20_000 };
    let mut world = World::new(limits);
    while world.open(at(0), 1) > 0 {}
    let (held, bytes) = (world.cache.len(), world.cache.bytes());
    assert!(held > 2 * SESSION_VICTIMS_MAX, "{held} sessions");
    let one = bytes / held;
    assert_eq!(world.open(at(200), 100), 0, "that would take nearly all of them");
    assert_eq!(world.cache.len(), held);
    assert!(world.open(at(200), 10) > 0);
    let gone = held + 1 - world.cache.len();
    assert!((2..=SESSION_VICTIMS_MAX).contains(&gone), "{gone} of {one} bytes each");
}

#[test]
fn cache_memory_is_bounded_for_any_request() {
    let limits = SessionLimits { slots: 100, bytes_max: 20_000 };
    let mut world = World::new(limits);
    assert_eq!(world.open(at(0), 1000), 0, "larger than the whole cache");
    let small = world.open(at(0), 10);
    let growing = world.open(at(0), 10);
    let many: Vec<PartitionFetchParams> = (0..1000).map(|p| asked(p, 0)).collect();
    let grown = world.fetch(growing, 1, &many, &[], |_| end(0));
    assert_eq!(grown, Err(SessionError::NotFound { id: growing }));
    assert_eq!(world.cache.len(), 1, "the one that grew is closed");
    assert!(world.fetch(small, 1, &[], &[], |_| end(0)).is_ok());
    // The cache stops consuming a request's partitions once the limit is reached.
    let mut looked = 0;
    let endless = (0..).map(|p| (TopicRef::Name("t"), asked(p, 0))).inspect(|_| looked += 1);
    let grown = world.cache.go_on(at(3), (small, 2), false, endless, std::iter::empty()).err();
    assert_eq!(grown, Some(SessionError::NotFound { id: small }));
    assert!(looked < 1000 && world.cache.is_empty());
    assert!(world.open(at(3), 10) > 0);
    let mut opened = 1;
    while world.open(at(3), 10) > 0 {
        opened += 1;
        assert!(world.cache.bytes() <= limits.bytes_max);
    }
    assert!((2..100).contains(&opened), "{opened} sessions");
    // The length of a topic name counts towards the limit.
    let mut world = World::new(limits);
    let name = "n".repeat(30_000);
    let mut session = listed(TopicRef::Name(&name), once(asked(0, 0)));
    assert_eq!(world.cache.open(at(0), &mut session, || 1), 0);
    // Removing partitions frees no memory, because the lists keep their capacity.
    let id = world.open(at(0), 50);
    let all: Vec<i32> = (1..50).collect();
    let bytes = world.cache.bytes();
    world.fetch(id, 1, &[], &all, |_| end(0)).unwrap();
    assert_eq!(world.cache.bytes(), bytes);
    world.cache.close(id);
    assert_eq!(world.cache.bytes(), 0);
}

#[test]
fn partition_listed_twice_is_stored_once() {
    let mut world = World::new(LIMITS);
    let twice = [asked(0, 0), asked(1, 0), asked(0, 4)];
    let id = world.cache.open(at(0), &mut listed(TopicRef::Name("t"), twice.into_iter()), || 1);
    assert_eq!(world.fetch(id, 1, &[], &[], |_| records(9)).unwrap().0, [1, 0]);
    let session = world.cache.answering(id, 1).unwrap();
    assert_eq!(active(session, 0)[1].1.offset, 4, "as it was named last");
}

#[test]
fn opening_a_session_needs_a_free_slot_a_partition_and_an_unused_positive_id() {
    let mut world = World::new(SessionLimits { slots: 0, ..LIMITS });
    assert_eq!(world.open(at(0), 1), 0);
    let mut world = World::new(LIMITS);
    assert_eq!(world.open(at(0), 0), 0, "nothing to remember");
    let mut ids = [0, -3, 4].into_iter();
    let asks = || listed(TopicRef::Id(TopicId::ZERO), once(asked(0, 0)));
    assert_eq!(world.cache.open(at(0), &mut asks(), || ids.next().unwrap()), 4);
    let mut ids = [4, 5].into_iter();
    assert_eq!(
        world.cache.open(at(0), &mut asks(), || ids.next().unwrap()),
        5,
        "an id in use is passed over"
    );
}

#[test]
fn a_full_fetch_checks_only_partitions_whose_log_position_or_view_has_changed() {
    let logs: [Rc<Watchers>; 4] = Default::default();
    let mut session = Session::default();
    let mut fetch = |view, rows: &[(i32, i64)]| {
        session.list(
            false,
            once((TopicRef::Name("t"), rows.iter().map(|&(p, offset)| asked(p, offset)))),
            |_| true,
        );
        let checked = active(&mut session, view);
        for &(slot, asked) in &checked {
            session.watch(slot, CoreId(0), Some(&logs[asked.partition as usize]));
            session.tell(slot, &PartitionFetchStatus { is_at_end: true, ..end(asked.offset) });
        }
        session.answered();
        let reported = session.rows().iter().map(|&slot| session.reported(slot));
        assert_eq!(reported.map(|(p, offsets)| (p, offsets[0])).collect::<Vec<_>>(), rows);
        checked.iter().map(|(_, asked)| asked.partition).collect::<Vec<_>>()
    };
    assert_eq!(fetch(1, &[(0, 5), (1, 6), (2, 7)]), [0, 1, 2]);
    assert_eq!(fetch(1, &[(2, 7), (1, 6), (0, 5)]), [0; 0]);
    logs[0].fire();
    assert_eq!(fetch(1, &[(1, 6), (2, 8), (0, 5)]), [2, 0]);
    logs[0].fire();
    assert_eq!(fetch(1, &[(3, 0), (2, 8)]), [3]);
    assert!(logs[1].is_empty(), "an omitted partition is not watched");
    assert_eq!(fetch(2, &[(3, 0), (2, 8)]), [3, 2]);
    drop(session);
    assert!(logs.iter().all(|log| log.is_empty()));
}

#[test]
fn only_idle_sessions_are_evicted_for_memory() {
    let mut world = World::new(LIMITS);
    let [old, new] = [0, 60].map(|now| world.open(at(now), 5));
    let bytes = world.cache.bytes();
    world.cache.evict_idle(at(150));
    assert!(world.cache.answering(old, 0).is_err() && world.cache.answering(new, 0).is_ok());
    assert_eq!(world.cache.bytes(), bytes / 2);
}

#[test]
fn a_full_fetch_stops_allocating_at_its_memory_limit() {
    let (mut session, mut partitions) = (Session::default(), (0..1000).map(|index| asked(index, 0)));
    assert!(!session.list(false, once((TopicRef::Name("t"), &mut partitions)), |bytes| bytes <= 10_000));
    assert!(partitions.len() > 950);
    assert_eq!(session.bytes(), 0);
}
