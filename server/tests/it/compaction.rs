//! Tests compacted topics: which records they accept, which records survive compaction, and groups on a compacted
//! `__consumer_offsets`.

use std::collections::BTreeMap;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, Records, payload};
use wire::describe_configs::RESOURCE_BROKER;
use wire::incremental_alter_configs::OPERATION_SET;
use wire::{ErrorCode, Message, Reader, incremental_alter_configs, produce};

use crate::harness::{Broker, Client, Want, batch, samples, until};

const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];

const VALUE_BYTES: usize = 10_000;

fn keyed(codec: Codec, records: &[(&str, Option<&[u8]>)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for (key, value) in records {
        builder.push(server::runtime::clock::now().wall.0, Some(key.as_bytes()), *value, &[]);
    }
    builder.finish()
}

/// Returns the offset, key and value of every record. It fetches each position once and skips compaction gaps, as a
/// consumer does.
fn read_all(client: &mut Client, topic: &str) -> Vec<(i64, String, Option<Vec<u8>>)> {
    let (mut out, mut next) = (Vec::new(), 0);
    loop {
        let (error, high_watermark, bytes) = client.fetch(topic, 0, next, Want::default());
        assert_eq!(error, ErrorCode::None);
        if next >= high_watermark {
            return out;
        }
        assert!(!bytes.is_empty(), "something stands at {next} or above");
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            let Some(batch) = rest.get(..header.total_bytes().expect("a length")) else { break };
            assert!(base::record::crc_matches(batch));
            let records = payload(batch, 1 << 24).expect("it inflates");
            for record in Records::of(header, &records).map(|r| r.expect("walked")) {
                let key = String::from_utf8(record.key.expect("a key").to_vec()).expect("text");
                out.push((record.offset.0, key, record.value.map(<[u8]>::to_vec)));
            }
            next = header.next_offset().0;
            rest = &rest[batch.len()..];
        }
    }
}

fn metric(broker: &Broker, name: &str) -> u64 {
    samples(&broker.metrics(), &format!("ringlog_{name}"))[0] as u64
}

/// Sets a cluster-wide broker setting.
fn set(client: &mut Client, name: &str, value: &str) {
    let config = incremental_alter_configs::AlterableConfig {
        name,
        config_operation: OPERATION_SET,
        value: Some(value),
    };
    let resource = incremental_alter_configs::Resource {
        resource_type: RESOURCE_BROKER,
        resource_name: "",
        configs: vec![config],
    };
    let request = incremental_alter_configs::Request { resources: vec![resource], validate_only: false };
    let body = client.call(1, &request);
    let response = incremental_alter_configs::Response::decode(1, &mut Reader::new(&body)).expect("answer");
    assert_eq!(response.responses[0].error_code, ErrorCode::None, "{name}");
}

#[test]
fn compacted_topic_reports_each_record_without_a_key_in_every_codec() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &COMPACTED), ErrorCode::None);
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut builder = BatchBuilder::new(codec);
        for key in [Some(&b"a"[..]), None, Some(b"b"), None] {
            builder.push(server::runtime::clock::now().wall.0, key, Some(b"x"), &[]);
        }
        let frame = client.produce_frame(9, "t", 0, -1, &builder.finish());
        client.send_bytes(&frame);
        let body = client.receive(produce::Request::KEY, 9, client.correlation());
        let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("an answer");
        let topic = response.responses.iter().next().expect("the topic");
        let partition = topic.partition_responses.iter().next().expect("the partition");
        assert_eq!(partition.error_code, ErrorCode::InvalidRecord, "{codec:?}");
        let told: Vec<(i32, Option<String>)> = partition
            .record_errors
            .iter()
            .map(|e| (e.batch_index, e.batch_index_error_message.as_ref().map(|m| m.to_string())))
            .collect();
        let message = Some("Compacted topic cannot accept message without key".to_owned());
        assert_eq!(told, [(1, message.clone()), (3, message)]);
    }
    assert_eq!(client.produce("t", 0, -1, &keyed(Codec::Zstd, &[("a", None)])), (ErrorCode::None, 0));
    client.create_topic("plain", 1, &[]);
    assert_eq!(client.produce("plain", 0, -1, &batch(&[b"no key"])), (ErrorCode::None, 0));
}

