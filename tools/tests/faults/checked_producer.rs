//! An idempotent test producer that tracks its sent and acknowledged records, and checks the log against them.

#![allow(dead_code, reason = "each test file uses only part of this module")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use wire::{ApiKey, ErrorCode, Message, Reader, init_producer_id};

use crate::harness::{Client, Gone, PATIENCE, Want, produced, values};

/// Maximum number of in-flight batches per producer. The broker deduplicates only the last five.
const WINDOW: usize = 3;

/// A test producer's configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) topic: &'static str,
    pub(crate) partition: i32,
    /// Minimum value size in bytes. Values are up to 25% larger.
    pub(crate) bytes: usize,
    /// Number of keys to cycle through, or 0 for records without keys.
    pub(crate) keys: u32,
    /// Delay after each acknowledgement. This keeps the log small, because tests read it back repeatedly.
    pub(crate) rest: Duration,
    /// Whether `KAFKA_STORAGE_ERROR` is expected, because the disk may fail before the broker is killed.
    pub(crate) may_fail: bool,
}

/// An idempotent producer. Each record is sent as its own batch, with the record's number as its sequence number.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    /// Whether the broker has responded with a storage error.
    pub(crate) had_storage_error: bool,
    pub(crate) shape: Shape,
    number: usize,
    producer: i64,
    epoch: i16,
    /// The offset of each acknowledged record, indexed by record number.
    pub(crate) acknowledged: Vec<i64>,
    /// Number of records sent, whether acknowledged or not.
    pub(crate) sent: u32,
}

impl Lane {
    /// Creates a producer and obtains its producer ID.
    pub(crate) fn open(client: &mut Client, number: usize, shape: Shape) -> Lane {
        let request = init_producer_id::Request {
            transactional_id: None,
            transaction_timeout_ms: 1000,
            ..Default::default()
        };
        let body = client.call(4, &request);
        let answer = init_producer_id::Response::decode(4, &mut Reader::new(&body)).expect("an answer");
        assert_eq!(answer.error_code, ErrorCode::None);
        let (producer, epoch) = (answer.producer_id, answer.producer_epoch);
        Lane { had_storage_error: false, shape, number, producer, epoch, acknowledged: Vec::new(), sent: 0 }
    }

    fn key(&self, record: u32) -> Option<u32> {
        record.checked_rem(self.shape.keys)
    }

    fn value(&self, record: u32) -> Vec<u8> {
        let begins = format!("{}/{record}/", self.number);
        let bytes = self.shape.bytes + record as usize * 7919 % (self.shape.bytes / 4);
        // Avoid `resize`, which fills byte by byte in unoptimized builds.
        let mut value = vec![record as u8; bytes.max(begins.len())];
        value[..begins.len()].copy_from_slice(begins.as_bytes());
        value
    }

