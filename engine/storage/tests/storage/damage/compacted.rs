//! Misdirected writes in a compacted log, where a gap between offsets is not a sign of corruption.

use base::Offset;
use metadata::config::{Cleanup, TopicSettings};
use sim_machine::World;
use sim_machine::script::{hosted, journals, keyed, open, produce};
use storage::log::CorruptionCause;
use storage::shard::FetchError;

use super::log::{MIB, POOL, bases, bytes_of, file, key, put};

#[test]
fn batches_from_a_later_segment_are_detected_as_corruption() {
    let topic =
        TopicSettings { cleanup: Cleanup::Compact, segment_bytes: 16 * 1024, ..TopicSettings::default() };
    let start = async move |w: &World| open(w, POOL, &hosted(1, &topic), journals(1 << 20)).await.0;
    let restart = start.clone();
    let world = World::new(1);
    world.run(async move |w| {
        let shard = start(&w).await;
        for _ in 0..50 {
            produce(&w, &shard, key(), &keyed(1_000)).await;
        }
        shard.close(w.now()).await.expect("closed");
    });
    world.kill();
    world.run(async move |w| {
        let disk = w.disk(POOL);
        let bases = bases(&disk).await;
        let (first, second) = (file(0, ".log"), file(bases[1], ".log"));
        let misdirected = bytes_of(&disk, &second).await;
        assert_eq!(misdirected.len(), bytes_of(&disk, &first).await.len(), "only the offsets may differ");
        put(&disk, &first, &misdirected).await;

        let shard = restart(&w).await;
        let read = async |from| shard.read(key(), Offset(from), MIB, true).await.map(|fetched| fetched.next);
        let result = read(0).await;
        let Err(FetchError::Quarantined(range)) = result else {
            panic!("corruption was not detected: {result:?}")
        };
        assert_eq!(
            (range.first, range.end, range.cause),
            (Offset(0), Offset(bases[1]), CorruptionCause::Misplaced)
        );
        assert_eq!(read(bases[1]).await, Ok(Offset(bases[2])), "the second segment stays readable");
    });
}
