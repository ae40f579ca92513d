//! Tests fetches of several partitions: fairness between partitions, response sizes, and when a long poll completes.

use std::time::{Duration, Instant};

use crate::harness::{Broker, Client, batch, values};
use wire::{ApiKey, ErrorCode, List, Message, Reader, fetch};

/// The parameters of a sessionless Fetch request.
#[derive(Clone, Copy)]
struct Ask<'a> {
    /// The topic, partition and fetch offset of each entry.
    partitions: &'a [(&'a str, i32, i64)],
    wait: Duration,
    bytes_min: i32,
    bytes_max: i32,
    partition_bytes_max: i32,
}

const AT_ONCE: Ask<'_> = Ask {
    partitions: &[],
    wait: Duration::ZERO,
    bytes_min: 1,
    bytes_max: 50 << 20,
    partition_bytes_max: 1 << 20,
};

/// A wait time that exceeds the test's response timeout.
const LONG: Duration = Duration::from_secs(60);

/// The error code and record count of each partition in a response.
type Told = Vec<(ErrorCode, usize)>;

fn send(client: &mut Client, ask: Ask<'_>) {
    let asked: Vec<(&str, [fetch::Partition; 1])> = ask
        .partitions
        .iter()
        .map(|&(topic, partition, fetch_offset)| {
            let partition_max_bytes = ask.partition_bytes_max;
            (topic, [fetch::Partition { partition, fetch_offset, partition_max_bytes, ..Default::default() }])
        })
        .collect();
    let topics: Vec<fetch::Topic<'_>> = asked
        .iter()
        .map(|(topic, partitions)| fetch::Topic {
            topic,
            partitions: List::of(partitions),
            ..Default::default()
        })
        .collect();
    let request = fetch::Request {
        max_wait_ms: ask.wait.as_millis() as i32,
        min_bytes: ask.bytes_min,
        max_bytes: ask.bytes_max,
        session_epoch: -1,
        topics: List::of(&topics),
        ..Default::default()
    };
    client.send(12, &request);
}

fn receive(client: &mut Client) -> Told {
    let body = client.receive(ApiKey::Fetch, 12, client.correlation());
    let response = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::None);
    let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions.into_iter());
    partitions.map(|p| (p.error_code, values(p.records.as_bytes().unwrap_or_default()).len())).collect()
}

fn ask(client: &mut Client, ask: Ask<'_>) -> Told {
    send(client, ask);
    receive(client)
}

#[test]
fn fetch_waiting_for_min_bytes_does_not_poll_other_cores() {
    let broker = Broker::start_on("0,1", &["admin.listen=127.0.0.1:0"]);
    let (mut reader, mut writer) = (broker.client(), broker.client());
    writer.create_topic("t", 4, &[]);
    for partition in 0..4 {
        writer.produce("t", partition, -1, &batch(&[b"few"]));
    }
    let partitions = [0, 1, 2, 3].map(|p| ("t", p, 0));
    let wait = Duration::from_millis(1_500);
    let patient = Ask { partitions: &partitions, wait, bytes_min: 100_000, ..AT_ONCE };
    let (before, began) = (broker.counted("mails_sent_total"), Instant::now());
    assert_eq!(ask(&mut reader, patient), [(ErrorCode::None, 1); 4]);
    assert!(began.elapsed() >= wait);
    let mails = broker.counted("mails_sent_total") - before;
    assert!(mails < 50, "{mails} mails between the cores while nothing happened");

    // The fetch is checked again after every append, and completes once `min_bytes` is reached.
    send(&mut reader, Ask { wait: LONG, ..patient });
    for round in 0..12 {
        writer.produce("t", round % 4, -1, &batch(&[&[7; 10_000]]));
    }
    let records: usize = receive(&mut reader).iter().map(|(_, records)| records).sum();
    assert!((4 + 10..=4 + 12).contains(&records), "{records} records");
}

#[test]
fn fetch_with_a_full_partition_does_not_wait_for_min_bytes() {
    let (broker, mut client) = Broker::with_topic(&["admin.listen=127.0.0.1:0"], "t", 2);
    for _ in 0..3 {
        client.produce("t", 0, -1, &batch(&[&[7; 1000]]));
    }

    let lagging = Ask {
        partitions: &[("t", 0, 0), ("t", 1, 0)],
        wait: LONG,
        bytes_min: 4000,
        partition_bytes_max: 2500,
        ..AT_ONCE
    };
    assert_eq!(ask(&mut client, lagging), [(ErrorCode::None, 2), (ErrorCode::None, 0)]);
    assert_eq!(broker.counted("fetch_parked_total"), 0);
}

