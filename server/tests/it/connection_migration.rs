//! Tests that a consumer's connection migrates to the core that owns all of its partitions.

use std::time::Duration;

use crate::harness::{Broker, Client, batch, values};
use wire::{ApiKey, ErrorCode, List, Message, Reader, fetch};

/// Starts a two-core broker. Each core owns one partition of `t`, which holds one record.
fn start(set: &[&str]) -> (Broker, Client) {
    let broker = Broker::start_on("0,1", &[&["admin.listen=127.0.0.1:0"], set].concat());
    let mut client = broker.client();
    client.create_topic("t", 2, &[]);
    for partition in 0..2 {
        assert_eq!(client.produce("t", partition, -1, &batch(&[b"v"])).0, ErrorCode::None);
    }
    (broker, client)
}

/// Returns the number of connection migrations so far.
fn moves(broker: &Broker) -> u64 {
    broker.counted("moves_total")
}

#[test]
fn new_connections_are_spread_evenly_over_the_cores() {
    let broker = Broker::start_on("0,1", &["admin.listen=127.0.0.1:0", "server.shards=6"]);
    let mut clients = Vec::new();
    for _ in 0..18 {
        let mut client = broker.client();
        fetch(&mut client, (0, -1), None);
        clients.push(client);
    }
    assert_eq!(broker.counted("connections"), 18);
    let page = broker.metrics();
    let counts: Vec<_> = page.lines().filter(|line| line.starts_with("ringlog_connections{")).collect();
    assert!(counts.len() == 6 && counts.iter().all(|line| line.ends_with(" 3")), "{counts:?}");
}

#[test]
fn consumer_migrates_to_the_owning_core_and_opens_its_session_there() {
    let (broker, _) = start(&[]);
    // Whichever core accepts a connection, one of the partitions belongs to the other core.
    let mut readers = [broker.client(), broker.client()];
    for reader in &mut readers {
        let sessions = [0, 1].map(|partition| open(reader, partition));
        assert!(sessions.iter().all(|id| *id > 0), "{sessions:?}");
        // The connection does not migrate back immediately, so its session is still found.
        let again = fetch(reader, (sessions[1], 1), None);
        assert_eq!((again.0, again.1), (ErrorCode::None, sessions[1]));
    }
    assert_eq!(moves(&broker), 2, "one each: who has just come stays for a while");
}

#[test]
fn sessionless_consumer_migrates_after_repeated_fetches_from_one_core() {
    let (broker, mut client) = start(&[]);
    for partition in 0..2 {
        for _ in 0..40 {
            assert_eq!(fetch(&mut client, (0, -1), Some(partition)).2, 1);
        }
    }
    assert_eq!(moves(&broker), 1);
}

#[test]
fn pipelined_requests_migrate_with_their_connection() {
    let (broker, mut few) = start(&[]);
    // These requests fit in the first receive buffer. One partition belongs to the other core, so the connection
    // migrates partway through.
    ask_ahead(&mut few, 50);
    assert_eq!(moves(&broker), 1);
    // This many pipelined requests are too large to migrate with the connection. They must still get their responses
    // in order.
    ask_ahead(&mut broker.client(), 1_000);
}

/// Sends the number of fetches given by `each` for every partition, all in one write, and asserts that the responses
/// arrive in order.
fn ask_ahead(client: &mut Client, each: i32) {
    let first = client.correlation() + 1;
    let partitions = (0..2 * each).map(|n| n / each);
    let frames: Vec<u8> = partitions.flat_map(|partition| frame(client, (0, 0), Some(partition))).collect();
    client.send_bytes(&frames);
    for correlation in first..first + 2 * each {
        let (error, _, records) = read(&client.receive(ApiKey::Fetch, 12, correlation));
        assert_eq!((error, records), (ErrorCode::None, 1));
    }
}

#[test]
fn idle_connection_does_not_hit_the_frame_timeout_after_migrating() {
    let (broker, mut client) = start(&["net.frame_ms=300"]);
    for partition in 0..2 {
        open(&mut client, partition);
        std::thread::sleep(Duration::from_millis(1_500));
    }
    assert_eq!(fetch(&mut client, (0, -1), Some(0)).2, 1);
    assert_eq!(moves(&broker), 1);
}

#[test]
fn connection_that_produced_with_acks_0_does_not_migrate() {
    let (broker, mut client) = start(&[]);
    client.send_produce(9, "t", 0, 0, &batch(&[b"v"]));
    for partition in 0..2 {
        assert!(open(&mut client, partition) > 0);
    }
    assert_eq!(moves(&broker), 0);
}

/// Fetches a partition from offset 0 while opening a session, and returns the session ID.
fn open(client: &mut Client, partition: i32) -> i32 {
    let (error, session, records) = fetch(client, (0, 0), Some(partition));
    assert_eq!(error, ErrorCode::None);
    assert!(records > 0);
    session
}

/// Fetches with the given session ID and epoch, optionally adding `partition` at offset 0. Returns the error code,
/// session ID and record count.
fn fetch(client: &mut Client, session: (i32, i32), partition: Option<i32>) -> (ErrorCode, i32, usize) {
    let frame = frame(client, session, partition);
    client.send_bytes(&frame);
    let correlation = client.correlation();
    read(&client.receive(ApiKey::Fetch, 12, correlation))
}

fn frame(client: &mut Client, session: (i32, i32), partition: Option<i32>) -> Vec<u8> {
    let of = |partition| fetch::Partition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let partitions: Vec<fetch::Partition> = partition.into_iter().map(of).collect();
    let topics = [fetch::Topic { topic: "t", partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request {
        max_bytes: 1 << 20,
        session_id: session.0,
        session_epoch: session.1,
        topics: List::of(&topics[..partitions.len()]),
        ..Default::default()
    };
    client.frame(12, &request)
}

fn read(body: &[u8]) -> (ErrorCode, i32, usize) {
    let response = fetch::Response::decode(12, &mut Reader::new(body)).unwrap();
    let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions.into_iter());
    let records = partitions.map(|p| values(p.records.as_bytes().unwrap_or_default()).len()).sum();
    (response.error_code, response.session_id, records)
}
