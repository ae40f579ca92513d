//! Tests transactions through the Kafka protocol, with both old and new (KIP-890) producers. Checks the resulting
//! partition contents, including across broker restarts.

use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker, HEADER_BYTES};
use base::{ProducerEpoch, ProducerId};
use wire::{
    ErrorCode, List, Message, Reader, Records, add_offsets_to_txn, add_partitions_to_txn,
    describe_transactions, end_txn, fetch, find_coordinator, init_producer_id, list_transactions,
    offset_fetch, produce, txn_offset_commit, update_features, write_txn_markers,
};

use crate::harness::{Broker, Client, produced, until};

const ID: &str = "payments";

/// A transactional producer.
struct Producer {
    client: Client,
    name: &'static str,
    id: i64,
    epoch: i16,
    /// The next sequence number for each partition.
    sequences: [i32; 2],
    /// Whether the producer uses the new protocol, which bumps its epoch at the end of every transaction.
    is_new: bool,
}

impl Producer {
    fn begin(broker: &Broker, is_new: bool) -> Producer {
        Producer::begin_as(ID, broker, is_new)
    }

    fn begin_as(name: &'static str, broker: &Broker, is_new: bool) -> Producer {
        let mut client = broker.client();
        let request =
            find_coordinator::Request { key_type: 1, coordinator_keys: vec![name], ..Default::default() };
        until("the coordinator is there", || {
            let body = client.call(4, &request);
            let answer = find_coordinator::Response::decode(4, &mut Reader::new(&body)).unwrap();
            answer.coordinators[0].error_code == ErrorCode::None
        });
        let mut producer = Producer { client, name, id: -1, epoch: -1, sequences: [0; 2], is_new };
        until("it has an id", || producer.init(-1, -1) == ErrorCode::None);
        producer
    }

    fn init(&mut self, producer_id: i64, producer_epoch: i16) -> ErrorCode {
        let request = init_producer_id::Request {
            transactional_id: Some(self.name),
            transaction_timeout_ms: 60_000,
            producer_id,
            producer_epoch,
        };
        let body = self.client.call(5, &request);
        let answer = init_producer_id::Response::decode(5, &mut Reader::new(&body)).unwrap();
        if answer.error_code == ErrorCode::None {
            (self.id, self.epoch, self.sequences) = (answer.producer_id, answer.producer_epoch, [0; 2]);
        }
        answer.error_code
    }

