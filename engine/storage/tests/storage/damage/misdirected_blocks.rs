//! Tests a misdirected block from another partition that holds valid batches at the expected positions.

use base::Offset;
use base::io::{BLOCK, FileName};
use metadata::config::TopicSettings;
use sim_machine::World;
use sim_machine::script::{batch, hosted, journals, key, open, produce};
use storage::log::names::SegmentFile;
use storage::shard::FetchError;

use super::log::{MIB, POOL, bytes_of, put};

#[test]
fn fetch_returns_no_batches_from_a_block_of_another_partition() {
    // The batch at offset 3 extends into the second block, which also holds offsets 4 to 6.
    for from in 4..=6 {
        World::new(1).run(async move |w| {
            let unindexed = TopicSettings {
                index_interval_bytes: 1 << 20,
                retention_ms: None,
                ..TopicSettings::default()
            };
            let hosted = hosted(2, &unindexed);
            let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
            for _ in 0..20 {
                produce(&w, &shard, key(0), &batch(0, 1000)).await;
                produce(&w, &shard, key(1), &batch(1, 1000)).await;
            }
            shard.close(w.now()).await.expect("closed");

            let disk = w.disk(POOL);
            let [own, other] =
                [0, 1].map(|i| FileName::partition_dir(key(i)).join(SegmentFile::Log.name(Offset(0))));
            let mut bytes = bytes_of(&disk, &own).await;
            bytes[BLOCK..2 * BLOCK].copy_from_slice(&bytes_of(&disk, &other).await[BLOCK..2 * BLOCK]);
            put(&disk, &own, &bytes).await;

            let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
            let read = shard.read(key(0), Offset(from), MIB, true).await.map(|fetched| fetched.bytes);
            assert!(
                matches!(read, Err(FetchError::Quarantined(range)) if range.first == Offset(3)),
                "{from}: {read:?}"
            );
        });
    }
}