#[test]
fn every_partition_is_served_regardless_of_request_order() {
    for cores in ["0", "0,1"] {
        let mut broker = Broker::start_on(cores, &[]);
        let mut writer = broker.client();
        writer.create_topic("t", 4, &[]);
        for partition in 0..4 {
            writer.produce("t", partition, -1, &batch(&[b"v"]));
        }
        // With a one-byte limit, each response holds exactly one batch, because the first batch is returned
        // regardless of the limit.
        let narrow = Ask { partition_bytes_max: 1, ..AT_ONCE };
        let turns = |broker: &Broker, limits: Ask<'_>, order: fn(usize, usize) -> usize| {
            let mut client = broker.client();
            let mut gave = [0; 4];
            for round in 0..8 {
                let partitions: Vec<_> = (0..4).map(|i| ("t", order(round, i) as i32, 0)).collect();
                let told = ask(&mut client, Ask { partitions: &partitions, ..limits });
                for (&(_, partition, _), (error, records)) in partitions.iter().zip(told) {
                    assert_eq!(error, ErrorCode::None);
                    gave[partition as usize] += records;
                }
            }
            gave
        };
        assert_eq!(turns(&broker, narrow, |_, i| i), [2; 4], "always in the same order, on {cores}");
        assert_eq!(turns(&broker, narrow, |round, i| (round + i) % 4), [2; 4], "in turns, on {cores}");
        assert_eq!(turns(&broker, narrow, |round, i| (8 - round + i) % 4), [2; 4], "backwards, on {cores}");
        // After a restart, all records must be read from disk.
        broker.restart();
        let gave = turns(&broker, AT_ONCE, |_, i| i);
        assert!(gave.iter().all(|&times| times >= 2), "from the disk, on {cores}: {gave:?}");
    }
}

#[test]
fn unknown_partition_does_not_complete_a_long_poll_early() {
    let broker = Broker::start_on("0,1", &[]);
    let mut writer = broker.client();
    writer.create_topic("t", 2, &[]);
    let unknown = (ErrorCode::UnknownTopicOrPartition, 0);
    for partition in 0..2 {
        let mut reader = broker.client();
        let partitions = [("gone", 0, 0), ("t", partition, 0), ("t", 9, 0)];
        let wait = Duration::from_millis(300);
        let (patient, began) = (Ask { partitions: &partitions, wait, ..AT_ONCE }, Instant::now());
        assert_eq!(ask(&mut reader, patient), [unknown, (ErrorCode::None, 0), unknown]);
        assert!(began.elapsed() >= wait, "answered after {:?}", began.elapsed());
        send(&mut reader, Ask { wait: LONG, ..patient });
        writer.produce("t", partition, -1, &batch(&[b"wake"]));
        assert_eq!(receive(&mut reader), [unknown, (ErrorCode::None, 1), unknown]);
    }
    // If all partitions are unknown, the response is immediate.
    let alone = Ask { partitions: &[("gone", 0, 0), ("t", 9, 0)], wait: LONG, ..AT_ONCE };
    assert_eq!(ask(&mut broker.client(), alone), [unknown; 2]);
    // Deleting a partition while the fetch is waiting completes the fetch.
    let mut readers = [broker.client(), broker.client()];
    for reader in &mut readers {
        send(reader, Ask { partitions: &[("gone", 0, 0), ("t", 0, 1), ("t", 1, 1)], wait: LONG, ..AT_ONCE });
    }
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(writer.delete_topic("t"), ErrorCode::None);
    for reader in &mut readers {
        let told = receive(reader);
        assert!(told[0] == unknown && told[1..].contains(&unknown), "{told:?}");
    }
}

/// The size of each record's value, in bytes. Each batch has one record.
const VALUE_BYTES: usize = 50_000;

/// Returns a broker whose topic `t` has `records` records per partition, none of which are cached in memory.
fn cold(cores: &str, set: &[&str], partitions: i32, records: usize) -> Broker {
    let mut broker = Broker::start_on(cores, set);
    let mut writer = broker.client();
    writer.create_topic("t", partitions, &[("segment.bytes", "1048576")]);
    for partition in 0..partitions {
        for _ in 0..records {
            writer.produce("t", partition, -1, &batch(&[&[7; VALUE_BYTES]]));
        }
    }
    broker.restart();
    broker
}

