//! Missing and corrupt objects, gaps and outages.

use base::{Offset, PartitionKey, WallMs};

use super::fixture::{Fixture, SMALL, UPLOAD_TIME, batch, onwards, position};
use crate::{RemoteError, TieringSizes};

#[test]
fn a_lost_object_or_corrupt_index_hides_no_other_object() {
    for (fanout, count) in [(2, 17), (3, 28), (3, 27), (4, 22)] {
        for lost in 0..count {
            let mut fixture = Fixture::uniform(TieringSizes { fanout, ..SMALL }, count, 1);
            if lost % 2 == 0 {
                fixture.lose(lost as usize);
            } else {
                fixture.flip(lost as usize, fixture.objects[lost as usize].data_bytes as usize + 40);
            }
            let spine = fixture.run(fixture.reader.spine(&fixture.partition(), UPLOAD_TIME)).unwrap();
            assert_eq!(spine, fixture.spine);
            for offset in 0..count {
                match fixture.peek(offset) {
                    Ok(next) => assert!(offset != lost && next == offset + 1),
                    Err(error) => {
                        assert!(offset == lost && !error.is_transient());
                        assert!(error.to_string().contains(&fixture.name(lost as usize)));
                    }
                }
            }
            fixture.restart();
            let found = fixture.run(fixture.reader.locate_timestamp(&fixture.partition(), lost, onwards(0)));
            assert!(found.is_err(), "a lookup must not skip the object");
        }
    }
}

#[test]
fn uploads_continue_after_the_two_newest_objects_are_lost() {
    let mut fixture = Fixture::uniform(SMALL, 8, 1);
    let (saved, _) = (fixture.lose(6).unwrap(), fixture.lose(7));
    fixture.spine = fixture.run(fixture.reader.spine(&fixture.partition(), UPLOAD_TIME)).unwrap();
    (8..30).for_each(|n| fixture.append_uniform(n, 1));
    (0..30).for_each(|n| assert_eq!(fixture.peek(n).is_ok(), n >= 8));

    fixture.store.objects.borrow_mut().insert(fixture.name(6), saved);
    fixture.run(fixture.sleep(2000));
    (0..30).for_each(|n| assert_eq!(fixture.peek(n).is_ok(), n != 7));
    assert_eq!(fixture.run(fixture.reader.max_timestamp(&fixture.partition())), Ok(Some(29)));
}

#[test]
fn lost_indexes_do_not_expire_objects_without_timestamps_early() {
    for has_later_upload in [false, true] {
        let mut fixture = Fixture::new(SMALL);
        fixture.append(0, &[batch(0, 1, -1, 10)], &[]);
        for n in 1..3 {
            fixture.append_uniform(n, 1);
            fixture.lose(n as usize);
        }
        fixture.log.as_mut().unwrap().max_timestamp = Some(2);
        if has_later_upload {
            fixture.spine = fixture.run(fixture.reader.spine(&fixture.partition(), UPLOAD_TIME)).unwrap();
            fixture.append_uniform(3, 1);
            fixture.log.as_mut().unwrap().max_timestamp = Some(fixture.spine.max_timestamp(Offset(0)));
        }
        let partition = fixture.partition();
        let start_after = |millis: i64| {
            let now = WallMs(UPLOAD_TIME.0 + millis);
            let plan = fixture.reader.plan_retention(&partition, Some(WallMs(now.0 - 100)), 0, now);
            fixture.run(plan).ok().flatten().map(|log| log.start)
        };
        assert_eq!([0, 100, 101].map(start_after), [None, None, Some(partition.log.end())]);
    }
}

#[test]
fn every_flipped_byte_is_detected() {
    let mut fixture = Fixture::uniform(SMALL, 1, 1);
    let object = fixture.objects[0];
    for at in 0..(object.data_bytes + object.index_bytes) as usize {
        fixture.restart();
        fixture.flip(0, at);
        assert!(matches!(fixture.peek(0), Err(RemoteError::Corrupt { .. })), "byte {at}");
        fixture.flip(0, at);
    }
}

