//! The memory budget, and progress when readers compete for it.

use base::Offset;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::fixture::{Fixture, SMALL, batch, position};
use crate::TieringSizes;

const BLOCK: usize = 8 << 10;

fn sizes(blocks: usize) -> TieringSizes {
    TieringSizes { block_bytes: BLOCK, read_bytes: blocks * BLOCK, ..SMALL }
}

#[test]
fn many_readers_progress_within_the_budget_without_thrashing() {
    for blocks in [2, 5, 32] {
        let fixture = &Fixture::uniform(sizes(blocks), 100, 4);
        let partition = &fixture.partition();
        let readers = (0..100).map(|reader| async move {
            for from in reader * 4..reader * 4 + 4 {
                let read = loop {
                    if reader % 4 == 0 {
                        break fixture.reader.read_block(partition, Offset(from)).await.unwrap();
                    }
                    if let Some(read) = fixture
                        .reader
                        .try_read(partition, position(reader as u32, from), BLOCK, true)
                        .unwrap()
                    {
                        break read;
                    }
                    // Many other loads complete before this reader returns.
                    fixture.sleep(200).await;
                };
                assert_eq!(read.next, Offset(from + 1));
                assert!(fixture.reader.memory_bytes() <= blocks * BLOCK);
            }
        });
        fixture.run(join_all(readers));
        assert!(fixture.store.in_flight_max.get() <= (blocks * BLOCK) as u64);
        // The margin is for indexes, and for read-ahead into the next reader's offsets.
        assert!(fixture.bucket.stats().downloaded_bytes < 640 * BLOCK as u64, "{:?}", fixture.bucket.stats());
        fixture.run(fixture.sleep(5000));
        assert_eq!(fixture.store.executor.task_count(), 0);
    }
}

#[test]
fn abandoned_reads_do_not_starve_others() {
    let fixture = Fixture::uniform(sizes(4), 20, 4);
    for from in 0..40 {
        assert_eq!(fixture.reader.try_read(&fixture.partition(), position(0, from), BLOCK, true), Ok(None));
        assert_eq!(fixture.reader.read_block(&fixture.partition(), Offset(from + 40)).now_or_never(), None);
    }
    assert_eq!(fixture.run(fixture.fetch(79, BLOCK)).unwrap().next, Offset(80));
    fixture.run(fixture.sleep(60_000));
    assert_eq!(fixture.store.executor.task_count(), 0);
}

#[test]
fn an_oversized_batch_is_loaded_alone() {
    let mut fixture = Fixture::uniform(sizes(4), 5, 4);
    fixture.append(20, &[batch(20, 1, 0, 10 * BLOCK), batch(21, 1, 0, 10 * BLOCK)], &[]);
    let reads = fixture.run(join_all((0..22).rev().map(|from| fixture.fetch(from, 1))));
    assert!(reads.iter().all(Result::is_ok));
    assert!(fixture.store.in_flight_max.get() < 11 * BLOCK as u64);
    assert_eq!(fixture.peek(0), Ok(1));
    assert!(fixture.reader.memory_bytes() <= 4 * BLOCK);
}

#[test]
fn fetches_at_many_offsets_start_a_bounded_number_of_tasks() {
    let mut fixture = Fixture::new(SMALL);
    fixture.append(0, &[batch(50_000, 1, 0, 1)], &[]);
    for from in 0..50_000 {
        assert_eq!(fixture.reader.try_read(&fixture.partition(), position(0, from), 1, true), Ok(None));
    }
    assert_eq!(fixture.store.executor.task_count(), 4096);
    assert_eq!(fixture.run(fixture.fetch(49_999, 1)).unwrap().next, Offset(50_001));
    assert_eq!(fixture.gets(), 2);
}
