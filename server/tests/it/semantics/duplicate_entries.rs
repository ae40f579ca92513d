//! Tests requests with duplicate, ambiguous or missing identifiers. Such mistakes must not delete data.

use base::record::BatchHeader;
use uuid::Uuid;
use wire::delete_topics::Topic;
use wire::{
    ErrorCode, List, Message, Reader, delete_groups, delete_records, delete_topics, describe_log_dirs,
    describe_quorum, describe_transactions, fetch, list_offsets, metadata,
};

use crate::harness::{Broker, Client, batch};
use crate::semantics::member::{TestGroupMember, broker, ready};
use crate::semantics::naming::topic_id;

/// Sends DeleteTopics, and returns the name and error code of each result.
fn delete(client: &mut Client, topics: Vec<Topic<'_>>) -> Vec<(Option<String>, ErrorCode)> {
    let body = client.call(6, &delete_topics::Request { topics, timeout_ms: 1000, ..Default::default() });
    let response = delete_topics::Response::decode(6, &mut Reader::new(&body)).unwrap();
    response.responses.into_iter().map(|r| (r.name.map(|n| n.into_owned()), r.error_code)).collect()
}

fn named(name: &str) -> Topic<'_> {
    Topic { name: Some(name), topic_id: Uuid::nil() }
}

fn by_id(topic_id: Uuid) -> Topic<'static> {
    Topic { name: None, topic_id }
}

fn exists(client: &mut Client, name: &str) -> bool {
    client.list_offset(name, 0, list_offsets::LATEST).error_code == ErrorCode::None
}

#[test]
fn topic_listed_twice_is_not_deleted() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for name in ["twice", "both", "once"] {
        client.create_topic(name, 1, &[]);
    }
    let id = topic_id(&mut client, "both");
    let asked = vec![named("twice"), named("both"), named("twice"), named("once"), by_id(id), named("twice")];
    let told = |name: &str, code| (Some(name.to_owned()), code);
    assert_eq!(
        delete(&mut client, asked),
        [
            told("twice", ErrorCode::InvalidRequest),
            told("both", ErrorCode::InvalidRequest),
            told("once", ErrorCode::None)
        ]
    );
    assert!(exists(&mut client, "twice") && exists(&mut client, "both") && !exists(&mut client, "once"));

    let request = delete_topics::Request { topic_names: vec!["twice", "twice"], ..Default::default() };
    let body = client.call(5, &request);
    let response = delete_topics::Response::decode(5, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.responses.len(), 1);
    assert_eq!(response.responses[0].error_code, ErrorCode::InvalidRequest);
    assert!(exists(&mut client, "twice"));
}

#[test]
fn delete_topics_requires_exactly_one_of_name_and_id() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let id = topic_id(&mut client, "t");
    let both = Topic { name: Some("t"), topic_id: id };
    assert_eq!(delete(&mut client, vec![both]), [(Some("t".to_owned()), ErrorCode::InvalidRequest)]);
    assert_eq!(delete(&mut client, vec![by_id(Uuid::nil())]), [(None, ErrorCode::InvalidRequest)]);
    assert_eq!(delete(&mut client, vec![by_id(Uuid::from_u128(5))]), [(None, ErrorCode::UnknownTopicId)]);
    assert!(exists(&mut client, "t"));
    assert_eq!(delete(&mut client, vec![by_id(id)]), [(Some("t".to_owned()), ErrorCode::None)]);
}

