//! Counts a warmed-up broker's heap allocations per produce and per fetch. Every allocation in the process is
//! profiled, and attributed to Ringlog or to the runtime's I/O by the first stack frame that belongs to either.

#[path = "../../server/tests/harness/mod.rs"]
mod harness;

use benches::batch;
use benches::heap::{AllocationOwner, AllocationSites, profile};
use harness::{Broker, Want};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const WARM: usize = 6_000;
const COUNTED: usize = 200;
const FETCH_BYTES: i32 = 64 * 1024;
const WANT: Want =
    Want { max_wait_ms: 100, min_bytes: 1, max_bytes: FETCH_BYTES, partition_max_bytes: FETCH_BYTES };

/// Number of allocation sites to print per category.
const SITES: usize = 12;

fn print(what: &str, sites: &AllocationSites) {
    let per = |n: u64| n as f64 / COUNTED as f64;
    for whose in [AllocationOwner::Ours, AllocationOwner::Runtime, AllocationOwner::Neither] {
        let mut of: Vec<_> = sites
            .iter()
            .filter(|((owner, _), _)| *owner == whose)
            .map(|((_, name), site)| (name, site))
            .collect();
        let blocks = of.iter().map(|(_, s)| s.blocks).sum();
        let bytes = of.iter().map(|(_, s)| s.bytes).sum();
        println!("{what}: {whose:?}: {:.2} allocations, {:.0} bytes a request", per(blocks), per(bytes));
        of.sort_by_key(|(_, site)| std::cmp::Reverse(site.blocks));
        for (name, site) in of.iter().take(SITES).filter(|(_, s)| per(s.blocks) >= 0.01) {
            println!("    {:>6.2}  {name}", per(site.blocks));
        }
    }
}

fn main() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 4);
    let batch = batch(15, 1024, 1_000);
    let produces: Vec<Vec<u8>> =
        (0..4).map(|partition| client.produce_frame(9, "t", partition, -1, &batch)).collect();
    for i in 0..WARM {
        client.produce_again(&produces[i % 4]);
    }
    let offsets: Vec<i64> = produces.iter().map(|frame| client.produce_again(frame)).collect();
    let fetches: Vec<Vec<u8>> = offsets
        .iter()
        .enumerate()
        .map(|(partition, offset)| client.fetch_frame("t", partition as i32, *offset, WANT))
        .collect();
    for i in 0..WARM {
        client.fetch_again(&fetches[i % 4]);
    }
    let fetched = profile(|| (0..COUNTED).for_each(|i| assert!(client.fetch_again(&fetches[i % 4]) > 0)));
    let produced = profile(|| (0..COUNTED).for_each(|i| assert!(client.produce_again(&produces[i % 4]) > 0)));
    println!("one connection, one request at a time, batches of 16 KiB, {COUNTED} requests counted");
    print("produce", &produced);
    print("fetch", &fetched);
}
