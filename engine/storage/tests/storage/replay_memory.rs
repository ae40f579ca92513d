//! A start with less memory than the broker had that wrote the journal: with more cores, or a smaller pool.

use ::storage::partition::HostedPartition;
use ::storage::shard::{RecoveryError, RecoveryReport, ShardSettings};
use base::io::IO_BYTES_MAX;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, key};
use sim_machine::{World, recover, script as storage};

/// What the journal is written with …
const POOL_BEFORE: usize = 64 * IO_BYTES_MAX;
/// … and the smallest there is, which it is read with.
const POOL_AFTER: usize = 8 * IO_BYTES_MAX;

fn hosted() -> Vec<HostedPartition> {
    storage::hosted(1, &TopicSettings { segment_bytes: 64 << 20, ..TopicSettings::default() })
}

/// Appends batches of so many bytes in one frame, kills the broker once they are acknowledged, and starts it with
/// the small pool. The fills that it has then.
fn started_with_less(
    extent_bytes_min: usize,
    sizes: Vec<usize>,
) -> Result<(RecoveryReport, Vec<u8>), RecoveryError> {
    let world = World::new(3);
    world.run(|w| async move {
        let settings = ShardSettings { extent_bytes_min, ..ShardSettings::default() };
        let (shard, _) = storage::open(&w, POOL_BEFORE, &hosted(), settings).await;
        if extent_bytes_min < usize::MAX {
            // Until its segment has the blocks for a large extent.
            for _ in 0..24 {
                storage::produce(&w, &shard, key(0), &batch(0, 500_000)).await;
                w.sleep(std::time::Duration::from_millis(30)).await;
            }
        }
        let appended = (1..).zip(&sizes).map(|(fill, bytes)| {
            shard.append(w.now(), key(0), &batch(fill, *bytes)).expect("there is room").ticket
        });
        let tickets: Vec<_> = appended.collect();
        assert_eq!(tickets.first(), tickets.last(), "one frame");
        shard.until_durable(tickets[0]).await.expect("online");
    });
    world.kill();
    world.run(|w| async move {
        let disk = w.disk(POOL_AFTER);
        let recovered = recover(&disk, &hosted(), 1, w.now()).await?;
        // What it left is read with more.
        let core = recover(&w.disk(POOL_BEFORE), &hosted(), 1, w.now()).await?.cores.remove(0);
        let shard = core.open(ShardSettings::default(), w.now()).await.expect("open");
        let fills = fills(&shard, key(0)).await;
        Ok((recovered.report, fills.into_iter().filter(|fill| *fill > 0).collect()))
    })
}

#[test]
fn a_batch_larger_than_what_readers_may_have_is_replayed() {
    let (report, fills) =
        started_with_less(usize::MAX, vec![POOL_AFTER - 3 * IO_BYTES_MAX]).expect("it starts");
    assert_eq!((report.frames, report.batches), (1, 1));
    assert_eq!(fills, [1]);
}

#[test]
fn an_extent_larger_than_all_the_memory_there_is_now_is_read_and_stands() {
    let (report, fills) = started_with_less(IO_BYTES_MAX, vec![2 * POOL_AFTER]).expect("it starts");
    assert_eq!((report.extents_read, report.extents_torn), (1, 0));
    assert_eq!(fills, [1]);
}

#[test]
fn a_batch_larger_than_all_the_memory_there_is_now_is_replayed_beside_it() {
    let (report, fills) = started_with_less(usize::MAX, vec![2 * POOL_AFTER]).expect("it starts");
    assert_eq!((report.frames, report.batches), (1, 1));
    assert_eq!(fills, [1]);
}
