//! Tests malformed and unsupported requests. They must close their own connection without affecting others.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::Shutdown;
use std::time::Duration;

use crate::harness::{Broker, Client, Want, batch, fetched, produced, values};
use uuid::Uuid;
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, api_versions, fetch, find_coordinator, init_producer_id,
    metadata,
};

/// Asserts that `bytes` make the broker close the connection, while another connection keeps working.
#[track_caller]
fn closes(broker: &Broker, bytes: &[u8]) {
    let mut witness = broker.client();
    let mut client = broker.client();
    // The write can fail, because the broker may close the connection before reading everything.
    let _ = client.stream.write_all(bytes);
    assert!(client.is_closed(), "{:?}", &bytes[..bytes.len().min(32)]);
    assert_eq!(witness.metadata_of("witness").0, ErrorCode::None);
}

fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as i32).to_be_bytes(), body].concat()
}

/// Builds a request header with the given API key and version, a fixed correlation ID and no client ID.
fn header(key: i16, version: i16) -> Vec<u8> {
    [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 9], &[0xff, 0xff]].concat()
}

#[test]
fn invalid_frame_length_closes_the_connection() {
    let broker = Broker::start(&[]);
    for length in [i32::MIN, -1, 0, 7, (100 << 20) + 1, i32::MAX] {
        closes(&broker, &length.to_be_bytes());
    }
    // Also try oversized frames with a valid header: a Metadata request, and a Produce request without batches.
    let large = (100i32 << 20) + 1;
    closes(&broker, &[&large.to_be_bytes()[..], &header(3, 12)].concat());
    closes(&broker, &[&large.to_be_bytes()[..], &header(0, 9), &[0; 5000]].concat());
}

#[test]
fn http_and_tls_traffic_closes_the_connection() {
    let broker = Broker::start(&[]);
    closes(&broker, b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    closes(&broker, &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03]);
}

#[test]
fn unsupported_api_key_or_version_closes_the_connection() {
    let broker = Broker::start(&[]);
    for (key, version) in [(-1, 0), (4, 0), (999, 0), (0, 2), (0, 14), (1, 3), (1, 18), (3, -1), (3, 14)] {
        closes(&broker, &framed(&header(key, version)));
    }
}

#[test]
fn array_length_beyond_the_frame_closes_the_connection() {
    let broker = Broker::start(&[]);
    for count in [i32::MAX, 1 << 24, 2] {
        // Metadata v1 with a topic count but no topics.
        closes(&broker, &framed(&[&header(3, 1)[..], &count.to_be_bytes()].concat()));
    }
    // Metadata v9 with an unterminated varint.
    closes(&broker, &framed(&[&header(3, 9)[..], &[0], &[0xff; 9]].concat()));
    // Produce v9 with more topics than the frame can hold.
    closes(&broker, &framed(&[&header(0, 9)[..], &[0, 0, 0, 1, 0, 0, 0, 0, 0xff, 0xff, 0x7f]].concat()));
}

#[test]
fn broker_survives_random_frames() {
    let broker = Broker::start(&[]);
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut random = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    for _ in 0..300 {
        let keys = [0i16, 1, 2, 3, 10, 18, 19, 20, 22, 32, 44, 60, 75];
        let key = keys[random() as usize % keys.len()];
        let version = (random() % 14) as i16;
        let mut body = header(key, version);
        for _ in 0..random() % 200 {
            body.push(random() as u8);
        }
        let mut client = broker.client();
        let _ = client.stream.write_all(&framed(&body));
        client.stream.shutdown(Shutdown::Write).unwrap();
        let mut answer = Vec::new();
        let _ = std::io::Read::read_to_end(&mut client.stream, &mut answer);
    }
    assert_eq!(broker.client().metadata_of("alive").0, ErrorCode::None);
}

#[test]
fn api_versions_gets_a_response_at_any_version() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    client.send_bytes(&framed(&[&header(18, 99)[..], b"whatever follows"].concat()));
    let frame = client.receive_frame();
    assert_eq!(frame[..4], [0, 0, 0, 9]);
    let response = api_versions::Response::decode(0, &mut Reader::new(&frame[4..])).unwrap();
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion);
    let of = |key: ApiKey| response.api_keys.iter().find(|k| k.api_key == key.code()).unwrap().clone();
    assert_eq!((of(ApiKey::ApiVersions).min_version, of(ApiKey::ApiVersions).max_version), (0, 5));
    assert_eq!((of(ApiKey::Produce).min_version, of(ApiKey::Produce).max_version), (0, 13));

    let request = api_versions::Request {
        client_software_name: "-bad name".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let body = client.call(3, &request);
    let response = api_versions::Response::decode(3, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest);
}

