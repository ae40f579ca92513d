//! The client side of a share session (KIP-932), for seeded runs and scripted tests.

use std::ops::RangeInclusive;

use uuid::Uuid;
use wire::{ApiKey, ErrorCode, Message, Reader, share_acknowledge, share_fetch};

use crate::node::Connection;

const VERSION: i16 = 2;

/// The session epoch that closes a session.
pub const CLOSE_EPOCH: i32 = -1;

/// Acknowledges an offset that has no record.
pub const GAP: i8 = 0;
/// Acknowledges a processed record.
pub const ACCEPT: i8 = 1;
/// Makes a record available again.
pub const RELEASE: i8 = 2;
/// Archives a record without processing it.
pub const REJECT: i8 = 3;
/// Extends a record's lock.
pub const RENEW: i8 = 4;

/// A topic ID and a partition index.
pub type TopicPartition = (Uuid, i32);

/// A range of offsets with either one acknowledgement type for the whole range, or one type per offset.
pub type Ack = (RangeInclusive<i64>, Vec<i8>);

/// Acknowledges all of `offsets` with one type.
#[must_use]
pub fn ack(offsets: RangeInclusive<i64>, kind: i8) -> Ack {
    (offsets, vec![kind])
}

/// A ShareFetch or ShareAcknowledge response.
#[derive(Debug)]
pub struct ShareResponse {
    /// The error of the whole request.
    pub error: ErrorCode,
    /// The partitions in the order of the response.
    pub partitions: Vec<PartitionResponse>,
}

/// One partition of a [`ShareResponse`].
#[derive(Debug, Default)]
pub struct PartitionResponse {
    /// The partition that this response is for.
    pub partition: TopicPartition,
    /// The result of the fetch.
    pub fetch_error: ErrorCode,
    /// The result of the acknowledgements.
    pub ack_error: ErrorCode,
    /// The acquired offsets with their delivery count.
    pub acquired: Vec<(RangeInclusive<i64>, i16)>,
    /// The record batches.
    pub records: Vec<u8>,
}

impl ShareResponse {
    /// Returns the first error in the response: the top-level error, or else a partition's acknowledgement or fetch
    /// error.
    #[must_use]
    pub fn first_error(&self) -> ErrorCode {
        let partitions = self.partitions.iter().flat_map(|data| [data.ack_error, data.fetch_error]);
        [self.error]
            .into_iter()
            .chain(partitions)
            .find(|code| *code != ErrorCode::None)
            .unwrap_or(ErrorCode::None)
    }

    /// Each acquired offset with its delivery count.
    #[must_use]
    pub fn deliveries(&self) -> Vec<(i64, i16)> {
        self.partitions.iter().flat_map(PartitionResponse::deliveries).collect()
    }
}

impl PartitionResponse {
    /// Each acquired offset with its delivery count.
    pub fn deliveries(&self) -> impl Iterator<Item = (i64, i16)> {
        self.acquired.iter().flat_map(|(offsets, count)| offsets.clone().map(|offset| (offset, *count)))
    }
}

/// One member's share session with one broker. Each request is sent immediately, and its future yields `None` if the
/// connection closes.
pub struct ShareSession {
    connection: Connection,
    group: String,
    member: String,
    /// The epoch of the next request. Every request increments it.
    pub epoch: i32,
    /// How long a fetch waits for records.
    pub max_wait_ms: i32,
    /// The bytes that a fetch waits for.
    pub min_bytes: i32,
    /// The byte limit of a fetch.
    pub max_bytes: i32,
    /// The record limit of a fetch.
    pub max_records: i32,
    /// Whether `max_records` is strict (KIP-1206).
    pub record_limit: bool,
}

impl ShareSession {
    /// Prepares a session, which the first fetch opens.
    #[must_use]
    pub fn new(connection: Connection, group: &str, member: &str) -> ShareSession {
        ShareSession {
            connection,
            group: group.to_owned(),
            member: member.to_owned(),
            epoch: 0,
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            record_limit: false,
        }
    }

