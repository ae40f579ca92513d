//! Inter-broker messages. They go from core 0 to core 0 unless noted otherwise. `rpc_codec` implements this format:
//!
//! | u8 kind | message | fields |
//! |---|---|---|
//! | 1 | `Quorum` | a Raft [message](cluster::quorum::RaftMessage) |
//! | 2 | `Propose` | u64 request id · u64 index, u64 term of the base entry · records, as in a log entry |
//! | 3 | `ProposeResponse` | u64 request id · u8 result · u64 index |
//! | 4, 5 | `Replicate`, `ReplicateResponse` | see [`cluster::replica`]; between any cores |
//! | 6 | `DiskProblem` | u8: 0 failed, 1 slow |
//! | 7, 8 | `Repair`, `RepairResponse` | see [`cluster::replica`]; between any cores |
//! | 9 | `AnnounceAddress` | string host, u16 port |
//! | 10 | `FetchMetadata` | u64 request id · u64 index, u64 term of the sender's last committed entry |
//! | 11 | `FetchMetadataResponse` | u64 request id · i32 active controller or −1 · list of i32 voters · u8 tag · if 0: list of {u64 index, u64 term, u32 length, records} · if 1: snapshot bytes |
//! | 12 | `Candidacy` | u8 may vote · u64 index of the sender's metadata |
//! | 13 | `DescribeQuorum` | u64 request id |
//! | 56 | `DescribeQuorumResponse` | u64 request id · [description](super::quorum_description) |
//! | 15 | `QueryLogs` | u64 request id · list of {topic uuid, i32 partition} |
//! | 17 | `VerifyTxn` | u64 request id · string transactional id · u64 producer id, u16 epoch · u8: 0 verify, 1 add · list of {string topic, i32 partition} |
//! | 18 | `VerifyTxnResponse` | u64 request id · i32 coordinator epoch or −1 · list of i16 error codes, one per partition |
//! | 19 | `WriteMarkers` | u64 request id · u64 producer id, u16 epoch, i32 coordinator epoch, u8 is committed, u8 transaction.version · list of {topic uuid, i32 partition} |
//! | 20 | `WriteMarkersResponse` | u64 request id · list of {topic uuid, i32 partition, i16 error code} |
//! | 21 | `Audit` | list of {i64 Unix time in ms, u32 length, JSON} |
//! | 24 | `LogReports` | u64 request id · [reports](super::log_report) |
//! | 25 | `Progress` | i32 broker, uuid incarnation, u64 index of its durable metadata |
//! | 26 | `Diverged` | u64 index of the receiver's last committed entry |
//! | 32 | `DiskFull` | none |
//! | 33 | `DirectoryFull` | uuid of the log directory |
//! | 35, 36 | `VerifyLog`, `LogVerified` | see [`VerifyLogRequest`]; between any cores |
//! | 40, 41 | `QueryLag`, `LagResults` | u64 request id · list of [queries or results](super::lag_query); between any cores |
//! | 42, 43 | `QueryStatus`, `StatusReport` | u64 request id · u32 length, bytes |
//! | 44 | `ShareState` | u64 request id · i32 `__consumer_offsets` partition · list of [requests](super::share_codec) |
//! | 45 | `ShareStateResponse` | u64 request id · list of [results](super::share_codec) |
//! | 46 | `AppendDeadLetters` | u64 request id · topic uuid, i32 partition · one record batch |
//! | 47 | `AppendDeadLettersResponse` | u64 request id · i16 error code |
//! | 48 | `ResumeDeadLetters` | string group · topic uuid, i32 partition; between any cores |
//! | 60, 61 | `QueryAborted`, `AbortedResponse` | u64 request id · [query or result](super::aborted_query); between any cores |
//! | 62 | `DiskLatency` | u64 milliseconds |
//! | 63 | `HighWatermarks` | see [`HighWatermarkList`]; between any cores |
//! | 64 | `Slowdown` | i32 broker, u8 [cause](cluster::flow::SlowdownCause) |
//! | 65 | `UnreplicatedAcks` | u8 flag |
//! | 66 | `SaturatedRate` | u64 bytes per second, u64 milliseconds, i32 broker |
//! | 67 | `RequestDrain` | none |
//! | 68 | `Drain` | list of {topic uuid, i32 partition, i32 leader epoch, i32 partition epoch}; from protocol version 14 |
//! | 69 | `DrainReports` | list of {topic uuid, i32 partition, i32 partition epoch, list of i32 lacking replicas}; from protocol version 14 |
//! | 70 | `RelayDrain` | as `Drain`; from protocol version 14 |
//! | 72 | `HungShard` | none; from protocol version 14 |
//!
//! Messages 17 to 20 and 44 to 47 go between any cores. Kinds 14 and 16 are retired.
//!
//! Proposal results: 1 committed, 2 stale, 3 not the leader, 4 in doubt, 5 refused.