#[test]
fn fetch_with_a_replica_id_closes_a_client_connection() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    client.send(12, &fetch::Request { replica_id: 1, ..Default::default() });
    assert!(client.is_closed());
}

#[test]
fn fetch_reports_unknown_sessions_and_topic_ids() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let body = client.call(12, &fetch::Request { session_id: 5, session_epoch: 1, ..Default::default() });
    let response = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::FetchSessionIdNotFound);
    let partitions = [fetch::Partition { partition_max_bytes: 1, ..Default::default() }];
    let topics = [fetch::Topic {
        topic_id: Uuid::from_u128(77),
        partitions: List::of(&partitions),
        ..Default::default()
    }];
    let body = client.call(17, &fetch::Request { topics: List::of(&topics), ..Default::default() });
    let response = fetch::Response::decode(17, &mut Reader::new(&body)).unwrap();
    let topic = response.responses.iter().next().unwrap();
    assert_eq!(topic.partitions.iter().next().unwrap().error_code, ErrorCode::UnknownTopicId);
}

#[test]
fn find_coordinator_for_share_keys_returns_a_non_retriable_error() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    // Key type 2 asks for a share coordinator, which Ringlog does not have.
    let request =
        find_coordinator::Request { key_type: 2, coordinator_keys: vec!["a", "b"], ..Default::default() };
    let body = client.call(6, &request);
    let response = find_coordinator::Response::decode(6, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.coordinators.len(), 2);
    for coordinator in response.coordinators {
        assert_ne!(coordinator.error_code, ErrorCode::None);
        assert!(!coordinator.error_code.is_retriable());
    }
}

#[test]
fn producer_ids_are_unique_across_restarts() {
    let mut broker = Broker::start(&[]);
    let mut seen = Vec::new();
    for _ in 0..2 {
        let mut client = broker.client();
        for _ in 0..5 {
            let body = client.call(4, &init_producer_id::Request::default());
            let response = init_producer_id::Response::decode(4, &mut Reader::new(&body)).unwrap();
            assert_eq!((response.error_code, response.producer_epoch), (ErrorCode::None, 0));
            assert!(!seen.contains(&response.producer_id));
            seen.push(response.producer_id);
        }
        broker.restart();
    }
}

#[test]
fn idempotent_producer_always_gets_a_new_producer_id() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let mut ask = |producer_id, producer_epoch| {
        let request =
            init_producer_id::Request { producer_id, producer_epoch, ..init_producer_id::Request::default() };
        let body = client.call(4, &request);
        let response = init_producer_id::Response::decode(4, &mut Reader::new(&body)).unwrap();
        (response.error_code, response.producer_id, response.producer_epoch)
    };
    // `@platformatic/kafka` sends zeros instead of -1. Its producers must still get distinct IDs.
    let answers = [ask(0, 0), ask(0, 0), ask(1_000_000, 7)];
    assert!(answers.iter().all(|&(error, _, epoch)| (error, epoch) == (ErrorCode::None, 0)), "{answers:?}");
    let ids: BTreeSet<i64> = answers.iter().map(|(_, id, _)| *id).collect();
    assert_eq!(ids.len(), 3, "{answers:?}");
    assert!(!ids.contains(&1_000_000));
    assert_eq!(ask(-1, 0), (ErrorCode::InvalidRequest, -1, -1));
    assert_eq!(ask(0, -1), (ErrorCode::InvalidRequest, -1, -1));
}

#[test]
fn request_sent_byte_by_byte_is_served() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let frame = client.produce_frame(9, "t", 0, -1, &batch(&[b"slowly"]));
    for byte in frame {
        client.send_bytes(&[byte]);
        std::thread::sleep(Duration::from_micros(200));
    }
    let body = client.receive(ApiKey::Produce, 9, client.correlation());
    assert_eq!(produced(9, &body), (ErrorCode::None, 0));
}

#[test]
fn half_closed_connection_receives_its_responses() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let mut frames = Vec::new();
    for i in 0..20u8 {
        frames.extend(client.produce_frame(9, "t", 0, -1, &batch(&[&[i]])));
    }
    client.send_bytes(&frames);
    client.stream.shutdown(Shutdown::Write).unwrap();
    for i in 0..20i64 {
        let body = client.receive(ApiKey::Produce, 9, 2 + i as i32);
        assert_eq!(produced(9, &body), (ErrorCode::None, i));
    }
    assert!(client.is_closed());
}