    /// Sends a ShareFetch. If it renews a lock, it requests no records, as KIP-1222 requires.
    pub fn fetch(
        &mut self,
        partitions: &[(TopicPartition, Vec<Ack>)],
    ) -> impl Future<Output = Option<ShareResponse>> + use<> {
        let is_renew_ack = renews(partitions);
        let unless_renewing = |value| if is_renew_ack { 0 } else { value };
        let topics = partitions.chunk_by(|a, b| a.0.0 == b.0.0).map(|topic| {
            let partitions = topic.iter().map(|((_, index), acks)| share_fetch::FetchPartition {
                partition_index: *index,
                acknowledgement_batches: batches(acks),
            });
            share_fetch::FetchTopic { topic_id: topic[0].0.0, partitions: partitions.collect() }
        });
        let request = share_fetch::Request {
            group_id: Some(&self.group),
            member_id: Some(&self.member),
            share_session_epoch: self.epoch,
            max_wait_ms: unless_renewing(self.max_wait_ms),
            min_bytes: unless_renewing(self.min_bytes),
            max_bytes: unless_renewing(self.max_bytes),
            max_records: unless_renewing(self.max_records),
            batch_size: unless_renewing(self.max_records),
            share_acquire_mode: self.record_limit.into(),
            is_renew_ack,
            topics: topics.collect(),
            forgotten_topics_data: Vec::new(),
        };
        self.connection.send(VERSION, &request);
        self.response(ApiKey::ShareFetch, decode_fetch)
    }

    /// Sends a ShareAcknowledge.
    pub fn acknowledge(
        &mut self,
        partitions: &[(TopicPartition, Vec<Ack>)],
    ) -> impl Future<Output = Option<ShareResponse>> + use<> {
        let topics = partitions.chunk_by(|a, b| a.0.0 == b.0.0).map(|topic| {
            let partitions = topic.iter().map(|((_, index), acks)| share_acknowledge::AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: batches(acks),
            });
            share_acknowledge::AcknowledgeTopic { topic_id: topic[0].0.0, partitions: partitions.collect() }
        });
        let request = share_acknowledge::Request {
            group_id: Some(&self.group),
            member_id: Some(&self.member),
            share_session_epoch: self.epoch,
            is_renew_ack: renews(partitions),
            topics: topics.collect(),
        };
        self.connection.send(VERSION, &request);
        self.response(ApiKey::ShareAcknowledge, decode_acknowledge)
    }

    fn response(
        &mut self,
        key: ApiKey,
        decode: fn(&[u8]) -> ShareResponse,
    ) -> impl Future<Output = Option<ShareResponse>> + use<> {
        self.epoch += 1;
        let mut connection = self.connection.clone();
        async move { Some(decode(&connection.receive(key, VERSION, connection.correlation()).await.ok()?)) }
    }

    /// Closes the connection without closing the session first.
    pub fn disconnect(self) {
        self.connection.close();
    }
}

fn renews(partitions: &[(TopicPartition, Vec<Ack>)]) -> bool {
    partitions.iter().flat_map(|(_, acks)| acks).any(|(_, kinds)| kinds.contains(&RENEW))
}

fn batches(acks: &[Ack]) -> Vec<share_fetch::AcknowledgementBatch> {
    let batch = |(offsets, kinds): &Ack| share_fetch::AcknowledgementBatch {
        first_offset: *offsets.start(),
        last_offset: *offsets.end(),
        acknowledge_types: kinds.clone(),
    };
    acks.iter().map(batch).collect()
}

fn decode_fetch(body: &[u8]) -> ShareResponse {
    let response = share_fetch::Response::decode(VERSION, &mut Reader::new(body)).expect("a valid response");
    let range =
        |range: &share_fetch::AcquiredRecords| (range.first_offset..=range.last_offset, range.delivery_count);
    let partitions = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |data| PartitionResponse {
            partition: (topic.topic_id, data.partition_index),
            fetch_error: data.error_code,
            ack_error: data.acknowledge_error_code,
            acquired: data.acquired_records.iter().map(range).collect(),
            records: data.records.as_bytes().unwrap_or_default().to_vec(),
        })
    });
    ShareResponse { error: response.error_code, partitions: partitions.collect() }
}

fn decode_acknowledge(body: &[u8]) -> ShareResponse {
    let response =
        share_acknowledge::Response::decode(VERSION, &mut Reader::new(body)).expect("a valid response");
    let partitions = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |data| PartitionResponse {
            partition: (topic.topic_id, data.partition_index),
            ack_error: data.error_code,
            ..Default::default()
        })
    });
    ShareResponse { error: response.error_code, partitions: partitions.collect() }
}