#[test]
fn list_offsets_rejects_a_partition_listed_twice() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 2);
    let partition = |partition_index, timestamp| list_offsets::Partition {
        partition_index,
        timestamp,
        ..Default::default()
    };
    let topic = |partitions| list_offsets::Topic { name: "t", partitions };
    let earliest = partition(0, list_offsets::EARLIEST);
    let topics = vec![
        topic(vec![partition(0, list_offsets::LATEST), partition(1, list_offsets::LATEST)]),
        topic(vec![earliest]),
    ];
    for version in 1..=11 {
        let request = list_offsets::Request { replica_id: -1, topics: topics.clone(), ..Default::default() };
        let body = client.call(version, &request);
        let response = list_offsets::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let told = response.topics.iter().flat_map(|t| &t.partitions);
        let told: Vec<_> = told.map(|p| (p.partition_index, p.error_code, p.offset)).collect();
        let refused = (0, ErrorCode::InvalidRequest, -1);
        assert_eq!(told, [refused, (1, ErrorCode::None, 0), refused], "version {version}");
    }
}

#[test]
fn delete_records_uses_the_last_entry_of_a_repeated_partition() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    for _ in 0..5 {
        client.produce("t", 0, -1, &batch(&[b"x"]));
    }
    let partition = |offset| delete_records::Partition { partition_index: 0, offset };
    let topic = |partitions| delete_records::Topic { name: "t", partitions };
    let topics = vec![topic(vec![partition(5), partition(-1)]), topic(vec![partition(2)])];
    let body = client.call(2, &delete_records::Request { topics, timeout_ms: 1000 });
    let response = delete_records::Response::decode(2, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.topics.len(), 1);
    let told: Vec<_> =
        response.topics[0].partitions.iter().map(|p| (p.error_code, p.low_watermark)).collect();
    assert_eq!(told, [(ErrorCode::None, 2)]);
    assert_eq!(client.list_offset("t", 0, list_offsets::EARLIEST).offset, 2);
}

#[test]
fn fetch_uses_the_last_entry_of_a_repeated_partition() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 40);
    for value in [b"a", b"b", b"c"] {
        client.produce("t", 0, -1, &batch(&[value]));
    }
    let partition = |(partition, fetch_offset)| fetch::Partition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    // Test both sessionless fetches and one that opens a session.
    for (session_epoch, others) in [(-1, 1..3), (0, 1..3), (-1, 1..40)] {
        let mut rows = [vec![(0, 0), (0, 1)], others.clone().map(|index| (index, 0)).collect(), vec![(0, 2)]];
        rows[1].push((1, 0));
        let rows = rows.map(|row| row.into_iter().map(partition).collect::<Vec<_>>());
        let topics = rows.each_ref().map(|row| fetch::Topic {
            topic: "t",
            partitions: List::of(row),
            ..Default::default()
        });
        let (max_bytes, topics) = (1 << 20, List::of(&topics));
        let request = fetch::Request { max_bytes, session_epoch, topics, ..Default::default() };
        let body = client.call(12, &request);
        let response = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
        let told: Vec<_> = response.responses.iter().flat_map(|topic| topic.partitions.iter()).collect();
        let mut indexes: Vec<i32> = told.iter().map(|told| told.partition_index).collect();
        indexes.sort_unstable();
        assert_eq!(indexes, (0..others.end).collect::<Vec<_>>());
        assert!(told.iter().all(|told| told.error_code == ErrorCode::None));
        let first = told.iter().find(|told| told.partition_index == 0).unwrap();
        let read = BatchHeader::peek(first.records.as_bytes().unwrap()).unwrap();
        assert_eq!(read.base_offset().0, 2);
    }
}

#[test]
fn delete_groups_returns_one_result_for_a_repeated_group() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "g");
    assert_eq!(TestGroupMember::new("g").commit(&mut client, 1, None), ErrorCode::None);
    let body = client.call(2, &delete_groups::Request { groups_names: vec!["g", "g"] });
    let response = delete_groups::Response::decode(2, &mut Reader::new(&body)).unwrap();
    let told: Vec<_> = response.results.iter().map(|r| (r.group_id.as_ref(), r.error_code)).collect();
    assert_eq!(told, [("g", ErrorCode::None)]);
}