#[test]
fn cold_fetch_of_many_partitions_fills_the_response_up_to_its_limits() {
    for cores in ["0", "0,1"] {
        let broker = cold(cores, &[], 40, 4);
        let partitions: Vec<_> = (0..40).map(|p| ("t", p, 0)).collect();
        let all = Ask { partitions: &partitions, ..AT_ONCE };
        assert_eq!(ask(&mut broker.client(), all), [(ErrorCode::None, 4); 40], "on {cores}");
        let narrow = Ask { partition_bytes_max: 120_000, ..all };
        assert_eq!(ask(&mut broker.client(), narrow), [(ErrorCode::None, 2); 40], "on {cores}");
        let told = ask(&mut broker.client(), Ask { bytes_max: 2_000_000, ..all });
        let records: usize = told.iter().map(|(_, records)| records).sum();
        assert!((30..40).contains(&records), "{records} records of {VALUE_BYTES} bytes on {cores}");
        // If a batch exceeds all limits, the response holds only that one batch.
        let told = ask(&mut broker.client(), Ask { bytes_max: 1, ..all });
        assert_eq!(told.iter().map(|(_, records)| records).sum::<usize>(), 1, "on {cores}");
    }
}

#[test]
fn cold_fetch_of_one_partition_spans_segments() {
    let broker = cold("0", &[], 1, 100);
    let whole = Ask { partitions: &[("t", 0, 0)], partition_bytes_max: 50 << 20, ..AT_ONCE };
    assert_eq!(ask(&mut broker.client(), whole), [(ErrorCode::None, 100)]);
}

#[test]
fn fetch_with_large_min_bytes_returns_at_least_that_much() {
    for cores in ["0", "0,1"] {
        let broker = cold(cores, &[], 4, 15);
        let (mut reader, mut writer) = (broker.client(), broker.client());
        let partitions = [0, 1, 2, 3].map(|p| ("t", p, 0));
        // 3 MB are available, and the fetch waits for 4 MB.
        let patient = Ask { partitions: &partitions, wait: LONG, bytes_min: 4_000_000, ..AT_ONCE };
        send(&mut reader, Ask { partition_bytes_max: 8 << 20, ..patient });
        for round in 0..24 {
            writer.produce("t", round % 4, -1, &batch(&[&[7; VALUE_BYTES]]));
        }
        let records: usize = receive(&mut reader).iter().map(|(_, records)| records).sum();
        assert!(records >= 80, "{records} records of {VALUE_BYTES} bytes on {cores}");
    }
}

#[test]
fn concurrent_fetches_complete_when_they_exceed_the_memory_budget() {
    for cores in ["0", "0,1"] {
        let broker = cold(cores, &["memory.pool_bytes=4194304"], 12, 20);
        std::thread::scope(|scope| {
            for first in 0..8 {
                let broker = &broker;
                scope.spawn(move || {
                    let mut client = broker.client();
                    let mut next = [0; 12];
                    while next != [20; 12] {
                        let place = |i: i32| (i + first) % 12;
                        let partitions: Vec<_> =
                            (0..12).map(|i| ("t", place(i), next[place(i) as usize])).collect();
                        let told = ask(&mut client, Ask { partitions: &partitions, ..AT_ONCE });
                        for (&(_, partition, _), (error, records)) in partitions.iter().zip(told) {
                            assert_eq!(error, ErrorCode::None);
                            next[partition as usize] += records as i64;
                        }
                    }
                });
            }
        });
    }
}

#[test]
fn stalled_consumers_with_large_responses_do_not_block_others() {
    let broker = cold("0", &["net.send_stall_ms=600000"], 16, 40);
    let partitions: Vec<_> = (0..16).map(|p| ("t", p, 0)).collect();
    let large = Ask { partitions: &partitions, partition_bytes_max: 2 << 20, ..AT_ONCE };
    let mut deaf: Vec<Client> = (0..24).map(|_| broker.client()).collect();
    deaf.iter_mut().for_each(|reader| send(reader, large));
    let mut writer = broker.client();
    let mut reader = broker.client();
    for _ in 0..10 {
        assert_eq!(writer.produce("t", 0, -1, &batch(&[b"v"])).0, ErrorCode::None);
        let told = ask(&mut reader, large);
        assert!(told.iter().any(|(_, records)| *records > 0));
    }
}
