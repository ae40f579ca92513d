//! Tests slow links, unusual clients and connection timeouts.

use std::time::Duration;

use crate::harness::{Broker, batch, produced};
use crate::semantics::member::ready;
use wire::{
    ApiKey, ErrorCode, Message, Reader, describe_configs, find_coordinator, join_group, metadata,
    offset_commit,
};

fn closed(broker: &Broker, reason: &str) -> u64 {
    let page = broker.metrics();
    let closed = page.lines().filter(|l| l.contains("connections_closed_total") && l.contains(reason));
    closed.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn frame_timeout_limits_stalls_rather_than_total_request_time() {
    let (broker, mut client) = Broker::with_topic(&["net.frame_ms=2500", "admin.listen=127.0.0.1:0"], "t", 1);
    let frame = client.produce_frame(9, "t", 0, -1, &batch(&[&vec![7; 700_000]]));
    // Sending takes four seconds, which would fail if the timeout applied to the whole request.
    for piece in frame.chunks(frame.len() / 40 + 1) {
        client.send_bytes(piece);
        std::thread::sleep(Duration::from_millis(100));
    }
    let body = client.receive(ApiKey::Produce, 9, client.correlation());
    assert_eq!(produced(9, &body), (ErrorCode::None, 0));
    // A stalled request closes the connection and increments the metric.
    client.send_bytes(&frame[..frame.len() / 2]);
    assert!(client.is_closed());
    while closed(&broker, "slow_frame") == 0 {
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn slow_large_requests_complete_while_others_wait_for_receive_memory() {
    // Each request is almost as large as the receive budget, and arrives at less than 400 kB/s.
    let broker = Broker::start(&["net.receive_bytes=1048576", "socket.request.max.bytes=1000000"]);
    broker.client().create_topic("t", 6, &[]);
    let large = batch(&[&vec![7; 900_000]]);
    std::thread::scope(|scope| {
        for partition in 0..6 {
            let (mut client, large) = (broker.client(), &large);
            scope.spawn(move || {
                let frame = client.produce_frame(9, "t", partition, -1, large);
                for piece in frame.chunks(frame.len() / 24 + 1) {
                    client.send_bytes(piece);
                    std::thread::sleep(Duration::from_millis(100));
                }
                let body = client.receive(ApiKey::Produce, 9, client.correlation());
                assert_eq!(produced(9, &body), (ErrorCode::None, 0));
            });
        }
    });
}

#[test]
fn client_id_with_invalid_utf8_is_accepted_and_displayed() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    ready(&mut client, "g");
    let protocol = join_group::Protocol { name: "range", metadata: b"" };
    let request = join_group::Request {
        group_id: "g",
        protocol_type: "consumer",
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocols: vec![protocol],
        ..Default::default()
    };
    let mut frame = client.frame(5, &request);
    // Replace the harness's client ID "test" with "café" in Latin-1.
    let at = frame.windows(4).position(|word| word == b"test").expect("its client id");
    frame[at..at + 4].copy_from_slice(b"caf\xe9");
    client.send_bytes(&frame);
    let body = client.receive(ApiKey::JoinGroup, 5, client.correlation());
    let answer = join_group::Response::decode(5, &mut Reader::new(&body)).unwrap();
    assert_eq!(answer.error_code, ErrorCode::MemberIdRequired);
    assert!(answer.member_id.starts_with("caf\u{fffd}-"), "{}", answer.member_id);
}

#[test]
fn client_sockets_have_tcp_keepalive_enabled() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    assert_eq!(client.metadata_of("t").0, ErrorCode::None);
    let (ours, theirs) = (client.stream.local_addr().unwrap().port(), broker.addr().port());
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let ends = |line: &str| -> Option<(u16, u16, String)> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let port = |field: &str| u16::from_str_radix(field.rsplit(':').next()?, 16).ok();
        Some((port(fields.get(1)?)?, port(fields.get(2)?)?, (*fields.get(5)?).to_owned()))
    };
    let timer = table.lines().filter_map(ends).find(|(from, to, _)| (*from, *to) == (theirs, ours));
    // Timer type 02 is the keepalive timer.
    assert!(timer.is_some_and(|(_, _, timer)| timer.starts_with("02:")), "{table}");
}

#[test]
fn oversized_produce_request_returns_message_too_large() {
    let (_broker, mut client) = Broker::with_topic(&["socket.request.max.bytes=1000000"], "t", 1);
    let large = batch(&[&vec![7; 3_000_000]]);
    for _ in 0..2 {
        assert_eq!(client.produce("t", 0, -1, &large), (ErrorCode::MessageTooLarge, -1));
    }
    assert_eq!(client.produce("t", 0, -1, &batch(&[b"small"])), (ErrorCode::None, 0));
}

#[test]
fn requests_with_very_many_topics_partitions_or_keys_get_a_response() {
    const MANY: usize = 60_000;
    let (_broker, mut client) = Broker::with_topic(&["auto.create.topics.enable=false"], "t", 1);
    let names: Vec<String> = (0..MANY).map(|n| format!("a-topic-that-is-not-there-{n}")).collect();
    let topics = names.iter().map(|name| metadata::RequestTopic { name: Some(name), ..Default::default() });
    let request = metadata::Request { topics: Some(topics.collect()), ..Default::default() };
    let body = client.call(12, &request);
    assert_eq!(metadata::Response::decode(12, &mut Reader::new(&body)).unwrap().topics.len(), MANY);

    let resources = names.iter().map(|name| describe_configs::Resource {
        resource_type: describe_configs::RESOURCE_TOPIC,
        resource_name: name,
        configuration_keys: None,
    });
    let request = describe_configs::Request { resources: resources.collect(), ..Default::default() };
    let body = client.call(4, &request);
    assert_eq!(describe_configs::Response::decode(4, &mut Reader::new(&body)).unwrap().results.len(), MANY);

    let coordinator_keys = names.iter().map(String::as_str).collect();
    let request = find_coordinator::Request { coordinator_keys, ..Default::default() };
    let body = client.call(4, &request);
    let found = find_coordinator::Response::decode(4, &mut Reader::new(&body)).unwrap().coordinators;
    assert!(found.len() == MANY && found.iter().all(|c| c.error_code == ErrorCode::None));

    let partitions = (0..MANY as i32).map(|partition_index| offset_commit::Partition {
        partition_index,
        committed_offset: 3,
        ..Default::default()
    });
    let topic = offset_commit::Topic { name: "t", partitions: partitions.collect(), ..Default::default() };
    let request = offset_commit::Request { group_id: "g", topics: vec![topic], ..Default::default() };
    let body = client.call(8, &request);
    let answer = offset_commit::Response::decode(8, &mut Reader::new(&body)).unwrap();
    let unknown = answer.topics[0].partitions.iter().filter(|p| p.error_code != ErrorCode::None).count();
    assert_eq!((answer.topics[0].partitions.len(), unknown), (MANY, MANY - 1));
}