#[test]
fn describe_log_dirs_reports_a_repeated_partition_once() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let topic = || describe_log_dirs::Topic { topic: "t", partitions: vec![0, 0] };
    let request = describe_log_dirs::Request { topics: Some(vec![topic(), topic()]) };
    let body = client.call(4, &request);
    let response = describe_log_dirs::Response::decode(4, &mut Reader::new(&body)).unwrap();
    let told: Vec<usize> = response.results[0].topics.iter().map(|t| t.partitions.len()).collect();
    assert_eq!(told, [1]);
}

#[test]
fn describe_topic_partitions_rejects_an_invalid_cursor() {
    use wire::describe_topic_partitions::{Cursor, Request, Response, TopicRequest};
    let (_broker, mut client) = Broker::with_topic(&[], "t", 2);
    let mut page = |topic_name: &'static str, partition_index| {
        let cursor = Some(Cursor { topic_name: topic_name.into(), partition_index });
        let request = Request { topics: vec![TopicRequest { name: "t" }], cursor, ..Default::default() };
        let body = client.call(0, &request);
        let response = Response::decode(0, &mut Reader::new(&body)).unwrap();
        response.topics.iter().map(|t| (t.error_code, t.partitions.len())).collect::<Vec<_>>()
    };
    assert_eq!(page("t", 1), [(ErrorCode::None, 1)]);
    assert_eq!(page("t", -1), [(ErrorCode::InvalidRequest, 0)]);
    assert_eq!(page("u", 0), [(ErrorCode::InvalidRequest, 0)]);
}

/// Sends a Metadata request, and returns the name, ID and error code of each topic.
fn describe(
    client: &mut Client,
    version: i16,
    topics: &[(Option<&str>, Uuid)],
) -> Vec<(Option<String>, Uuid, ErrorCode)> {
    let topic = |&(name, topic_id)| metadata::RequestTopic { name, topic_id };
    let request = metadata::Request {
        topics: Some(topics.iter().map(topic).collect()),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let body = client.call(version, &request);
    let response = metadata::Response::decode(version, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.brokers.len(), 1);
    response.topics.into_iter().map(|t| (t.name.map(|n| n.into_owned()), t.topic_id, t.error_code)).collect()
}

#[test]
fn metadata_ignores_topic_names_if_a_topic_id_is_given() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let id = topic_id(&mut client, "t");
    let (none, other) = (Uuid::nil(), Uuid::from_u128(5));
    let t = [(Some("t".to_owned()), id, ErrorCode::None)];
    let unknown = [(None, other, ErrorCode::UnknownTopicId)];
    for version in 12..=13 {
        assert_eq!(describe(&mut client, version, &[(Some("wrong"), id)]), t);
        assert_eq!(describe(&mut client, version, &[(Some("t"), other)]), unknown);
        assert_eq!(describe(&mut client, version, &[(None, other), (Some("new"), none)]), unknown);
        let nothing = (Some(String::new()), none, ErrorCode::InvalidTopicException);
        assert_eq!(describe(&mut client, version, &[(None, none)]), [nothing]);
    }
    assert!(!exists(&mut client, "wrong") && !exists(&mut client, "new"), "nothing is created for them");
}

#[test]
fn repeated_transaction_or_quorum_is_described_once() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();

    let body = client.call(0, &describe_transactions::Request { transactional_ids: vec!["a", "b", "a"] });
    let response = describe_transactions::Response::decode(0, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.transaction_states.len(), 2);

    let partitions = vec![describe_quorum::Partition { partition_index: 0 }; 2];
    let topics = vec![describe_quorum::Topic { topic_name: "__cluster_metadata", partitions }; 2];
    let body = client.call(2, &describe_quorum::Request { topics, ..Default::default() });
    let response = describe_quorum::Response::decode(2, &mut Reader::new(&body)).unwrap();
    let voters = response.topics.iter().flat_map(|t| &t.partitions).map(|p| p.current_voters.len());
    assert_eq!(voters.collect::<Vec<_>>(), [1, 0, 0, 0]);
}