#[test]
fn failed_read_ahead_affects_only_its_own_offsets() {
    let fixture = Fixture::uniform(SMALL, 10, 4);
    fixture.flip(2, 100);
    fixture.lose(4);
    let failed: Vec<_> = (0..40).filter(|&n| fixture.run(fixture.fetch(n, 1000)).is_err()).collect();
    assert_eq!(failed, [8, 16, 17, 18, 19]);
    assert_eq!(fixture.bucket.stats().unreadable_objects, 2);
}

#[test]
fn a_read_in_a_gap_fails() {
    let mut fixture = Fixture::uniform(SMALL, 4, 2);
    let gap = RemoteError::Gap { key: PartitionKey::default(), from: Offset(9), to: Offset(20) };
    for base in (20..60).step_by(2) {
        fixture.append_uniform(base, 2);
        assert_eq!((fixture.peek(7), fixture.peek(base)), (Ok(8), Ok(base + 1)));
        assert_eq!(fixture.run(fixture.fetch(9, 1000)), Err(gap.clone()));
        assert_eq!(fixture.peek(9), Err(gap.clone()));
    }
}

#[test]
fn a_timestamp_lookup_does_not_pass_a_gap() {
    let gap = RemoteError::Gap { key: PartitionKey::default(), from: Offset(8), to: Offset(20) };
    let mut fixture = Fixture::uniform(SMALL, 4, 2);
    // Later objects move the gap into groups of higher levels.
    for base in (20..80).step_by(2) {
        fixture.append_uniform(base, 2);
        let mut partition = fixture.partition();
        let locate =
            |time, from| fixture.run(fixture.reader.locate_timestamp(&partition, time, onwards(from)));
        assert_eq!((locate(7, 0), locate(base, 20)), (Ok(Some(Offset(7))), Ok(Some(Offset(base)))));
        for time in [10, base, 1000] {
            assert_eq!(locate(time, 0), Err(gap.clone()));
        }
        assert_eq!(fixture.run(fixture.reader.max_timestamp(&partition)), Err(gap.clone()));

        partition.deleted_below = Offset(20);
        assert_eq!(fixture.run(fixture.reader.locate_timestamp(&partition, 1000, onwards(0))), Ok(None));
        assert_eq!(fixture.run(fixture.reader.max_timestamp(&partition)), Ok(Some(base + 1)));
    }
}

#[test]
fn a_read_of_a_log_that_has_expired_fails() {
    let mut fixture = Fixture::uniform(SMALL, 4, 2);
    fixture.log.as_mut().unwrap().start = Offset(8);
    assert!(matches!(fixture.peek(3), Err(RemoteError::Gap { .. })));
}

#[test]
fn polling_sends_one_request_per_second_until_the_failure_ends() {
    for is_outage in [true, false] {
        let fixture = Fixture::uniform(SMALL, 1, 4);
        let saved = fixture.lose(0).unwrap();
        fixture.store.is_down.set(is_outage);
        let mut errors = 0;
        for poll in 0..1000 {
            let result = fixture.reader.try_read(&fixture.partition(), position(0, poll % 4), 1000, true);
            assert!(result.as_ref().map_or_else(|error| error.is_transient() == is_outage, Option::is_none));
            errors += u32::from(result.is_err());
            fixture.run(fixture.sleep(10));
        }
        assert!(errors > 800 && (5..=10).contains(&fixture.gets()), "{errors}, {}", fixture.gets());

        fixture.store.is_down.set(false);
        fixture.store.objects.borrow_mut().insert(fixture.name(0), saved);
        fixture.run(fixture.sleep(2100));
        assert_eq!(fixture.run(fixture.fetch(0, 1000)).unwrap().next, Offset(1));
    }
}