use base::io::Address;
use base::{NodeId, PartitionKey};
use bytes::Bytes;
use cluster::controller::{DrainReport, DrainRequest};
use cluster::flow::{SaturatedRate, Slowdown};
use cluster::peer::PeerChannel;
use cluster::quorum::{CommittedMetadata, RaftMessage};
use cluster::replica::{
    HighWatermarkList, RepairRequest, RepairResponse, ReplicateRequest, ReplicateResponse, VerifyLogRequest,
    VerifyLogResponse,
};
use coordinator::group::{ShareStateRequest, ShareStateResult};
use coordinator::txn::ProducerIdAndEpoch;
use metadata::security::AuditEvent;
use metadata::{MetadataProgress, MetadataRecord, Position};
use storage::shard::Marker;
use uuid::Uuid;
use wire::ErrorCode;

use super::aborted_query::{AbortedQuery, AbortedResult};
use super::lag_query::{LagQuery, LagResult};
use super::log_report::LogReports;
use super::quorum_description::QuorumDescription;

/// The active controller's response to a proposal from another broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposalResult {
    /// The proposal was committed at this index.
    Committed(u64),
    /// The proposal was based on stale metadata. The log ends at this index.
    Stale(u64),
    /// The receiver is not the active controller.
    NotLeader,
    /// The outcome is unknown, and the proposal may still be committed.
    InDoubt,
    /// The controller failed to append the proposal, and has logged the cause.
    Refused,
}

/// A decoded inter-broker message.
#[derive(Clone, PartialEq, Debug)]
#[expect(missing_docs, reason = "the module documentation describes the fields")]
pub enum RpcMessage {
    /// A Raft message between voters.
    Quorum(RaftMessage),
    /// Asks the active controller to commit metadata records. They are committed only if the log still ends at
    /// `base`, the position of the metadata from which they were computed.
    Propose { request_id: u64, base: Position, records: Vec<MetadataRecord> },
    /// The result of a `Propose`.
    ProposeResponse { request_id: u64, verdict: ProposalResult },
    /// A replication request from a leader to a follower.
    Replicate(ReplicateRequest),
    /// The follower's response to a `Replicate`.
    ReplicateResponse(ReplicateResponse),
    /// A leader announces high watermarks to a follower between requests.
    HighWatermarks(HighWatermarkList),
    /// Reports that the sender's disk has failed or is slow.
    DiskProblem { is_slow: bool },
    /// Reports that one of the sender's shards hangs.
    HungShard,
    /// Reports a high journal latency, so that the receiver can compare its own disks with the sender's.
    DiskLatency { millis: u64 },
    /// Reports a broker that slows the sender's producers down.
    Slowdown(Slowdown),
    /// Whether the sender's in-sync followers lack records that it has acknowledged with `acks=1`.
    UnreplicatedAcks { has_any: bool },
    /// Asks a leader of protocol version 13 to drain all its partitions. Later versions ignore it.
    RequestDrain,
    /// Asks the leader of these partitions for one round of their drain.
    Drain(Vec<DrainRequest>),
    /// Asks the receiver to send a `Drain` to a leader that the sender cannot reach.
    RelayDrain(Vec<DrainRequest>),
    /// The response to a `Drain` or a `RelayDrain`.
    DrainReports(Vec<DrainReport>),
    /// Reports a follower of the sender that is saturated, and the rate that the sender gets from it.
    SaturatedRate { broker: NodeId, rate: SaturatedRate },
    /// The sender refuses producers for lack of disk space.
    DiskFull,
    /// Like `DiskFull`, for another log directory than the metadata directory.
    DirectoryFull(Uuid),
    /// Requests records that the sender can no longer read from its own replica.
    Repair(RepairRequest),
    /// Some or all of the records requested by a `Repair`.
    RepairResponse(RepairResponse),
    /// Sent by a broker with a corrupt replica, to ask whether the receiver's replica is intact.
    VerifyLog(VerifyLogRequest),
    /// The response to a `VerifyLog`.
    LogVerified(VerifyLogResponse),
    /// Announces the sender's inter-broker address.
    AnnounceAddress(Address),
    /// Requests the metadata committed after position `after`.
    FetchMetadata { request_id: u64, after: Position },
    /// The committed metadata, with the active controller and voters known to the sender.
    FetchMetadataResponse {
        request_id: u64,
        leader: Option<NodeId>,
        voters: Vec<NodeId>,
        committed: CommittedMetadata,
    },
    /// Periodically reports to the active controller whether the sender may become a voter. Releases that do not
    /// support voter changes never send it.
    Candidacy { may_vote: bool, end: u64 },
    /// Reports the sender's durable metadata index, or echoes the index that the receiver last reported.
    Progress(MetadataProgress),
    /// Reports that the receiver's committed metadata contradicts the active controller's log. The controller sends
    /// it in response to a `FetchMetadata`.
    Diverged { index: u64 },
    /// Asks the active controller for the state of the quorum.
    DescribeQuorum { request_id: u64 },
    /// The response to a `DescribeQuorum`.
    DescribeQuorumResponse { request_id: u64, quorum: QuorumDescription },
    /// Requests the state of the receiver's replicas of these partitions, before a leader election.
    QueryLogs { request_id: u64, keys: Vec<PartitionKey> },
    /// The response to a `QueryLogs`.
    LogReports { request_id: u64, reports: LogReports },
    /// Asks a transaction coordinator to verify or add partitions of a transaction.
    VerifyTxn { request_id: u64, request: VerifyTxnRequest },
    /// The result of a `VerifyTxn` for each partition.
    VerifyTxnResponse { request_id: u64, response: VerifyTxnResponse },
    /// Asks the leader of these partitions to write a transaction marker.
    WriteMarkers { request_id: u64, marker: Marker, keys: Vec<PartitionKey> },
    /// The result of a `WriteMarkers` for each partition.
    WriteMarkersResponse { request_id: u64, results: MarkerResults },
    /// Asks the leader of some partitions for the lag of committed offsets.
    QueryLag { request_id: u64, queries: Vec<LagQuery> },
    /// The result of each query of a `QueryLag`, in request order.
    LagResults { request_id: u64, results: Vec<LagResult> },
    /// Asks a follower for the aborted transactions among batches that the sender is uploading.
    QueryAborted { request_id: u64, query: AbortedQuery },
    /// The result of a `QueryAborted`.
    AbortedResponse { request_id: u64, result: AbortedResult },
    /// Asks for the receiver's status, for the sender's admin pages.
    QueryStatus { request_id: u64, query: Bytes },
    /// The response to a `QueryStatus`. It is empty if the sender is starting or busy.
    StatusReport { request_id: u64, report: Bytes },
    /// Asks the group coordinator of a `__consumer_offsets` partition to store share group state, or to make the
    /// sender the only writer of that state and return it.
    ShareState { request_id: u64, partition: i32, requests: Vec<ShareStateRequest> },
    /// The results of a `ShareState` in request order, or none if the coordinator is unavailable.
    ShareStateResponse { request_id: u64, results: Vec<ShareStateResult> },
    /// Asks the leader of a dead-letter partition to append a batch.
    AppendDeadLetters { request_id: u64, key: PartitionKey, batch: Bytes },
    /// The result of an `AppendDeadLetters`. Success means that the batch is committed.
    AppendDeadLettersResponse { request_id: u64, code: ErrorCode },
    /// Notifies a partition's leader that a share group's stored state lists pending dead letters.
    ResumeDeadLetters { group: String, key: PartitionKey },
    /// Forwards audit events to the leader of the audit topic.
    Audit(Vec<AuditEvent>),
}

