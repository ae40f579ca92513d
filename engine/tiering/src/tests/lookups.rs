//! Reads and timestamp lookups, compared with a list of the batches.

use base::record::gap_batch;
use base::{LeaderEpoch, Offset};

use super::fixture::{Fixture, Random, SMALL, UPLOAD_TIME, batch, header, onwards, position};
use crate::{RemoteAborted, TieringSizes};

/// Creates a formerly compacted log with unordered timestamps. Returns its batches and aborted transactions.
fn random_log(random: &mut Random) -> (Fixture, Vec<Vec<u8>>, Vec<RemoteAborted>) {
    let (fanout, read_bytes) = (2 + random.below(3) as usize, 1 << random.below(18));
    let mut fixture = Fixture::new(TieringSizes { fanout, read_bytes, ..SMALL });
    let aborted: Vec<_> = (0..100)
        .map(|n| RemoteAborted { producer: n, first: Offset(n * 9 - random.below(40)), last: Offset(n * 9) })
        .collect();
    let (mut all, mut end) = (Vec::new(), 0);
    for _ in 0..=random.below(50) {
        let (base, first) = (end, all.len());
        for _ in 0..=random.below(8) {
            let start = end + random.below(4) / 3 * random.below(5);
            end = start + 1 + random.below(3);
            all.push(match random.below(8) {
                0 => gap_batch(Offset(start), Offset(end), LeaderEpoch(4)),
                _ => batch(start, end - start, random.below(1000), random.below(120) as usize),
            });
        }
        fixture.append(base, &all[first..], &aborted);
        // A new leader takes the spine from the bucket.
        if random.below(4) == 0 {
            let spine = fixture.run(fixture.reader.spine(&fixture.partition(), UPLOAD_TIME)).unwrap();
            assert_eq!(spine, fixture.spine);
        }
    }
    (fixture, all, aborted)
}

#[test]
fn every_read_returns_the_next_batches_and_their_aborted_transactions() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let (fixture, all, aborted) = random_log(&mut random);
        let end = fixture.partition().log.end().0;
        for _ in 0..100 {
            let (from, bytes_max) = (random.below(end), random.below(400) as usize);
            let read = fixture.run(fixture.fetch(from, bytes_max)).unwrap();
            let later = all.iter().filter(|batch| header(batch).next_offset().0 > from);
            let (taken, rest): (Vec<_>, Vec<_>) =
                later.cloned().partition(|batch| header(batch).next_offset() <= read.next);
            assert_eq!(read.bytes(), taken.concat(), "seed {seed}");
            assert_eq!(read.next, header(taken.last().unwrap()).next_offset());
            assert!(taken.len() == 1 || read.range.len() <= bytes_max);
            assert!(!read.full || read.range.len() + rest[0].len() > bytes_max);
            let overlapping = aborted.iter().filter(|txn| txn.first < read.next && txn.last.0 >= from);
            assert_eq!(read.aborted, overlapping.copied().collect::<Vec<_>>(), "seed {seed}");

            let none =
                fixture.reader.try_read(&fixture.partition(), position(0, from), 60, false).unwrap().unwrap();
            assert_eq!((none.range.len(), none.next.0, none.full), (0, from, true));
        }
        assert_eq!(fixture.run(fixture.fetch(end, 1000)).unwrap().next.0, end);
    }
}

#[test]
fn timestamp_lookups_skip_no_match_and_ignore_deleted_batches() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let (mut fixture, all, _) = random_log(&mut random);
        for _ in 0..50 {
            fixture.deleted_below = Offset(random.below(fixture.partition().log.end().0 + 1));
            let (partition, start) = (fixture.partition(), fixture.deleted_below);
            let retained =
                || all.iter().map(|batch| header(batch)).filter(|header| header.next_offset() > start);
            let max = retained().map(|header| header.max_timestamp()).filter(|&time| time >= 0).max();
            assert_eq!(fixture.run(fixture.reader.max_timestamp(&partition)), Ok(max), "seed {seed}");

            let time = 900 + random.below(110);
            let mut from = Offset(0);
            let expected = retained().find(|header| header.max_timestamp() >= time);
            // The first block may match only because of a deleted batch.
            for _ in 0..2 {
                let found =
                    fixture.run(fixture.reader.locate_timestamp(&partition, time, onwards(from.0))).unwrap();
                let Some(found) = found else { break };
                assert!(found >= start && expected.is_none_or(|header| found < header.next_offset()));
                from = Offset(fixture.peek(found.0).unwrap());
                if expected.is_some_and(|header| header.next_offset() <= from) {
                    break;
                }
                assert_eq!(found, start, "seed {seed}");
            }
            assert!(expected.is_none_or(|header| header.next_offset() <= from), "seed {seed}");
        }
    }
}

#[test]
fn a_lookup_among_100_000_objects_reads_at_most_four_indexes() {
    let mut fixture = Fixture::new(TieringSizes { fanout: 64, read_bytes: 256 << 10, ..SMALL });
    let targets: Vec<i64> = (0..100_000).step_by(3571).collect();
    for n in 0..100_000 {
        fixture.append_uniform(n, 1);
        // Keeping only the objects that lookups should need saves a gigabyte.
        if n % 64 != 63 && n != 99_999 && !targets.contains(&n) {
            fixture.lose(n as usize);
        }
    }
    assert!(fixture.objects.iter().all(|object| object.index_bytes < 26 << 10));
    for &target in &targets {
        fixture.restart();
        let before = fixture.gets();
        let found = fixture.run(fixture.reader.locate_timestamp(&fixture.partition(), target, onwards(0)));
        assert_eq!(found, Ok(Some(Offset(target))));
        assert_eq!(fixture.peek(target), Ok(target + 1));
        assert!(fixture.gets() - before <= 4 + 1);
    }
    for &target in &targets {
        assert_eq!(fixture.peek(target), Ok(target + 1));
        assert!(fixture.reader.memory_bytes() <= 256 << 10);
    }

    fixture.restart();
    let (partition, before) = (fixture.partition(), fixture.gets());
    assert_eq!(fixture.run(fixture.reader.max_timestamp(&partition)), Ok(Some(99_999)));
    let plan =
        fixture.run(fixture.reader.plan_retention(&partition, Some(base::WallMs(70_000)), 0, UPLOAD_TIME));
    assert_eq!(plan.unwrap().unwrap().start, Offset(70_000));
    assert!(fixture.gets() - before <= 3);
}
