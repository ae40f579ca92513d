//! Tests 1,000 consumers that never read their responses, beside a healthy one, under a memory limit.

use rustix::process::Resource;
use wire::ErrorCode;

use crate::harness::{Client, Want, batch, directory, until, values};
use crate::process::Process;
use crate::resource_limits::SMALL;
use crate::resource_limits::memory::MemoryCgroup;
use crate::splicing::can_check_splicing;

const STALLED: i64 = 1000;
const LIMIT: u64 = 768 << 20;
const VALUE_BYTES: usize = 170_000;

/// The records between two stalled consumers. Their slabs would take 1 GB if each consumer could keep its own.
const RECORDS_PER_CONSUMER: i64 = 6;

/// The records that are old enough to have left the buffer pool.
const LAG: i64 = 60;

fn value(offset: i64) -> Vec<u8> {
    vec![offset as u8; VALUE_BYTES]
}

fn produce(client: &mut Client, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&value(offset)])), (ErrorCode::None, offset));
    }
}

/// Reads and checks the records from `next` up to `end`.
fn consume(client: &mut Client, mut next: i64, end: i64) {
    while next < end {
        for record in values(&client.fetch("t", 0, next, Want::default()).2) {
            assert!(record == (next, value(next)), "wrong record at offset {next}");
            next += 1;
        }
    }
}

fn spliced_bytes(process: &Process) -> usize {
    process.metric("ringlog_zero_copy_spliced_bytes_total") as usize
}

#[test]
fn a_thousand_stalled_consumers_neither_exhaust_memory_nor_make_a_healthy_one_copy() {
    runtime::executor::raise_limit(Resource::Nofile);
    let cage = MemoryCgroup::with_limit("stalled", LIMIT);
    let dir = directory();
    // With epoll, even the first response of a connection is spliced.
    let settings = ["server.shards=1", "server.ring=epoll", "memory.pool_bytes=4194304"];
    let mut process = cage.start(&dir.path().join("data"), &[&SMALL[..], &settings].concat());

    let mut healthy = process.client();
    let topic =
        [("segment.bytes", "33554432"), ("retention.bytes", "134217728"), ("flush.messages", "1000000")];
    assert_eq!(healthy.create_topic("t", 1, &topic), ErrorCode::None);
    produce(&mut healthy, 0..2 * LAG);
    consume(&mut healthy, 0, 2 * LAG);

    let mut end = 2 * LAG;
    let mut stalled = Vec::new();
    for _ in 0..STALLED {
        produce(&mut healthy, end..end + RECORDS_PER_CONSUMER);
        end += RECORDS_PER_CONSUMER;

        let mut consumer = process.client();
        consumer.send_fetch(
            "t",
            0,
            end - LAG,
            Want { partition_max_bytes: VALUE_BYTES as i32 + 1000, ..Want::default() },
        );
        consumer.stream.peek(&mut [0]).expect("a response");
        stalled.push(consumer);
    }

    let before = spliced_bytes(&process);
    consume(&mut healthy, end - 3 * LAG, end - LAG);
    if can_check_splicing() {
        until("most of the healthy consumer's records count as spliced", || {
            spliced_bytes(&process) - before > LAG as usize * VALUE_BYTES
        });
        assert!(
            process.metric("ringlog_splice_limit_hits_total") > 0,
            "the stalled consumers reached their limit"
        );
    }
    assert_eq!((cage.kills(), process.ended_within(std::time::Duration::ZERO)), (0, None));
}
