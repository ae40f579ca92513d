//! Tests that a broker killed while it recompresses batches keeps all acknowledged records, in order and without
//! duplicates.

use std::sync::atomic::{AtomicUsize, Ordering};

use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{ProducerEpoch, ProducerId};
use wire::{ApiKey, ErrorCode};

use crate::harness::{Client, Gone, directory, produced, records, until};
use crate::process::Process;

const SETTINGS: [&str; 3] =
    ["memory.pool_bytes=33554432", "journal.first_file_bytes=4194304", "compression.type=zstd"];

/// Total number of batches that the producer sends.
const BATCHES: usize = 400;
const IN_FLIGHT: usize = 5;

/// Returns the number of records in a batch. Large batches, which are compressed on a separate thread, alternate with
/// small ones.
fn records_of(batch: usize) -> usize {
    if batch.is_multiple_of(3) { 1000 } else { 2 }
}

fn value(number: i64) -> Vec<u8> {
    format!("{number} and {}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15_u64 as i64)).repeat(3).into_bytes()
}

/// Returns an idempotent producer's batches with their base offsets.
fn batches() -> Vec<(i64, Vec<u8>)> {
    let mut next = 0;
    let one = |batch: usize| {
        let first = next;
        let mut builder = BatchBuilder::new(Codec::Gzip);
        builder.set_producer(ProducerId(7), ProducerEpoch(0), first as i32);
        for _ in 0..records_of(batch) {
            builder.push(1_700_000_000_000, None, Some(&value(next)), &[]);
            next += 1;
        }
        (first, builder.finish())
    };
    (0..BATCHES).map(one).collect()
}

/// Sends batches until all are acknowledged or the broker is gone; `acknowledged` counts them.
fn send(broker: &Process, batches: &[(i64, Vec<u8>)], acknowledged: &AtomicUsize) -> Result<(), Gone> {
    let mut line = Client::try_connect(broker.addr)?;
    for next in 0..batches.len() + IN_FLIGHT - 1 {
        if let Some((_, batch)) = batches.get(next) {
            let frame = line.produce_frame(9, "t", 0, -1, batch);
            line.try_send(&frame)?;
        }
        if let Some(answered) = (next + 1).checked_sub(IN_FLIGHT) {
            let answer = produced(9, line.try_receive(ApiKey::Produce, 9)?);
            assert_eq!(answer, (ErrorCode::None, batches[answered].0));
            acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

#[test]
fn acknowledged_batches_survive_a_kill_during_recompression() {
    let dir = directory();
    let batches = batches();
    let acknowledged = AtomicUsize::new(0);
    let broker = Process::start(dir.path(), "0,1", &SETTINGS);
    assert_eq!(broker.client().create_topic("t", 1, &[]), ErrorCode::None);
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| send(&broker, &batches, &acknowledged));
        until("some are acknowledged", || acknowledged.load(Ordering::Relaxed) >= BATCHES / 20);
        broker.signal(rustix::process::Signal::KILL);
        assert_eq!(producer.join().expect("the producer"), Err(Gone), "it was killed under way");
    });
    drop(broker);

    let broker = Process::start(dir.path(), "0,1", &SETTINGS);
    let known = acknowledged.load(Ordering::Relaxed);
    let end = broker.client().list_offset("t", 0, -1).offset;
    assert!(end >= batches[known].0, "{end} of {known} acknowledged batches");
    // The producer resumes with the first unacknowledged batch, whether or not the broker stored it.
    assert_eq!(send(&broker, &batches[known..], &acknowledged), Ok(()));
    let stored = broker.client().batches("t", 0);
    let codec = |batch: &Vec<u8>| BatchHeader::peek(batch).and_then(|header| header.attributes().codec());
    assert!(stored.iter().all(|batch| codec(batch) == Some(Codec::Zstd)));
    let total: usize = (0..BATCHES).map(records_of).sum();
    assert!(records(&stored) == (0..total as i64).map(|n| (n, value(n))).collect::<Vec<_>>());
    broker.stop();
}