/// A request to verify that partitions belong to a producer's transaction, or to add them to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifyTxnRequest {
    /// The transactional id.
    pub(crate) transactional_id: String,
    /// The producer id and epoch.
    pub(crate) producer: ProducerIdAndEpoch,
    /// Whether to add the partitions. If `false`, they must already belong to the transaction.
    pub(crate) adds: bool,
    /// Topics and partitions.
    pub(crate) partitions: Vec<(String, i32)>,
}

/// The coordinator's response to a [`VerifyTxnRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifyTxnResponse {
    /// The coordinator's leader epoch, or −1 if no coordinator was reached.
    pub(crate) coordinator_epoch: i32,
    /// The error code for each partition, in request order.
    pub(crate) codes: Vec<ErrorCode>,
}

impl VerifyTxnResponse {
    /// A response that rejects all `count` partitions with the same error.
    pub(crate) fn refused(code: ErrorCode, count: usize) -> VerifyTxnResponse {
        VerifyTxnResponse { coordinator_epoch: -1, codes: vec![code; count] }
    }
}

/// The result of writing a transaction marker to each partition.
pub(crate) type MarkerResults = Vec<(PartitionKey, ErrorCode)>;

pub(super) const REPLICATE: u8 = 4;
pub(super) const VERIFY_TXN_RESPONSE: u8 = 18;
pub(super) const WRITE_MARKERS_RESPONSE: u8 = 20;

/// Enough buffer capacity for a message about one partition, excluding its batches.
pub(super) const INITIAL_CAPACITY: usize = 128;

impl RpcMessage {
    /// The channel for an encoded response between any two cores, which is the channel of its request.
    pub(super) fn response_channel(response: &[u8]) -> PeerChannel {
        match response {
            [VERIFY_TXN_RESPONSE | WRITE_MARKERS_RESPONSE, ..] => PeerChannel::Control,
            _ => PeerChannel::Data,
        }
    }

    /// Starts encoding a [`RpcMessage::Replicate`], for a caller that sends the batches from separate buffers.
    pub(crate) fn begin_replicate() -> Vec<u8> {
        let mut out = Vec::with_capacity(INITIAL_CAPACITY);
        out.push(REPLICATE);
        out
    }
}
