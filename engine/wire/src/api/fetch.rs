//! Fetch (1): the hot path for consumers. A decoded request or response is a view of its frame. Responses are
//! streamed through [`ResponseWriter`], which leaves a splice (a gap) for each partition's records.

use std::borrow::Cow;

use uuid::Uuid;

use super::topics::Topics;
use super::{LeaderIdAndEpoch, NodeEndpoint};
use crate::codec::{Field, List, Records, Shape, Writer};
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The node ID of the fetching follower, or -1 for a consumer.
        0..=14 => replica_id: i32 = -1;
        /// How long to wait for `min_bytes`, in ms.
        0.. => max_wait_ms: i32;
        /// The minimum number of bytes to wait for.
        0.. => min_bytes: i32;
        /// The maximum response size in bytes. The first batch is returned in full even if it is larger.
        3.. => max_bytes: i32 = i32::MAX;
        /// The isolation level: 0 for `read_uncommitted`, 1 for `read_committed`.
        4.. => isolation_level: i8;
        /// The fetch session ID, or 0 for none.
        7.. => session_id: i32;
        /// The session epoch: 0 opens a session, and -1 closes it or fetches without one.
        7.. => session_epoch: i32 = -1;
        /// The topics, in the order in which they are to be served.
        0.. => topics: List<'a, Topic<'a>>;
        /// Topics to drop from the session.
        7.. => forgotten_topics_data: List<'a, ForgottenTopic<'a>>;
        /// The consumer's rack, empty for none.
        11.. => rack_id: &'a str;
    }
    tags {
        /// The cluster ID that a follower expects.
        0, 12.. => cluster_id: Option<&'a str>;
        /// The identity of the fetching follower.
        1, 15.. => replica_state: ReplicaState;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::Fetch;
}

message! {
    /// The identity of a fetching follower.
    pub struct ReplicaState {
        /// Node id, -1 for a consumer.
        15.. => replica_id: i32 = -1;
        /// Broker epoch, -1 for none.
        15.. => replica_epoch: i64 = -1;
    }
}

message! {
    /// A topic to fetch.
    pub struct Topic<'a> {
        /// The topic name.
        0..=12 => topic: &'a str;
        /// The topic ID.
        13.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: List<'a, Partition>;
    }
}

message! {
    /// A partition to fetch.
    pub struct Partition {
        /// The partition index.
        0.. => partition: i32;
        /// The client's current leader epoch, or -1 to skip the check.
        9.. => current_leader_epoch: i32 = -1;
        /// The offset to start from.
        0.. => fetch_offset: i64;
        /// Epoch of the last record that was fetched, -1 for none.
        12.. => last_fetched_epoch: i32 = -1;
        /// The follower's log start offset, or -1 for a consumer.
        5.. => log_start_offset: i64 = -1;
        /// The maximum number of bytes to return for this partition.
        0.. => partition_max_bytes: i32;
    }
    tags {
        /// The follower's directory ID.
        0, 17.. => replica_directory_id: Uuid;
        /// The follower's high watermark, or -1 if unknown (KIP-1166). Consumers do not set it.
        1, 18.. => high_watermark: i64 = i64::MAX;
    }
}

message! {
    /// A topic to drop from the session.
    pub struct ForgottenTopic<'a> {
        /// The topic name.
        7..=12 => topic: &'a str;
        /// The topic ID.
        13.. => topic_id: Uuid;
        /// The partitions.
        7.. => partitions: List<'a, i32>;
    }
}

message! {
    /// The response. When decoded, it is a view of the frame.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The top-level error code, for fetch session and topic ID errors.
        7.. => error_code: ErrorCode;
        /// The fetch session ID, or 0 for none.
        7.. => session_id: i32;
        /// The topics.
        0.. => responses: List<'a, TopicResponse<'a>>;
    }
    tags {
        /// The addresses of the leaders named in the partitions' `current_leader` fields.
        0, 16.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::Fetch;
}

message! {
    /// Records of a topic.
    pub struct TopicResponse<'a> {
        /// The topic name.
        0..=12 => topic: Cow<'a, str>;
        /// The topic ID.
        13.. => topic_id: Uuid;
        /// The partitions.
        0.. => partitions: List<'a, PartitionData<'a>>;
    }
}

message! {
    /// Records of a partition.
    pub struct PartitionData<'a> {
        /// The partition index.
        0.. => partition_index: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The high watermark, -1 on error.
        0.. => high_watermark: i64;
        /// The last stable offset, -1 on error.
        4.. => last_stable_offset: i64 = -1;
        /// The log start offset, or -1 on error.
        5.. => log_start_offset: i64 = -1;
        /// Aborted transactions in the range, ascending; null for read uncommitted.
        4.. => aborted_transactions: Option<Vec<AbortedTransaction>> = Some(Vec::new());
        /// The node ID of a closer replica to read from, or -1 for none.
        11.. => preferred_read_replica: i32 = -1;
        /// The record batches. The last one may be truncated.
        0.. => records: Records<'a>;
    }
    tags {
        /// The epoch and offset at which the client's log diverges from the leader's.
        0, 12.. => diverging_epoch: EpochEndOffset;
        /// The current leader, set with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH.
        1, 12.. => current_leader: LeaderIdAndEpoch;
        /// The snapshot to fetch instead of records. Used only within a KRaft quorum.
        2, 12.. => snapshot_id: SnapshotId;
    }
}