    fn frame(&self, client: &mut Client, record: u32) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(self.producer), ProducerEpoch(self.epoch), record as i32);
        let key = self.key(record).map(u32::to_be_bytes);
        let now = server::runtime::clock::now().wall.0;
        builder.push(now, key.as_ref().map(|key| &key[..]), Some(&self.value(record)), &[]);
        client.produce_frame(9, self.shape.topic, self.shape.partition, -1, &builder.finish())
    }

    fn hear(&mut self, line: &mut Client) -> Result<(), Gone> {
        let body = line.try_receive(ApiKey::Produce, 9)?;
        let (error, offset) = produced(9, body);
        if error == ErrorCode::KafkaStorageError && self.shape.may_fail {
            self.had_storage_error = true;
            return Err(Gone);
        }
        assert_eq!(error, ErrorCode::None, "{:?}", self.shape);
        self.acknowledged.push(offset);
        Ok(())
    }

    /// Produces until the connection closes, starting with the records that an earlier connection left
    /// unacknowledged.
    pub(crate) fn run(&mut self, addr: SocketAddr, acknowledged: &AtomicU64) -> Result<(), Gone> {
        let mut line = Client::try_connect(addr)?;
        for record in self.acknowledged.len() as u32..self.sent {
            let frame = self.frame(&mut line, record);
            line.try_send(&frame)?;
        }
        loop {
            while (self.sent as usize) < self.acknowledged.len() + WINDOW {
                let frame = self.frame(&mut line, self.sent);
                self.sent += 1;
                line.try_send(&frame)?;
            }
            self.hear(&mut line)?;
            acknowledged.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(self.shape.rest);
        }
    }

    /// Resends the unacknowledged records, as a client does after a broker restart. Also resends one acknowledged
    /// record and asserts that it keeps its original offset.
    pub(crate) fn resume(&mut self, addr: SocketAddr) {
        let mut line = Client::try_connect(addr).expect("a broker");
        line.stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        if let Some(&offset) = self.acknowledged.last() {
            // Check the end offset first, because resending a lost record would append it again and hide the loss.
            let end = line.list_offset(self.shape.topic, self.shape.partition, -1).offset;
            assert!(offset < end, "{:?}: {offset} was acknowledged, and the log ends at {end}", self.shape);
            let frame = self.frame(&mut line, self.acknowledged.len() as u32 - 1);
            line.try_send(&frame).expect("sent");
            self.hear(&mut line).expect("answered");
            assert_eq!(self.acknowledged.pop(), Some(offset), "{:?}: appended once more", self.shape);
        }
        while (self.acknowledged.len() as u32) < self.sent {
            let frame = self.frame(&mut line, self.acknowledged.len() as u32);
            line.try_send(&frame).expect("sent");
            self.hear(&mut line).expect("answered");
        }
    }

    /// Extracts the producer number and the record number from a value.
    fn parse(value: &[u8]) -> (usize, u32) {
        let mut parts = value.splitn(3, |&b| b == b'/').map(|part| std::str::from_utf8(part).unwrap_or(""));
        let mut next = || parts.next().expect("a part").parse::<u32>().expect("a number");
        (next() as usize, next())
    }

    /// Checks the partition's contents against this producer's acknowledgements. All sent records must have been
    /// acknowledged.
    pub(crate) fn check(&self, log: &Log) {
        let shape = self.shape;
        let mine = log.records.iter().filter_map(|(offset, value)| {
            let (lane, record) = Lane::parse(value);
            (lane == self.number).then_some((*offset, record, value))
        });
        let mut found: BTreeMap<u32, i64> = BTreeMap::new();
        for (offset, record, value) in mine {
            assert!(*value == self.value(record), "{shape:?}: the value of {record} is another");
            if let Some((last, _)) = found.last_key_value() {
                assert!(record > *last, "{shape:?}: {record} comes behind {last}, at {offset}");
            }
            found.insert(record, offset);
            assert_eq!(self.acknowledged.get(record as usize), Some(&offset), "{shape:?}: where {record} is");
        }
        for (record, &offset) in (0..).zip(&self.acknowledged) {
            // Compaction may have removed the record if a later one has the same key.
            let replaced = self.shape.keys > 0 && record + self.shape.keys < self.sent;
            let there = found.contains_key(&record) || replaced || offset < log.start;
            assert!(there, "{shape:?}: {record}, acknowledged at {offset}, is gone; start {}", log.start);
        }
    }
}

/// The contents of a partition.
#[derive(PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) start: i64,
    pub(crate) end: i64,
    records: Vec<(i64, Vec<u8>)>,
}

impl Log {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Reads a whole partition from which no records are being deleted.
    pub(crate) fn read(client: &mut Client, topic: &str, partition: i32) -> Log {
        Log::try_read(client, topic, partition).expect("the log start offset advanced during the read")
    }

    /// Reads a whole partition. Returns `None` if the log start offset overtakes the read.
    pub(crate) fn try_read(client: &mut Client, topic: &str, partition: i32) -> Option<Log> {
        let start = client.list_offset(topic, partition, -2).offset;
        let mut log =
            Log { start, end: client.list_offset(topic, partition, -1).offset, records: Vec::new() };
        let mut from = start;
        while from < log.end {
            let (error, _, bytes) = client.fetch(topic, partition, from, Want::default());
            if error == ErrorCode::OffsetOutOfRange && client.list_offset(topic, partition, -2).offset > from
            {
                return None;
            }
            assert_eq!(error, ErrorCode::None, "{topic}/{partition} at {from} of {start}..{}", log.end);
            let records = values(&bytes);
            // Compaction can leave batches without any records.
            let next = records.last().map(|(offset, _)| offset + 1).max(batches_end(&bytes));
            from = next.unwrap_or_else(|| panic!("{topic}/{partition}: nothing at {from} of {}", log.end));
            log.records.extend(records);
        }
        Some(log)
    }
}

/// Returns the offset after the last batch in `bytes`.
fn batches_end(mut bytes: &[u8]) -> Option<i64> {
    let mut end = None;
    while let Some(header) = base::record::BatchHeader::peek(bytes) {
        end = Some(header.last_offset().0 + 1);
        bytes = &bytes[header.total_bytes().expect("a batch")..];
    }
    end
}