#[test]
fn stalled_and_idle_connections_time_out() {
    // These timeouts also apply to the test's valid requests, so they must not be too short.
    let broker =
        Broker::start(&["net.first_frame_ms=3000", "net.frame_ms=3000", "connections.max.idle.ms=3000"]);
    let mut never_spoke = broker.client();
    let mut stuck = broker.client();
    stuck.send_bytes(&[&100_000i32.to_be_bytes()[..], &header(0, 9)].concat());
    let mut idle = broker.client();
    assert_eq!(idle.metadata_of("t").0, ErrorCode::None);
    for client in [&mut never_spoke, &mut stuck, &mut idle] {
        assert!(client.is_closed());
    }
    assert_eq!(broker.client().metadata_of("t").0, ErrorCode::None);
}

#[test]
fn connections_above_the_limit_are_refused() {
    let broker = Broker::start(&["max.connections.per.ip=3"]);
    let mut kept: Vec<Client> = (0..3).map(|_| broker.client()).collect();
    for client in &mut kept {
        assert_eq!(client.metadata_of("t").0, ErrorCode::None);
    }
    assert!(broker.client().is_closed());
    drop(kept.pop());
    // The closed connection counts toward the limit until the broker has noticed the disconnect, so retry.
    let mut admitted = false;
    for _ in 0..200 {
        let mut client = broker.client();
        client.send(3, &api_versions::Request::default());
        if !client.is_closed() {
            admitted = true;
            break;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(admitted);
}

#[test]
fn stalled_consumers_do_not_block_producers() {
    let broker = Broker::start(&[]);
    let mut producer = broker.client();
    producer.create_topic("t", 1, &[]);
    let value = vec![5; 500_000];
    for i in 0..40i64 {
        assert_eq!(producer.produce("t", 0, -1, &batch(&[&value])), (ErrorCode::None, i));
    }
    let mut stuck = Vec::new();
    for _ in 0..50 {
        let mut client = broker.client();
        for _ in 0..20 {
            client.send_fetch("t", 0, 0, Want { partition_max_bytes: 10 << 20, ..Want::default() });
        }
        stuck.push(client);
    }
    for i in 40..140i64 {
        assert_eq!(producer.produce("t", 0, -1, &batch(&[&value])), (ErrorCode::None, i));
    }
    let mut reader = broker.client();
    let (error, _, records) = reader.fetch("t", 0, 139, Want::default());
    assert_eq!((error, values(&records).len()), (ErrorCode::None, 1));
}

#[test]
fn request_with_too_many_items_across_lists_closes_the_connection() {
    let broker = Broker::start(&[]);
    let partitions: Vec<i32> = (0..900_000).collect();
    let topic = wire::describe_log_dirs::Topic { topic: "t", partitions };
    let request = wire::describe_log_dirs::Request { topics: Some(vec![topic; 2]) };
    let mut client = broker.client();
    client.send(4, &request);
    assert!(client.is_closed());
    assert_eq!(broker.client().metadata_of("t").0, ErrorCode::None);
}

#[test]
fn thousand_idle_connections_do_not_affect_a_producer() {
    let broker = Broker::start(&[]);
    let mut producer = broker.client();
    producer.create_topic("t", 1, &[]);
    let idle: Vec<Client> = (0..1000).map(|_| broker.client()).collect();
    for i in 0..100i64 {
        assert_eq!(producer.produce("t", 0, -1, &batch(&[b"x"])), (ErrorCode::None, i));
    }
    for mut client in idle.into_iter().step_by(100) {
        assert_eq!(client.metadata_of("t").0, ErrorCode::None);
    }
}

#[test]
fn long_poll_fetches_do_not_exhaust_receive_memory() {
    let broker = Broker::start(&["net.receive_bytes=1048576"]);
    let mut producer = broker.client();
    producer.create_topic("t", 1, &[]);
    // If each waiting fetch kept its 16 KiB receive buffer, the fetches together would exceed the receive memory
    // budget.
    let mut readers: Vec<Client> = (0..200).map(|_| broker.client()).collect();
    for reader in &mut readers {
        reader.send_fetch("t", 0, 0, Want { max_wait_ms: 60_000, ..Want::default() });
    }
    assert_eq!(producer.produce("t", 0, -1, &batch(&[b"x"])), (ErrorCode::None, 0));
    for reader in &mut readers {
        let body = reader.receive(ApiKey::Fetch, 12, 1);
        assert_eq!(values(fetched(&body).2), [(0, b"x".to_vec())]);
    }
}

#[test]
fn metadata_describes_a_repeated_topic_once() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 100);
    let topic = metadata::RequestTopic { name: Some("t"), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic; 20_000]), ..Default::default() };
    let body = client.call(12, &request);
    let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.topics.len(), 1);
}