#[test]
fn compaction_keeps_the_latest_value_of_each_key_across_a_restart() {
    let mut broker = Broker::start(&["log.cleaner.backoff.ms=20", "admin.listen=127.0.0.1:0"]);
    let mut client = broker.client();
    for topic in ["both", "t"] {
        let mut configs = COMPACTED.to_vec();
        if topic == "both" {
            configs[0].1 = "compact,delete";
        }
        assert_eq!(client.create_topic(topic, 1, &configs), ErrorCode::None);
    }
    let codecs = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    let mut latest: BTreeMap<String, (i64, Option<Vec<u8>>)> = BTreeMap::new();
    for round in 0..120_i64 {
        let value: Vec<u8> = (0..VALUE_BYTES as i64).map(|i| ((i * (round + 7)) >> 3) as u8).collect();
        let keys: Vec<String> = (0..4).map(|i| format!("k{}", (round * 3 + i) % 10)).collect();
        let gone = round % 17 == 3;
        let records: Vec<(&str, Option<&[u8]>)> =
            keys.iter().map(|k| (k.as_str(), (!gone).then_some(&value[..]))).collect();
        // Leave most batches uncompressed, so that segment sizes do not depend on the compression ratio.
        let sent =
            keyed(if round % 8 == 0 { codecs[(round / 8 % 5) as usize] } else { Codec::None }, &records);
        let (error, base) = client.produce("t", 0, -1, &sent);
        assert_eq!((error, client.produce("both", 0, -1, &sent).0), (ErrorCode::None, ErrorCode::None));
        for (i, (key, value)) in records.iter().enumerate() {
            latest.insert((*key).to_owned(), (base + i as i64, value.map(<[u8]>::to_vec)));
        }
    }
    until("both topics are compacted", || metric(&broker, "compactions_total") >= 2);
    until("nothing is dirty", || metric(&broker, "compaction_dirty_percent_max") == 0);
    let dropped = metric(&broker, "compaction_records_dropped_total");
    assert!(dropped > 500, "{dropped} of 960 records dropped");
    assert!(
        metric(&broker, "compaction_bytes_read_total") > metric(&broker, "compaction_bytes_written_total")
    );
    assert_eq!(metric(&broker, "compaction_errors_total"), 0);

    let check = |left: &[(i64, String, Option<Vec<u8>>)]| {
        assert!(left.windows(2).all(|two| two[0].0 < two[1].0), "offsets rise");
        let mut last = BTreeMap::new();
        for (offset, key, value) in left {
            last.insert(key.clone(), (*offset, value.clone()));
        }
        assert_eq!(last, latest);
    };
    let left = read_all(&mut client, "t");
    check(&left);
    check(&read_all(&mut client, "both"));
    assert!(left.len() < 150, "{} records of 480 are left: the active segment's and ten", left.len());
    broker.restart();
    let mut client = broker.client();
    assert_eq!(read_all(&mut client, "t"), left);
    assert_eq!(client.list_offset("t", 0, -2).offset, 0, "the log still starts where it did");
    assert_eq!(client.list_offset("t", 0, -1).offset, 480);
    assert_eq!(client.produce("t", 0, -1, &keyed(Codec::None, &[("k", Some(b"v"))])), (ErrorCode::None, 480));
}