    /// Sends AddPartitionsToTxn, as clients of the old protocol do.
    fn add(&mut self, topic: &str, partition: i32) -> ErrorCode {
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: self.name,
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![add_partitions_to_txn::Topic {
                name: topic,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let body = self.client.call(3, &request);
        let answer = add_partitions_to_txn::Response::decode(3, &mut Reader::new(&body)).unwrap();
        answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    }

    fn write(&mut self, topic: &str, partition: i32, value: &str) -> ErrorCode {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(
            ProducerId(self.id),
            ProducerEpoch(self.epoch),
            self.sequences[partition as usize],
        );
        builder.set_transactional(true);
        builder.push(server::runtime::clock::now().wall.0, None, Some(value.as_bytes()), &[]);
        let batch = builder.finish();
        let partitions = [produce::PartitionData { index: partition, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            transactional_id: Some(self.name),
            acks: -1,
            timeout_ms: 10_000,
            topic_data: List::of(&topics),
        };
        let version = if self.is_new { 12 } else { 11 };
        let body = self.client.call(version, &request);
        let (code, _) = produced(version, &body);
        self.sequences[partition as usize] += i32::from(code == ErrorCode::None);
        code
    }

    fn end(&mut self, committed: bool) -> ErrorCode {
        let request = end_txn::Request {
            transactional_id: self.name,
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let version = if self.is_new { 5 } else { 4 };
        let body = self.client.call(version, &request);
        let answer = end_txn::Response::decode(version, &mut Reader::new(&body)).unwrap();
        if answer.error_code == ErrorCode::None && self.is_new {
            assert_eq!((answer.producer_id, answer.producer_epoch), (self.id, self.epoch + 1));
            (self.epoch, self.sequences) = (answer.producer_epoch, [0; 2]);
        }
        answer.error_code
    }

    fn commit_offset(&mut self, group: &str, topic: &str, offset: i64) -> ErrorCode {
        self.client
            .call(4, &find_coordinator::Request { coordinator_keys: vec![group], ..Default::default() });
        if !self.is_new {
            let request = add_offsets_to_txn::Request {
                transactional_id: self.name,
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: group,
            };
            let body = self.client.call(4, &request);
            let answer = add_offsets_to_txn::Response::decode(4, &mut Reader::new(&body)).unwrap();
            assert_eq!(answer.error_code, ErrorCode::None);
        }
        let partition = txn_offset_commit::Partition { committed_offset: offset, ..Default::default() };
        let topics =
            vec![txn_offset_commit::Topic { name: topic, partitions: vec![partition], ..Default::default() }];
        let request = txn_offset_commit::Request {
            transactional_id: self.name,
            group_id: group,
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics,
            ..Default::default()
        };
        let version = if self.is_new { 5 } else { 4 };
        let body = self.client.call(version, &request);
        let answer = txn_offset_commit::Response::decode(version, &mut Reader::new(&body)).unwrap();
        answer.topics[0].partitions[0].error_code
    }
}

/// Returns a partition's record values, with "committed" or "aborted" for each transaction marker.
fn log(client: &mut Client, topic: &str, partition: i32) -> Vec<String> {
    let mut told = Vec::new();
    for batch in client.batches(topic, partition) {
        let header = BatchHeader::peek(&batch).unwrap();
        if header.attributes().is_control() {
            let end = EndMarker::read(header, &batch[HEADER_BYTES..]).expect("a marker");
            told.push(if end.committed { "committed".to_owned() } else { "aborted".to_owned() });
            continue;
        }
        let records = crate::harness::records(&[batch]);
        told.extend(records.into_iter().map(|(_, value)| String::from_utf8(value).unwrap()));
    }
    told
}

fn until_log(broker: &Broker, partition: i32, expected: &[&str]) {
    let mut client = broker.client();
    until("the log has the end", || log(&mut client, "t", partition).len() >= expected.len());
    assert_eq!(log(&mut client, "t", partition), expected);
}

fn offset_of(client: &mut Client, group: &str, require_stable: bool) -> (i64, ErrorCode) {
    let topic = offset_fetch::Topic { name: "t", partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: group,
        topics: Some(vec![topic]),
        require_stable,
        ..Default::default()
    };
    let body = client.call(7, &request);
    let answer = offset_fetch::Response::decode(7, &mut Reader::new(&body)).unwrap();
    let partition = &answer.topics[0].partitions[0];
    (partition.committed_offset, partition.error_code)
}

#[test]
fn old_and_new_protocol_producers_commit_and_abort_across_partitions() {
    for is_new in [false, true] {
        let (broker, _client) = Broker::with_topic(&[], "t", 2);
        let mut producer = Producer::begin(&broker, is_new);
        for (value, committed) in [("a", true), ("b", false), ("c", true)] {
            for partition in 0..2 {
                if !is_new {
                    assert_eq!(producer.add("t", partition), ErrorCode::None);
                }
                assert_eq!(producer.write("t", partition, value), ErrorCode::None);
            }
            assert_eq!(producer.end(committed), ErrorCode::None);
        }
        for partition in 0..2 {
            until_log(&broker, partition, &["a", "committed", "b", "aborted", "c", "committed"]);
        }
    }
}

#[test]
fn batch_for_a_partition_outside_the_transaction_is_rejected() {
    let (broker, _client) = Broker::with_topic(&[], "t", 2);
    let mut producer = Producer::begin(&broker, false);
    assert_eq!(producer.write("t", 0, "never said"), ErrorCode::TransactionAbortable);
    assert_eq!(producer.add("t", 0), ErrorCode::None);
    assert_eq!(producer.write("t", 0, "a"), ErrorCode::None);
    assert_eq!(producer.write("t", 1, "never said"), ErrorCode::TransactionAbortable);
    assert_eq!(producer.add("none", 0), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(producer.end(true), ErrorCode::None);
    until_log(&broker, 0, &["a", "committed"]);
    until("a batch that comes too late is told so", || {
        producer.write("t", 0, "too late") == ErrorCode::TransactionAbortable
    });
    assert_eq!(log(&mut broker.client(), "t", 1), [""; 0]);
}

#[test]
fn new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    let (broker, mut client) = Broker::with_topic(&[], "t", 1);
    let mut old = Producer::begin(&broker, true);
    assert_eq!(old.write("t", 0, "left"), ErrorCode::None);
    let mut new = Producer::begin(&broker, true);
    assert_eq!(new.id, old.id);
    assert_eq!(old.write("t", 0, "late"), ErrorCode::InvalidProducerEpoch);
    assert_eq!(old.end(true), ErrorCode::ProducerFenced);
    assert_eq!(new.write("t", 0, "a"), ErrorCode::None);
    assert_eq!(new.end(true), ErrorCode::None);
    until_log(&broker, 0, &["left", "aborted", "a", "committed"]);
    let body = client.call(0, &describe_transactions::Request { transactional_ids: vec![ID, "none"] });
    let told =
        describe_transactions::Response::decode(0, &mut Reader::new(&body)).unwrap().transaction_states;
    assert_eq!((told[0].producer_id, told[0].producer_epoch), (new.id, new.epoch));
    assert_eq!(told[1].error_code, ErrorCode::TransactionalIdNotFound);
}

#[test]
fn transactional_offsets_become_visible_only_after_commit() {
    for is_new in [false, true] {
        let (mut broker, _) = Broker::with_topic(&[], "t", 1);
        let mut producer = Producer::begin(&broker, is_new);
        for (offset, committed, then) in [(5, true, 5), (7, false, 5), (9, true, 9)] {
            until("the group's coordinator is there", || {
                producer.commit_offset("g", "t", offset) == ErrorCode::None
            });
            let mut client = broker.client();
            assert_eq!(offset_of(&mut client, "g", true), (-1, ErrorCode::UnstableOffsetCommit));
            assert_eq!(producer.end(committed), ErrorCode::None);
            until("the transaction is over", || offset_of(&mut client, "g", true) == (then, ErrorCode::None));
        }
        broker.restart();
        let mut client = broker.client();
        until("they are replayed", || client.committed("g", "t").is_some());
        assert_eq!(offset_of(&mut client, "g", true), (9, ErrorCode::None));
    }
}

#[test]
fn open_transaction_continues_after_a_broker_restart() {
    let (mut broker, _) = Broker::with_topic(&[], "t", 1);
    let mut producer = Producer::begin(&broker, true);
    assert_eq!(producer.write("t", 0, "a"), ErrorCode::None);
    broker.restart();
    producer.client = broker.client();
    until("its coordinator is back", || producer.write("t", 0, "b") == ErrorCode::None);
    let mut client = broker.client();
    let request = list_transactions::Request { state_filters: vec!["Ongoing"], ..Default::default() };
    let body = client.call(1, &request);
    let listed = list_transactions::Response::decode(1, &mut Reader::new(&body)).unwrap().transaction_states;
    assert_eq!(listed.iter().map(|t| t.transactional_id.as_ref()).collect::<Vec<_>>(), [ID]);
    assert_eq!(producer.end(true), ErrorCode::None);
    until_log(&broker, 0, &["a", "b", "committed"]);
}

/// Returns the first offsets of the aborted transactions in a `read_committed` fetch.
fn aborted(client: &mut Client) -> Vec<i64> {
    let partitions = [fetch::Partition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = [fetch::Topic { topic: "t", partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request {
        isolation_level: 1,
        max_bytes: 1 << 20,
        topics: List::of(&topics),
        ..Default::default()
    };
    let body = client.call(12, &request);
    let answer = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
    let topic = answer.responses.iter().next().unwrap();
    let partition = topic.partitions.iter().next().unwrap();
    partition.aborted_transactions.iter().flatten().map(|aborted| aborted.first_offset).collect()
}

/// The fetch response combines batches from disk and from memory, and must list the aborted transactions of both.
#[test]
fn fetch_lists_an_aborted_transaction_nested_in_a_longer_one() {
    let (mut broker, _) = Broker::with_topic(&[], "t", 1);
    let mut long = Producer::begin_as("long", &broker, true);
    assert_eq!(long.write("t", 0, "long"), ErrorCode::None);
    broker.restart();
    let mut short = Producer::begin_as("short", &broker, true);
    long.client = broker.client();
    assert_eq!(short.write("t", 0, "short"), ErrorCode::None);
    assert_eq!(short.end(false), ErrorCode::None);
    until_log(&broker, 0, &["long", "short", "aborted"]);
    until("it can be ended", || long.end(false) == ErrorCode::None);
    until_log(&broker, 0, &["long", "short", "aborted", "aborted"]);
    let mut told = aborted(&mut broker.client());
    told.sort_unstable();
    assert_eq!(told, [0, 1]);
}

#[test]
fn administrator_can_abort_a_hanging_transaction() {
    let (broker, mut client) = Broker::with_topic(&[], "t", 1);
    let mut producer = Producer::begin(&broker, true);
    assert_eq!(producer.write("t", 0, "a"), ErrorCode::None);
    let marker = write_txn_markers::Marker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        topics: vec![
            write_txn_markers::Topic { name: "t", partition_indexes: vec![0, 1] },
            write_txn_markers::Topic { name: "none", partition_indexes: vec![0] },
        ],
        ..Default::default()
    };
    for version in 1..=2 {
        let body = client.call(version, &write_txn_markers::Request { markers: vec![marker.clone()] });
        let answer = write_txn_markers::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let codes: Vec<ErrorCode> =
            answer.markers[0].topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).collect();
        let unknown = ErrorCode::UnknownTopicOrPartition;
        assert_eq!(codes, [ErrorCode::None, unknown, unknown], "version {version}");
    }
    assert_eq!(log(&mut client, "t", 0)[..2], ["a", "aborted"]);
}

#[test]
fn transaction_version_can_be_downgraded_and_upgraded() {
    let (mut broker, mut client) = Broker::with_topic(&[], "t", 1);
    let set = |client: &mut Client, level, upgrade_type| {
        let feature = "transaction.version";
        let update = update_features::FeatureUpdate {
            feature,
            max_version_level: level,
            upgrade_type,
            ..Default::default()
        };
        let request = update_features::Request { feature_updates: vec![update], ..Default::default() };
        let body = client.call(2, &request);
        update_features::Response::decode(2, &mut Reader::new(&body)).unwrap().error_code
    };
    assert_eq!(set(&mut client, 1, 1), ErrorCode::InvalidUpdateVersion, "that is a downgrade");
    assert_eq!(set(&mut client, 3, 1), ErrorCode::InvalidUpdateVersion);
    assert_eq!(set(&mut client, 1, 2), ErrorCode::None);
    broker.restart();
    let mut client = broker.client();
    assert_eq!(set(&mut client, 0, 1), ErrorCode::InvalidUpdateVersion);
    assert_eq!(set(&mut client, 2, 1), ErrorCode::None);
}

#[test]
fn list_transactions_accepts_kafkas_patterns_up_to_a_length_limit() {
    let broker = Broker::start(&[]);
    let _producers = ["orders-a_1", "orders-é"].map(|name| Producer::begin_as(name, &broker, true));
    let list = |pattern: &str| {
        let request =
            list_transactions::Request { transactional_id_pattern: Some(pattern), ..Default::default() };
        let body = broker.client().call(2, &request);
        let response = list_transactions::Response::decode(2, &mut Reader::new(&body)).unwrap();
        let ids: Vec<&str> = response.transaction_states.iter().map(|t| &*t.transactional_id).collect();
        (response.error_code, ids.join(" "))
    };
    until("all coordinators have loaded", || list("").0 == ErrorCode::None);

    for (pattern, expected) in [
        (r"orders-\w+", "orders-a_1"),
        (r"[\w-]{1,64}", "orders-a_1"),
        (r"\w+-.", "orders-é"),
        ("orders", ""),
    ] {
        assert_eq!(list(pattern), (ErrorCode::None, expected.to_owned()), "{pattern}");
    }
    assert_eq!(list("(").0, ErrorCode::InvalidRegularExpression);

    // This class compiles to one character, so only its length can be refused.
    let of_length = |bytes: usize| format!("[{}]", "a".repeat(bytes - 2));
    assert_eq!(list(&of_length(4096)).0, ErrorCode::None);
    assert_eq!(list(&of_length(4097)).0, ErrorCode::InvalidRegularExpression);
}
