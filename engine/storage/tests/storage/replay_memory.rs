//! Tests recovery with less memory per core than the journal was written with, as happens with more cores or a
//! smaller buffer pool.

use ::storage::partition::HostedPartition;
use ::storage::shard::{RecoveryError, RecoveryReport, ShardSettings};
use base::io::IO_BYTES_MAX;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, key};
use sim_machine::{World, recover, script as storage};

/// The buffer pool size when the journal is written.
const POOL_BEFORE: usize = 64 * IO_BYTES_MAX;
/// The buffer pool size during recovery, which is the minimum.
const POOL_AFTER: usize = 8 * IO_BYTES_MAX;

fn hosted() -> Vec<HostedPartition> {
    storage::hosted(1, &TopicSettings { segment_bytes: 64 << 20, ..TopicSettings::default() })
}

/// Appends batches of the given sizes in one frame, kills the broker after the acknowledgement, and recovers with the
/// small pool. Returns the recovery report and the recovered batches, each identified by the byte that its record
/// value repeats.
fn started_with_less(
    extent_bytes_min: usize,
    sizes: Vec<usize>,
) -> Result<(RecoveryReport, Vec<u8>), RecoveryError> {
    let world = World::new(3);
    world.run(|w| async move {
        let settings = ShardSettings { extent_bytes_min, ..ShardSettings::default() };
        let (shard, _) = storage::open(&w, POOL_BEFORE, &hosted(), settings).await;
        if extent_bytes_min < usize::MAX {
            // Write until the segment has enough preallocated blocks for a large extent.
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
        // Read the recovered log back with the large pool.
        let core = recover(&w.disk(POOL_BEFORE), &hosted(), 1, w.now()).await?.cores.remove(0);
        let shard = core.open(ShardSettings::default(), w.now()).await.expect("open");
        let fills = fills(&shard, key(0)).await;
        Ok((recovered.report, fills.into_iter().filter(|fill| *fill > 0).collect()))
    })
}

#[test]
fn batch_larger_than_the_read_budget_is_replayed() {
    let (report, fills) =
        started_with_less(usize::MAX, vec![POOL_AFTER - 3 * IO_BYTES_MAX]).expect("it starts");
    assert_eq!((report.frames, report.batches), (1, 1));
    assert_eq!(fills, [1]);
}

#[test]
fn extent_larger_than_the_pool_is_verified_and_kept() {
    let (report, fills) = started_with_less(IO_BYTES_MAX, vec![2 * POOL_AFTER]).expect("it starts");
    assert_eq!((report.extents_read, report.extents_torn), (1, 0));
    assert_eq!(fills, [1]);
}

#[test]
fn batch_larger_than_the_pool_is_replayed() {
    let (report, fills) = started_with_less(usize::MAX, vec![2 * POOL_AFTER]).expect("it starts");
    assert_eq!((report.frames, report.batches), (1, 1));
    assert_eq!(fills, [1]);
}
