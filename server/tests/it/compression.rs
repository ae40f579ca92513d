//! Tests compressed batches. The broker must reject any that a consumer could not read, and must apply the topic's
//! `compression.type`.

use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, compress};
use base::{ProducerEpoch, ProducerId};
use wire::{ApiKey, ErrorCode, Message, Reader, produce};

use crate::harness::{Broker, Client, records};

const PACKED: [(&str, Codec); 4] =
    [("gzip", Codec::Gzip), ("snappy", Codec::Snappy), ("lz4", Codec::Lz4), ("zstd", Codec::Zstd)];

/// The record counts of a small batch and a large batch. The small batch is validated on the connection's core, and
/// the large one on a helper thread.
const SIZES: [usize; 2] = [3, 3000];

/// Returns a moderately compressible value that differs for each number.
fn value(number: usize) -> Vec<u8> {
    (0..12_u32)
        .flat_map(|n| format!("{} ", n.wrapping_mul(2_654_435_761 ^ number as u32)).into_bytes())
        .collect()
}

fn now() -> i64 {
    server::runtime::clock::now().wall.0
}

fn builder(codec: Codec, numbers: std::ops::Range<usize>) -> BatchBuilder {
    let mut builder = BatchBuilder::new(codec);
    numbers.for_each(|i| builder.push(now(), Some(b"key"), Some(&value(i)), &[]));
    builder
}

/// Builds a batch, applies `changes` to its uncompressed bytes, compresses it, and fixes its length and checksum.
fn spoilt(codec: Codec, records: usize, changes: &[(usize, &[u8])]) -> Vec<u8> {
    let mut plain = builder(Codec::None, 0..records).finish();
    for (at, bytes) in changes {
        plain[*at..at + bytes.len()].copy_from_slice(bytes);
    }
    let mut batch = plain[..HEADER_BYTES].to_vec();
    batch[22] |= builder(codec, 0..1).finish()[22] & 7;
    compress(codec, &plain[HEADER_BYTES..], &mut batch);
    seal(&mut batch);
    batch
}

fn seal(batch: &mut [u8]) {
    let length = (batch.len() - 12) as i32;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Produces a batch. Returns the error code, base offset, log append time, and the indexes of the rejected records.
fn told(client: &mut Client, topic: &str, batch: &[u8]) -> (ErrorCode, i64, i64, Vec<i32>) {
    client.send_produce(9, topic, 0, -1, batch);
    let body = client.receive(ApiKey::Produce, 9, client.correlation());
    let response = produce::Response::decode(9, &mut Reader::new(&body)).unwrap();
    let topic = response.responses.iter().next().unwrap();
    let partition = topic.partition_responses.iter().next().unwrap();
    let blamed = partition.record_errors.iter().map(|r| r.batch_index).collect();
    (partition.error_code, partition.base_offset, partition.log_append_time_ms, blamed)
}

#[track_caller]
fn refused(client: &mut Client, batch: &[u8], code: ErrorCode, blamed: &[i32]) {
    assert_eq!(told(client, "t", batch), (code, -1, -1, blamed.to_vec()));
    assert_eq!(client.list_offset("t", 0, -1).offset, 0, "nothing of it was kept");
}

#[test]
fn compressed_batches_that_consumers_could_not_read_are_rejected() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    for (name, codec) in PACKED {
        for count in SIZES {
            eprintln!("{name}, {count} records");
            let mut cut = spoilt(codec, count, &[]);
            cut.truncate(cut.len() - 9);
            seal(&mut cut);
            refused(&mut client, &cut, ErrorCode::CorruptMessage, &[]);

            let more = (count as i32 + 1).to_be_bytes();
            let lie = spoilt(codec, count, &[(23, &(count as i32).to_be_bytes()), (57, &more)]);
            refused(&mut client, &lie, ErrorCode::InvalidRecord, &[count as i32]);
            let fewer = (count as i32 - 1).to_be_bytes();
            let lie = spoilt(codec, count, &[(23, &(count as i32 - 2).to_be_bytes()), (57, &fewer)]);
            refused(&mut client, &lie, ErrorCode::InvalidRecord, &[count as i32 - 1]);
            // Corrupt the first record's offset delta, which follows its two-byte length, its attributes and its
            // timestamp delta.
            refused(&mut client, &spoilt(codec, count, &[(65, &[4])]), ErrorCode::InvalidRecord, &[0]);
            // All records are two hours in the future, but the header's maximum timestamp is the current time.
            let ahead = now() + 2 * 3_600_000;
            let late = spoilt(codec, count, &[(27, &ahead.to_be_bytes()), (35, &now().to_be_bytes())]);
            let (code, _, _, blamed) = told(&mut client, "t", &late);
            assert_eq!((code, blamed[0]), (ErrorCode::InvalidTimestamp, 0));
        }
    }
    assert_eq!(client.list_offset("t", 0, -1).offset, 0);
}

#[test]
fn decompression_bomb_is_rejected_and_the_broker_keeps_serving() {
    let broker = Broker::start(&["message.max.bytes=8388608"]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[("cleanup.policy", "compact")]), ErrorCode::None);
    for (name, codec) in PACKED {
        let mut bomb = BatchBuilder::new(codec);
        bomb.push(now(), Some(b"key"), Some(&vec![0; 129 << 20]), &[]);
        eprintln!("{name}");
        refused(&mut client, &bomb.finish(), ErrorCode::MessageTooLarge, &[]);
    }
    assert_eq!(client.produce("t", 0, -1, &builder(Codec::Zstd, 0..3).finish()), (ErrorCode::None, 0));
}

