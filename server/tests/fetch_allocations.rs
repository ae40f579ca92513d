//! Tests that a warmed-up fetch from memory makes no heap allocations in Ringlog's code, for any number of batches,
//! with or without a fetch session. The runtime's allocations for I/O are not counted. Only a zero-copy send
//! allocates, to keep the response alive while the kernel uses it.
//!
//! This must be the only test in its binary, because every allocation in the process is profiled.

mod harness;

use benches::batch;
use benches::heap::{AllocationOwner, AllocationSites, profile};
use harness::{Broker, Client, Want};
use wire::{List, Message, Reader, fetch};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const BATCHES: usize = 200;
const ROUNDS_WARM: usize = 100;
const ROUNDS_COUNTED: usize = 25;

/// The maximum number of attempts to measure zero allocations. A periodic task may allocate during one attempt, but
/// an allocation in the fetch path would appear in every attempt.
const COUNTS_MAX: usize = 20;

/// The allocations for one zero-copy response of about a hundred batches. Six of them grow a list of slices.
const ZERO_COPY_ALLOCATIONS_MAX: u64 = 14;

/// The modules that sample the host's memory. They run so often that a slow machine has no attempt without them.
const MEMORY_MONITOR: [&str; 5] = [
    "engine::memory::",
    "server::cgroup::",
    "server::start::kernel_files::",
    "server::start::memory::",
    "server::start::memory_limits::",
];

/// Two limits on the response size: the first fits one batch, and the second about a hundred batches.
const ANSWERS: [i32; 2] = [2 * 1024, 120 * 1024];

/// Builds a fetch request for `session` (ID and epoch). It requests one partition at offset `from`, or no changes to
/// the session if `from` is `None`.
fn in_session(client: &mut Client, session: (i32, i32), from: Option<i64>) -> Vec<u8> {
    let partitions = [fetch::Partition {
        fetch_offset: from.unwrap_or_default(),
        partition_max_bytes: ANSWERS[0],
        ..Default::default()
    }];
    let topics = [fetch::Topic { topic: "t", partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request {
        min_bytes: 1,
        max_bytes: ANSWERS[0],
        session_id: session.0,
        session_epoch: session.1,
        topics: if from.is_some() { List::of(&topics) } else { List::default() },
        ..Default::default()
    };
    client.frame(12, &request)
}

#[test]
fn warm_tail_fetch_allocates_only_for_a_zero_copy_send() {
    check_allocations("net.zero_copy=never", 0);
    check_allocations("net.zero_copy=always", ZERO_COPY_ALLOCATIONS_MAX * ROUNDS_COUNTED as u64);
}

fn check_allocations(setting: &str, blocks_max: u64) {
    let (broker, mut client) = Broker::with_topic(&[setting], "t", 1);
    let batch = batch(1, 1024, 1_000);
    let offsets: Vec<i64> = (0..BATCHES).map(|_| client.produce("t", 0, -1, &batch).1).collect();
    let from = offsets[BATCHES / 4];
    let fetches = ANSWERS.map(|max_bytes| {
        client.fetch_frame(
            "t",
            0,
            from,
            Want { max_bytes, partition_max_bytes: max_bytes, ..Want::default() },
        )
    });
    // An incremental fetch without changes returns the same batch each time, because its fetch offset does not
    // advance.
    let opens = in_session(&mut client, (0, 0), Some(from));
    client.send_bytes(&opens);
    let answer = client.try_receive(fetch::Request::KEY, 12).expect("an answer");
    let session = fetch::Response::decode(12, &mut Reader::new(answer)).expect("an answer").session_id;
    assert!(session > 0, "no session");
    let rounds = (ROUNDS_WARM + COUNTS_MAX * ROUNDS_COUNTED) as i32;
    let epochs: Vec<_> = (1..=rounds).map(|epoch| in_session(&mut client, (session, epoch), None)).collect();
    let mut epochs = epochs.iter();
    let mut round = || {
        client.fetch_again(epochs.next().expect("an epoch for each round"));
        fetches.each_ref().map(|fetch| client.fetch_again(fetch))
    };
    for _ in 0..ROUNDS_WARM {
        let [one, many] = round();
        assert!(one < 2 * 1024 && many > 100 * 1024, "answers of {one} and {many} bytes");
    }
    let mut count = || profile(|| (0..ROUNDS_COUNTED).for_each(|_| _ = round()));
    let mut sites = count();
    sites.retain(|(owner, place), _| {
        *owner == AllocationOwner::Ours && !MEMORY_MONITOR.iter().any(|module| place.starts_with(module))
    });
    for _ in 1..COUNTS_MAX {
        if blocks(&sites) <= blocks_max {
            break;
        }
        let again = count();
        sites.retain(|site, _| again.contains_key(site));
    }
    let seen = profile(|| {
        broker.client().produce("t", 0, -1, &batch);
    });
    assert!(
        seen.keys().any(|(owner, _)| *owner == AllocationOwner::Ours),
        "the profile misses the allocations of a new connection: {seen:#?}"
    );
    assert!(
        blocks(&sites) <= blocks_max,
        "{ROUNDS_COUNTED} rounds with {setting} allocated here: {sites:#?}"
    );
}

fn blocks(sites: &AllocationSites) -> u64 {
    sites.values().map(|site| site.blocks).sum()
}