#[test]
fn cleaner_and_scrubber_limits_can_be_changed_at_runtime() {
    let settings = [
        "log.cleaner.backoff.ms=20",
        "log.cleaner.enable=false",
        "log.scrub.io.max.bytes.per.second=0",
        "admin.listen=127.0.0.1:0",
    ];
    let broker = Broker::start(&settings);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &COMPACTED), ErrorCode::None);
    let value = vec![7; 100 * VALUE_BYTES];
    for _ in 0..4 {
        let (error, _) = client.produce("t", 0, -1, &keyed(Codec::None, &[("k", Some(&value))]));
        assert_eq!(error, ErrorCode::None);
    }
    // At one byte per second, the first read uses up days of budget, so the compaction cannot finish.
    set(&mut client, "log.cleaner.io.max.bytes.per.second", "1");
    set(&mut client, "log.cleaner.enable", "true");
    until("compaction begins", || metric(&broker, "compaction_bytes_read_total") > 0);
    std::thread::sleep(Duration::from_millis(200));
    let read = metric(&broker, "compaction_bytes_read_total");
    assert!(read <= 600_000, "{read} bytes at one byte a second");
    assert_eq!(metric(&broker, "compactions_total"), 0);
    set(&mut client, "log.cleaner.io.max.bytes.per.second", "1e12");
    until("a round ends", || metric(&broker, "compactions_total") > 0);
    assert_eq!(metric(&broker, "scrub_checked_bytes"), 0, "there is none");
    set(&mut client, "log.scrub.io.max.bytes.per.second", "100000000");
    until("the scrub has read everything", || metric(&broker, "scrub_ended_ms") > 0);
}

#[test]
fn low_traffic_topic_is_compacted_after_max_compaction_lag() {
    let broker = Broker::start(&["log.cleaner.backoff.ms=20", "admin.listen=127.0.0.1:0"]);
    let mut client = broker.client();
    let configs = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "200")];
    assert_eq!(client.create_topic("quiet", 1, &configs), ErrorCode::None);
    for value in 0..50_u8 {
        let batch = keyed(Codec::None, &[("a", Some(&[value]))]);
        assert_eq!(client.produce("quiet", 0, -1, &batch), (ErrorCode::None, i64::from(value)));
    }
    // The next record rolls the segment, which by then is older than `max.compaction.lag.ms`. That record is too
    // small to fill a disk block.
    std::thread::sleep(Duration::from_millis(400));
    assert_eq!(client.produce("quiet", 0, -1, &keyed(Codec::None, &[("b", Some(b"x"))])).1, 50);
    let latest = vec![(49, "a".to_owned(), Some(vec![49])), (50, "b".to_owned(), Some(b"x".to_vec()))];
    until("the older values go", || read_all(&mut client, "quiet") == latest);
}

#[test]
fn batches_larger_than_the_pool_are_compacted() {
    const LARGE: usize = 9 * 1024 * 1024;
    let settings = ["message.max.bytes=20971520", "log.cleaner.backoff.ms=20", "admin.listen=127.0.0.1:0"];
    let broker = Broker::start(&settings);
    let mut client = broker.client();
    let configs =
        [("cleanup.policy", "compact"), ("segment.bytes", "12582912"), ("min.cleanable.dirty.ratio", "0.01")];
    assert_eq!(client.create_topic("documents", 1, &configs), ErrorCode::None);
    let documents: Vec<Vec<u8>> = (1..4).map(|fill| vec![fill; LARGE]).collect();
    // Compaction removes the small record of the first batch and the large record of the second, because later
    // records have their keys. The fourth batch rolls the segment that holds the third.
    for (small, key, document) in [("s", "a", 0), ("s", "b", 1), ("t", "b", 2), ("u", "c", 0)] {
        let batch = keyed(Codec::None, &[(small, Some(b"x")), (key, Some(&documents[document]))]);
        assert_eq!(client.produce("documents", 0, -1, &batch).0, ErrorCode::None);
    }
    let kept =
        |offset: i64, key: &str, document: usize| (offset, key.to_owned(), documents[document].clone());
    until("the older document goes", || metric(&broker, "compaction_records_dropped_total") >= 2);
    until("nothing is dirty", || metric(&broker, "compaction_dirty_percent_max") == 0);
    let left = read_all(&mut client, "documents").into_iter();
    let left: Vec<_> = left.map(|(offset, key, value)| (offset, key, value.expect("no tombstone"))).collect();
    let large: Vec<_> = left.into_iter().filter(|(.., value)| value.len() == LARGE).collect();
    assert!(large == [kept(1, "a", 0), kept(5, "b", 2), kept(7, "c", 0)], "{} documents", large.len());
    assert_eq!(metric(&broker, "compaction_errors_total"), 0);
}
