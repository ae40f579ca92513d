//! Fetch requests to one replica, and their responses as a consumer decodes them.

use base::Offset;
use base::record::{BatchHeader, EndMarker, HEADER_BYTES, Records};
use sim_machine::random::Random;
use storage::log::AbortedTxn;
use wire::{ErrorCode, List, Message, Reader, fetch};

use super::brokers::Brokers;
use super::ledger::Partition;
use crate::run::transactions::consumer::committed;

/// The last version that identifies topics by name.
const VERSION: i16 = 12;

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IsolationLevel {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Which replica to read, and how.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchPosition {
    pub(super) broker: usize,
    pub(super) leader_epoch: i32,
    pub(super) offset: i64,
    pub(super) isolation: IsolationLevel,
}

/// A record that a consumer would hand to its application.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ConsumedRecord {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) timestamp: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    /// The record ID from the record's first header. A header is used because tombstones have no value.
    pub(super) id: Option<usize>,
}

/// The contents of one response, or of consecutive responses.
#[derive(Default)]
pub(super) struct FetchedRange {
    /// The batches as they were served.
    pub(super) bytes: Vec<u8>,
    pub(super) records: Vec<ConsumedRecord>,
    /// Offsets of transaction markers.
    pub(super) markers: Vec<i64>,
    /// The offset to fetch next.
    pub(super) next: i64,
    /// The log start offset that a single response reported.
    pub(super) log_start: i64,
}

/// Sends one Fetch. The inner error is the broker's error code; the outer one is a protocol violation.
pub(super) async fn fetch(
    brokers: &Brokers,
    partition: &Partition,
    position: FetchPosition,
    random: &mut Random,
) -> Result<Result<FetchedRange, ErrorCode>, String> {
    let Some(mut connection) = brokers.connect(position.broker, random) else {
        return Ok(Err(ErrorCode::RequestTimedOut));
    };
    let partitions = [fetch::Partition {
        partition: partition.index,
        current_leader_epoch: position.leader_epoch,
        fetch_offset: position.offset,
        partition_max_bytes: 1 << random.within(8..20),
        ..Default::default()
    }];
    let topics =
        [fetch::Topic { topic: &partition.topic, partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request {
        max_wait_ms: random.within(1..100) as i32,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation_level: position.isolation as i8,
        topics: List::of(&topics),
        ..Default::default()
    };
    let is_remote = brokers.is_remote(position.broker, partition, position.offset);
    let body = brokers.call(&mut connection, VERSION, &request).await;
    connection.close();
    let Some(body) = body else { return Ok(Err(ErrorCode::RequestTimedOut)) };
    let response = fetch::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let topic = response.responses.iter().next().ok_or("the Fetch response lacks the topic")?;
    let data = topic.partitions.iter().next().ok_or("the Fetch response lacks the partition")?;
    if data.error_code != ErrorCode::None {
        return Ok(Err(data.error_code));
    }
    let aborted = data.aborted_transactions.iter().flatten().map(|txn| AbortedTxn {
        producer: txn.producer_id,
        first: Offset(txn.first_offset),
        last: Offset::ZERO,
        last_stable: Offset::ZERO,
    });
    let aborted: Vec<AbortedTxn> = aborted.collect();
    let mut range = decode(data.records.as_bytes().unwrap_or_default(), &aborted, position.offset)?;
    range.log_start = data.log_start_offset;
    brokers.story.borrow_mut().remote_reads += u64::from(is_remote && !range.bytes.is_empty());
    let limit = match position.isolation {
        IsolationLevel::ReadUncommitted => data.high_watermark,
        IsolationLevel::ReadCommitted => data.last_stable_offset,
    };
    if range.next > limit.max(position.offset) {
        return Err(format!("{position:?} returned offsets up to {}, beyond its limit {limit}", range.next));
    }
    Ok(Ok(range))
}

pub(super) fn decode(bytes: &[u8], aborted: &[AbortedTxn], from: i64) -> Result<FetchedRange, String> {
    let (visible, next) = committed(bytes, aborted)?;
    let mut range = FetchedRange { bytes: bytes.to_vec(), next: next.unwrap_or(from), ..Default::default() };
    for (header, payload) in split_batches(bytes) {
        if header.attributes().is_control() && header.record_count() > 0 {
            range.markers.push(header.base_offset().0);
        }
        if visible.binary_search(&(header.base_offset().0, header.crc())).is_err() {
            continue;
        }
        for record in Records::of(header, payload) {
            let mut record = record.map_err(|error| error.to_string())?;
            let id = record.headers.next().and_then(|header| header.value?.try_into().ok());
            range.records.extend((record.offset.0 >= from).then(|| ConsumedRecord {
                offset: record.offset.0,
                leader_epoch: header.leader_epoch().0,
                timestamp: record.timestamp,
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                id: id.map(|id| u64::from_be_bytes(id) as usize),
            }));
        }
    }
    Ok(range)
}

pub(super) fn split_batches(mut bytes: &[u8]) -> impl Iterator<Item = (&BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = BatchHeader::peek(bytes)?;
        let (batch, rest) = bytes.split_at_checked(header.total_bytes()?)?;
        bytes = rest;
        Some((header, &batch[HEADER_BYTES..]))
    })
}

impl FetchedRange {
    /// Appends the next response.
    pub(super) fn extend(&mut self, next: FetchedRange) {
        self.bytes.extend(next.bytes);
        self.records.extend(next.records);
        self.markers.extend(next.markers);
        self.next = next.next;
    }

    /// Lists the batches for a failure message.
    pub(super) fn describe(&self) -> String {
        let batches = split_batches(&self.bytes).map(|(header, payload)| {
            let marker = header.attributes().is_control().then(|| EndMarker::read(header, payload)).flatten();
            let contents = match marker {
                Some(marker) => (if marker.committed { "commit" } else { "abort" }).to_owned(),
                None => format!("{} records", header.record_count()),
            };
            let (first, next) = (header.base_offset(), header.next_offset());
            format!("{first}..{next} of {}/{}: {contents}", header.producer_id(), header.producer_epoch())
        });
        batches.collect::<Vec<_>>().join(", ")
    }
}