message! {
    /// A transaction that was aborted.
    pub struct AbortedTransaction {
        /// The producer ID.
        4.. => producer_id: i64;
        /// The first offset of the transaction.
        4.. => first_offset: i64;
    }
}

message! {
    /// The end of an epoch in the leader's log. The default, -1 and -1, means none.
    pub struct EpochEndOffset {
        /// The leader epoch.
        12.. => epoch: i32 = -1;
        /// The offset after the epoch's last record.
        12.. => end_offset: i64 = -1;
    }
}

message! {
    /// A snapshot. The default, -1 and -1, means none.
    pub struct SnapshotId {
        /// The offset after the snapshot's last record.
        0.. => end_offset: i64 = -1;
        /// The snapshot's epoch.
        0.. => epoch: i32 = -1;
    }
}

message! {
    /// The response fields that precede the topics.
    pub struct ResponseStart {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The top-level error code.
        7.. => error_code: ErrorCode;
        /// The fetch session ID, or 0 for none.
        7.. => session_id: i32;
    }
}

/// Streams a response body. Write each topic followed by its partitions, then call [`finish`](Self::finish).
///
/// The [`Writer`] gets one splice for each partition that has records, in order.
///
/// # Panics
/// Any method panics if the number of topics or partitions differs from the declared count.
#[derive(Debug)]
#[must_use = "the response ends with `finish`"]
pub struct ResponseWriter<'w> {
    w: &'w mut Writer,
    shape: Shape,
    nesting: Topics,
}

impl<'w> ResponseWriter<'w> {
    /// Starts a response body with `topics` topics. `version` must be supported.
    pub fn new(version: i16, start: &ResponseStart, topics: usize, w: &'w mut Writer) -> Self {
        let shape = ApiKey::Fetch.shape(version).expect("the API version is supported");
        // On the wire these fields belong directly to the body, so they have no tagged fields of their own.
        start.write(w, Shape { flexible: false, ..shape });
        let nesting = Topics::begin(topics, shape, w);
        Self { w, shape, nesting }
    }

    /// Starts a topic. It is identified by name below version 13, and by ID from version 13.
    pub fn topic(&mut self, name: &str, topic_id: Uuid, partitions: usize) {
        if self.shape.version >= 13 {
            self.w.uuid(topic_id);
        } else {
            self.w.string(Some(name), self.shape);
        }
        self.nesting.topic(partitions, self.w);
    }

    /// Writes a partition. Its records must be [`Records::Splice`], null or empty.
    pub fn partition(&mut self, partition: &PartitionData<'_>) {
        partition.write(self.w, self.shape);
        self.nesting.partition(self.w);
    }

    /// Writes a partition that has no records and no error, as most partitions of a full response do. This is a
    /// faster form of [`Self::partition`]. `offsets` are the high watermark, last stable offset and log start offset.
    pub fn idle_partition(&mut self, index: i32, offsets: [i64; 3], is_read_committed: bool) {
        let [high_watermark, last_stable_offset, log_start_offset] = offsets;
        if !self.shape.flexible {
            return self.partition(&PartitionData {
                partition_index: index,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                aborted_transactions: is_read_committed.then(Vec::new),
                ..PartitionData::default()
            });
        }
        let mut bytes = [0; 37];
        bytes[..4].copy_from_slice(&index.to_be_bytes());
        bytes[6..14].copy_from_slice(&high_watermark.to_be_bytes());
        bytes[14..22].copy_from_slice(&last_stable_offset.to_be_bytes());
        bytes[22..30].copy_from_slice(&log_start_offset.to_be_bytes());
        // Empty or null aborted transactions, no preferred replica, empty records and no tags.
        bytes[30..].copy_from_slice(&[u8::from(is_read_committed), 0xff, 0xff, 0xff, 0xff, 1, 0]);
        self.w.raw(&bytes);
        self.nesting.partition(self.w);
    }

    /// Ends the body.
    pub fn finish(self, end: &ResponseEnd<'_>) {
        self.nesting.end();
        end.write(self.w, self.shape);
    }
}

message! {
    /// The response fields that follow the topics.
    pub struct ResponseEnd<'a> {
    }
    tags {
        /// The addresses of the leaders named in the partitions' `current_leader` fields.
        0, 16.. => node_endpoints: Vec<NodeEndpoint<'a>>;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(version: i16, write: impl Fn(&mut ResponseWriter<'_>)) -> Vec<u8> {
        let mut writer = Writer::new();
        let mut body = ResponseWriter::new(version, &ResponseStart::default(), 1, &mut writer);
        body.topic("t", Uuid::nil(), 1);
        write(&mut body);
        body.finish(&ResponseEnd::default());
        writer.into_head()
    }

    #[test]
    fn an_idle_partition_has_the_general_encoding_in_every_version() {
        for version in (0..100).filter(|version| ApiKey::Fetch.shape(*version).is_ok()) {
            for is_read_committed in [false, true] {
                let data = PartitionData {
                    partition_index: 7,
                    high_watermark: 900,
                    last_stable_offset: 800,
                    log_start_offset: 300,
                    aborted_transactions: is_read_committed.then(Vec::new),
                    ..PartitionData::default()
                };
                let idle = encode(version, |body| body.idle_partition(7, [900, 800, 300], is_read_committed));
                assert_eq!(idle, encode(version, |body| body.partition(&data)), "version {version}");
            }
        }
    }
}
