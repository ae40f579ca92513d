//! Measures the cost of a cross-core hop. One connection fetches a batch from memory, first from a partition on its
//! own core and then from one on the other core. Needs two CPUs.

#[path = "../../server/tests/harness/mod.rs"]
mod harness;

use benches::{batch, compare};
use criterion::{Criterion, criterion_group, criterion_main};
use harness::{Broker, Client, Want};

const FETCH_BYTES: i32 = 64 * 1024;

const WANT: Want =
    Want { max_wait_ms: 100, min_bytes: 1, max_bytes: FETCH_BYTES, partition_max_bytes: FETCH_BYTES };

/// Number of fetches used to determine which partition is on the connection's core.
const TRIALS: u32 = 2_000;

fn mailbox(c: &mut Criterion) {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    if cpus < 2 {
        println!("mailbox: one CPU, no other core to hop to");
        return;
    }
    let broker = Broker::start_on("0-1", &[]);
    let mut client = broker.client();
    client.create_topic("t", 2, &[]);
    let batch = batch(1, 1024, 1_000);
    let mut fetches: Vec<Vec<u8>> = (0..2)
        .map(|partition| {
            let (_, offset) = client.produce("t", partition, -1, &batch);
            client.fetch_frame("t", partition, offset, WANT)
        })
        .collect();
    let time = |client: &mut Client, frame: &[u8]| {
        let began = std::time::Instant::now();
        (0..TRIALS).for_each(|_| assert!(client.fetch_again(frame) > 0));
        began.elapsed()
    };
    // The kernel chooses which core accepts the connection, so identify the local partition by timing.
    if time(&mut client, &fetches[0]) > time(&mut client, &fetches[1]) {
        fetches.swap(0, 1);
    }
    let mut group = c.benchmark_group("mailbox");
    group.bench_function("fetch, own core", |b| b.iter(|| client.fetch_again(&fetches[0])));
    group.bench_function("fetch, other core", |b| b.iter(|| client.fetch_again(&fetches[1])));
    group.finish();
    let mut again = broker.client();
    if time(&mut again, &fetches[0]) > time(&mut again, &fetches[1]) {
        fetches.swap(0, 1);
    }
    let again = std::cell::RefCell::new(again);
    compare(
        "fetch, other core / own core",
        500,
        || assert!(again.borrow_mut().fetch_again(&fetches[1]) > 0),
        || assert!(again.borrow_mut().fetch_again(&fetches[0]) > 0),
    );
}

criterion_group!(benches, mailbox);
criterion_main!(benches);
