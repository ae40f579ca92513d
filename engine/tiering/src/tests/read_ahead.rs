//! The depth of read-ahead, measured in round trips to the store.

use std::ops::Range;

use futures_util::future::join_all;

use super::fixture::{Fixture, SMALL, position};
use super::store::ROUND_TRIP;
use crate::TieringSizes;

const BLOCK: usize = 16 << 10;

/// Read-ahead may use 48 of these 64 blocks.
const SIZES: TieringSizes = TieringSizes { block_bytes: BLOCK, read_bytes: 64 * BLOCK, fanout: 4, ..SMALL };

/// Consumes `offsets`, and returns the number of round trips that it took.
async fn consume(fixture: &Fixture, consumer: u32, offsets: Range<i64>) -> u128 {
    let start = fixture.store.executor.now();
    for from in offsets {
        assert_eq!(fixture.fetch_at(position(consumer, from), BLOCK).await.unwrap().next.0, from + 1);
    }
    fixture.store.executor.now().since(start).as_nanos() / ROUND_TRIP.as_nanos()
}

#[test]
fn a_sequential_consumer_keeps_its_window_full_across_objects_and_groups() {
    for (blocks, fanout) in [(16, 16), (16, 64), (4, 16)] {
        let fixture = Fixture::uniform(TieringSizes { fanout, ..SIZES }, 2400 / blocks, blocks);
        let ramp_up = fixture.run(consume(&fixture, 0, 0..120));
        assert!(ramp_up <= 20, "{ramp_up}");
        let round_trips = fixture.run(consume(&fixture, 0, 120..2400));
        assert!(round_trips <= 2280 / 40, "{round_trips} for {blocks} blocks and fanout {fanout}");
        assert!(fixture.gets() <= 2400 + 2400 / blocks as u64 * 5 / 4, "{}", fixture.gets());
        assert!(fixture.store.in_flight_max.get() <= SIZES.read_bytes as u64);
    }
}

#[test]
fn consumers_share_the_window_without_evicting_each_other() {
    let fixture = Fixture::uniform(SIZES, 100, 16);
    let round_trips =
        fixture.run(join_all((0..4).map(|n| consume(&fixture, n as u32, n * 400..n * 400 + 400))));
    assert!(round_trips.iter().all(|&count| count <= 60), "{round_trips:?}");
    assert!(fixture.bucket.stats().downloaded_bytes < 1700 * BLOCK as u64);
}

#[test]
fn a_single_read_loads_at_most_one_more_block() {
    for from in [20, 31] {
        let fixture = Fixture::uniform(SIZES, 20, 16);
        fixture.run(consume(&fixture, 0, from..from + 1));
        fixture.run(fixture.sleep(5000));
        assert_eq!(fixture.bucket.stats().downloaded_bytes / BLOCK as u64, 2);
        // The two blocks, and at most five indexes on the way to two objects.
        assert!(fixture.gets() <= 7, "{}", fixture.gets());
    }
}

#[test]
fn abandoned_read_ahead_yields_its_memory() {
    let fixture = Fixture::uniform(SIZES, 100, 16);
    fixture.run(consume(&fixture, 0, 0..200));
    fixture.run(consume(&fixture, 0, 400..420));
    fixture.run(fixture.sleep(5000));
    assert_eq!(fixture.store.executor.task_count(), 0);
    let round_trips = fixture.run(consume(&fixture, 0, 600..1600));
    assert!(round_trips <= 35, "{round_trips}");
}