#[test]
fn wrong_max_timestamp_is_corrected() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for (topic, codec) in PACKED {
        assert_eq!(client.create_topic(topic, 1, &[]), ErrorCode::None);
        for count in SIZES {
            let batch = spoilt(codec, count, &[(35, &5_i64.to_be_bytes())]);
            assert_eq!(told(&mut client, topic, &batch).0, ErrorCode::None);
        }
        for batch in client.batches(topic, 0) {
            let header = BatchHeader::peek(&batch).unwrap();
            assert!(header.max_timestamp() >= header.base_timestamp(), "{topic}");
        }
    }
}

#[test]
fn batches_are_stored_with_the_topics_compression_type() {
    let broker = Broker::start(&["compression.type=lz4", "message.max.bytes=4000000"]);
    let mut client = broker.client();
    let types = [("uncompressed", Codec::None), ("producer", Codec::None)];
    for (topic, codec) in PACKED.into_iter().chain(types) {
        // The `lz4` topic has no override, so the broker's default applies.
        let asks = [("compression.type", topic)];
        let configs = if topic == "lz4" { &[][..] } else { &asks[..] };
        assert_eq!(client.create_topic(topic, 1, configs), ErrorCode::None);
        let (mut sent, mut codecs) = (0, Vec::new());
        for count in SIZES {
            for from in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                let batch = builder(from, sent..sent + count).finish();
                assert_eq!(client.produce(topic, 0, -1, &batch), (ErrorCode::None, sent as i64), "{from:?}");
                sent += count;
                codecs.push(if topic == "producer" { from } else { codec });
            }
        }
        let batches = client.batches(topic, 0);
        let has: Vec<_> =
            batches.iter().map(|b| BatchHeader::peek(b).unwrap().attributes().codec().unwrap()).collect();
        assert_eq!(has, codecs, "{topic}");
        let expected: Vec<_> = (0..sent).map(|i| (i as i64, value(i))).collect();
        assert!(records(&batches) == expected, "{topic}: other records came back");
    }
}

#[test]
fn batch_that_exceeds_the_size_limit_after_recompression_is_rejected() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let settings = [("compression.type", "uncompressed"), ("max.message.bytes", "100000")];
    assert_eq!(client.create_topic("t", 1, &settings), ErrorCode::None);
    let mut zeros = BatchBuilder::new(Codec::Zstd);
    zeros.push(now(), None, Some(&[0; 100_000]), &[]);
    refused(&mut client, &zeros.finish(), ErrorCode::MessageTooLarge, &[]);
}

#[test]
fn recompression_preserves_the_order_of_an_idempotent_producer() {
    // Use two cores, so that one partition is on the connection's core and one is not.
    let broker = Broker::start_on("0,1", &["compression.type=zstd"]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 2, &[]), ErrorCode::None);
    // Pipeline a mix of large and small batches. The small ones skip the helper thread, so they could overtake the
    // others.
    let sizes = [3000, 1, 2000, 2, 1000, 1, 1, 3000, 1, 5];
    let mut batches = Vec::new();
    let mut sequence = 0;
    for size in sizes {
        let mut builder = builder(Codec::Lz4, sequence..sequence + size);
        builder.set_producer(ProducerId(9), ProducerEpoch(0), sequence as i32);
        batches.push((sequence as i64, builder.finish()));
        sequence += size;
    }
    for partition in 0..2 {
        let first = client.correlation() + 1;
        batches.iter().for_each(|(_, batch)| client.send_produce(9, "t", partition, -1, batch));
        for (correlation, (offset, _)) in (first..).zip(&batches) {
            let body = client.receive(ApiKey::Produce, 9, correlation);
            assert_eq!(crate::harness::produced(9, &body), (ErrorCode::None, *offset));
        }
        for (offset, batch) in &batches[batches.len() - 5..] {
            assert_eq!(client.produce("t", partition, -1, batch), (ErrorCode::None, *offset), "a retry");
        }
        assert_eq!(client.list_offset("t", partition, -1).offset, sequence as i64);
    }
    let expected: Vec<_> = (0..sequence).map(|i| (i as i64, value(i))).collect();
    assert!(records(&client.batches("t", 0)) == expected);
}

#[test]
fn retried_batch_returns_its_original_log_append_time() {
    let mut broker = Broker::start_on("0,1", &["log.message.timestamp.type=LogAppendTime"]);
    let mut client = broker.client();
    // At least one of these topics is on a different core than the connection.
    for topic in ["t", "u", "v", "w"] {
        assert_eq!(client.create_topic(topic, 1, &[]), ErrorCode::None);
    }
    assert_eq!(
        client.create_topic("created", 1, &[("message.timestamp.type", "CreateTime")]),
        ErrorCode::None
    );
    let mut builder = builder(Codec::None, 0..2);
    builder.set_producer(ProducerId(9), ProducerEpoch(0), 0);
    let batch = builder.finish();
    let first = ["t", "u", "v", "w"].map(|topic| told(&mut client, topic, &batch));
    assert_eq!(told(&mut client, "created", &batch).2, -1);
    for _ in 0..2 {
        std::thread::sleep(Duration::from_millis(5));
        for (topic, first) in ["t", "u", "v", "w"].into_iter().zip(&first) {
            assert!(first.2 > 0);
            assert_eq!(&told(&mut client, topic, &batch), first, "{topic}");
        }
        assert_eq!(told(&mut client, "created", &batch).2, -1, "its records have their producer's time");
        broker.restart();
        client = broker.client();
    }
}
