//! Retention planning.

use base::{Offset, WallMs};
use metadata::RemoteLog;

use super::fixture::{Fixture, Random, SMALL, UPLOAD_TIME, batch};
use crate::{RemoteError, TieringSizes};

fn plan(fixture: &Fixture, older_than: i64, excess: u64) -> Result<Option<RemoteLog>, RemoteError> {
    fixture.run(fixture.reader.plan_retention(
        &fixture.partition(),
        Some(WallMs(older_than)),
        excess,
        UPLOAD_TIME,
    ))
}

/// Applies retention, and returns the start offset and the offset below which objects are released.
fn expire(fixture: &mut Fixture, older_than: i64) -> (i64, i64) {
    fixture.log = plan(fixture, older_than, 0).unwrap().or(fixture.log);
    (fixture.partition().log.start.0, fixture.partition().log.expired_below.0)
}

#[test]
fn plans_follow_kafkas_rules_while_the_log_grows_and_objects_are_deleted() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let mut fixture = Fixture::new(TieringSizes { fanout: 2 + seed as usize % 3, ..SMALL });
        let (mut end, mut first) = (0, 0);
        for _ in 0..25 {
            for _ in 0..=random.below(8) {
                fixture.append(end, &[batch(end, 3, end + random.below(30), random.below(50) as usize)], &[]);
                end += 3;
            }
            if random.below(4) == 0 {
                fixture.deleted_below = fixture.deleted_below.max(Offset(random.below(end + 1)));
            }
            let old = fixture.partition().log;
            let (time, excess) = (random.below(end + 20), (random.below(3) / 2 * random.below(900)) as u64);
            let mut left = excess;
            while let Some(object) = fixture.objects.get(first) {
                let is_excess = left >= u64::from(object.data_bytes);
                if !(is_excess || object.end <= fixture.deleted_below || object.retention_time.0 < time) {
                    break;
                }
                (left, first) = (left.saturating_sub(object.data_bytes.into()), first + 1);
            }
            let oldest = fixture.objects.get(first);
            let start = oldest.map_or(Offset(end), |object| object.base).max(fixture.deleted_below);
            let start_position = oldest.map_or(old.last.end_position(), |object| object.position);
            let expected = RemoteLog { start, start_position, expired_below: start, ..old };
            assert_eq!(
                plan(&fixture, time, excess),
                Ok((expected != old).then_some(expected)),
                "seed {seed}"
            );

            fixture.log = Some(expected);
            (0..first).for_each(|object| drop(fixture.lose(object)));
            fixture.restart();
            fixture.spine = fixture.run(fixture.reader.spine(&fixture.partition(), UPLOAD_TIME)).unwrap();
            assert!(fixture.spine.entries().iter().all(|entry| entry.end() > start));
            (start.0..end).step_by(2).for_each(|from| assert_eq!(fixture.peek(from), Ok(from / 3 * 3 + 3)));
            assert_eq!(fixture.bucket.stats().unreadable_objects, 0, "seed {seed}");
        }
    }
}

#[test]
fn a_check_that_expires_nothing_sends_no_request_even_without_a_cache() {
    let mut fixture = Fixture::uniform(TieringSizes { read_bytes: 0, ..SMALL }, 30, 2);
    assert_eq!(expire(&mut fixture, 10), (10, 10));
    let before = fixture.gets();
    for n in 30..60 {
        fixture.append_uniform(2 * n, 2);
        fixture.run(fixture.sleep(100_000));
        assert_eq!(plan(&fixture, 11, u64::from(fixture.objects[5].data_bytes) - 1), Ok(None));
    }
    assert_eq!(fixture.gets(), before);
}

#[test]
fn retention_steps_over_a_gap_but_releases_it_only_with_the_next_object() {
    let mut fixture = Fixture::uniform(SMALL, 2, 2);
    (10..20).for_each(|n| fixture.append_uniform(2 * n, 2));
    assert_eq!(expire(&mut fixture, 3), (2, 2));
    assert_eq!(expire(&mut fixture, 4), (20, 4));
    assert_eq!(expire(&mut fixture, 22), (22, 22));
}

#[test]
fn retention_passes_unreachable_objects_once_their_group_has_expired() {
    let mut fixture = Fixture::uniform(SMALL, 14, 1);
    (0..12).for_each(|object| drop(fixture.lose(object)));
    assert!(matches!(plan(&fixture, 8, 0), Err(RemoteError::Missing { .. })));
    assert_eq!(expire(&mut fixture, 10), (9, 9));
    assert_eq!(expire(&mut fixture, 12), (12, 12));
}

#[test]
fn delete_records_is_applied_even_if_every_object_is_lost() {
    let mut fixture = Fixture::uniform(SMALL, 14, 2);
    fixture.store.objects.borrow_mut().clear();
    fixture.deleted_below = Offset(7);
    assert_eq!(expire(&mut fixture, 0), (7, 7));
    fixture.deleted_below = Offset(100);
    assert_eq!(expire(&mut fixture, 0), (28, 28));
    assert_eq!((fixture.partition().log.bytes(), plan(&fixture, 0, 0)), (0, Ok(None)));
}
