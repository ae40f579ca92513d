//! Tests that every inter-broker message survives encoding, and that malformed ones are refused.

use base::io::Address;
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, NodeId, Offset, PartitionKey, TopicId};
use bytes::Bytes;
use cluster::controller::{DrainReport, DrainRequest};
use cluster::flow::{SaturatedRate, Slowdown, SlowdownCause};
use cluster::quorum::CommittedMetadata;
use cluster::replica::{HighWatermarkList, RepairRequest};
use coordinator::group::ShareStateError::{Fenced, Full, StaleLeaderEpoch, Unavailable, UnknownGroup};
use coordinator::group::ShareStateOperation::{Claim, Write};
use coordinator::group::{ShareStateRequest, StoredShareState};
use coordinator::share::ShareSnapshot;
use coordinator::txn::ProducerIdAndEpoch;
use metadata::security::AuditEvent;
use metadata::{EncodedEntry, MetadataProgress, MetadataRecord, Position, ReplicaKey, encode_records};
use storage::shard::Marker;
use uuid::Uuid;
use wire::ErrorCode;

use super::aborted_query::{AbortedQuery, AbortedResult};
use super::lag_query::{FirstUnread, LagQuery, LagResult};
use super::quorum_description::{FetchTimes, QuorumContact, QuorumDescription};
use super::rpc_message::{ProposalResult, RpcMessage, VerifyTxnRequest, VerifyTxnResponse};

fn share_messages(key: PartitionKey) -> [RpcMessage; 15] {
    let (snapshot, leader_epoch) = (ShareSnapshot::starting_at(Offset(300)), LeaderEpoch(4));
    let stored = |leader_epoch| Ok(Some(StoredShareState { snapshot: snapshot.clone(), leader_epoch }));
    let mut results = vec![Ok(None), stored(None), stored(Some(leader_epoch))];
    results.extend([Fenced, StaleLeaderEpoch, UnknownGroup, Full, Unavailable].map(Err));
    let request = |operation| ShareStateRequest { group: "g".into(), key, owner: Uuid::max(), operation };
    let requests = [Claim { leader_epoch }, Write { sequence: 8, snapshot }].map(request).into();
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(1, None, None, &[]);
    [
        RpcMessage::ShareState { request_id: 1, partition: 7, requests },
        RpcMessage::ShareStateResponse { request_id: 1, results },
        RpcMessage::AppendDeadLetters { request_id: 2, key, batch: batch.finish().into() },
        RpcMessage::DiskLatency { millis: 700 },
        RpcMessage::Slowdown(Slowdown { broker: NodeId(3), cause: SlowdownCause::Saturated }),
        RpcMessage::UnreplicatedAcks { has_any: true },
        RpcMessage::RequestDrain,
        RpcMessage::Drain(vec![DrainRequest { key, leader_epoch, partition_epoch: 9 }]),
        RpcMessage::RelayDrain(vec![DrainRequest { key, leader_epoch, partition_epoch: 9 }]),
        RpcMessage::DrainReports(vec![
            DrainReport { key, partition_epoch: 9, lacking: vec![NodeId(2), NodeId(3)] },
            DrainReport { key, partition_epoch: 10, lacking: Vec::new() },
        ]),
        RpcMessage::SaturatedRate {
            broker: NodeId(3),
            rate: SaturatedRate { bytes_per_second: 900_000, ack_millis: 400 },
        },
        RpcMessage::HighWatermarks(HighWatermarkList::default()),
        RpcMessage::DirectoryFull(Uuid::from_u128(7)),
        RpcMessage::AppendDeadLettersResponse { request_id: 2, code: ErrorCode::NotEnoughReplicas },
        RpcMessage::ResumeDeadLetters { group: "workers".to_owned(), key },
    ]
}

#[test]
fn messages_round_trip_and_truncated_ones_are_rejected() {
    let base = Position { index: 7, term: 2 };
    let records = vec![MetadataRecord::ClusterCreated { cluster: Uuid::from_u128(5) }];
    let verdicts = [
        ProposalResult::Committed(9),
        ProposalResult::Stale(8),
        ProposalResult::NotLeader,
        ProposalResult::InDoubt,
        ProposalResult::Refused,
    ];
    let key = PartitionKey { topic: TopicId(Uuid::from_u128(6)), index: 2 };
    let repair = RepairRequest { key, first: Offset(3), end: Offset(9) };
    let entry = EncodedEntry { position: base, records: encode_records(&records) };
    let (leader, voters) = (Some(NodeId(2)), vec![NodeId(1), NodeId(2)]);
    let fetched = |committed| RpcMessage::FetchMetadataResponse {
        request_id: 5,
        leader,
        voters: voters.clone(),
        committed,
    };
    let voters_ends = vec![(ReplicaKey { node: NodeId(1), directory: Uuid::from_u128(8) }, 9)];
    let quorum = QuorumDescription {
        term: 2,
        committed: 9,
        voters: voters_ends,
        observers: vec![(NodeId(4), 8)],
        contact: QuorumContact { times: Vec::new(), unavailable: Vec::new() },
    };
    let times = vec![(NodeId(4), FetchTimes { fetched_ms: 5, caught_up_ms: -1 })];
    let contact = QuorumContact { times, unavailable: vec![NodeId(3)] };
    let producer = ProducerIdAndEpoch { id: 70, epoch: 3 };
    let partitions = vec![("t".to_owned(), 4)];
    let request = VerifyTxnRequest { transactional_id: "x".into(), producer, adds: true, partitions };
    let marker = Marker {
        producer_id: 70,
        producer_epoch: 3,
        coordinator_epoch: 5,
        committed: true,
        transaction_version: 2,
    };
    let unread = Some(FirstUnread { offset: Offset(4), timestamp_ms: 1_000 });
    let mut messages = vec![
        RpcMessage::QueryLag { request_id: 2, queries: vec![LagQuery { key, committed: 3, cached: unread }] },
        RpcMessage::LagResults {
            request_id: 2,
            results: vec![
                LagResult { lag: Some(5), from: Offset(4), timestamp_ms: Some(1_000) },
                LagResult { lag: Some(5), from: Offset(4), timestamp_ms: None },
                LagResult::default(),
            ],
        },
        RpcMessage::QueryStatus { request_id: 2, query: Bytes::from_static(b"{}") },
        RpcMessage::StatusReport { request_id: 2, report: Bytes::new() },
        RpcMessage::DescribeQuorum { request_id: 6 },
        RpcMessage::Progress(MetadataProgress { node: NodeId(2), incarnation: Uuid::from_u128(3), index: 7 }),
        RpcMessage::Diverged { index: 7 },
        RpcMessage::DescribeQuorumResponse {
            request_id: 6,
            quorum: QuorumDescription { contact, ..quorum.clone() },
        },
        RpcMessage::DescribeQuorumResponse { request_id: 6, quorum },
        RpcMessage::Propose { request_id: 3, base, records },
        RpcMessage::Repair(repair),
        RpcMessage::QueryLogs { request_id: 8, keys: vec![key, key] },
        RpcMessage::AnnounceAddress(Address { host: "one".into(), port: 9094 }),
        RpcMessage::VerifyTxn { request_id: 9, request },
        RpcMessage::VerifyTxnResponse {
            request_id: 9,
            response: VerifyTxnResponse::refused(ErrorCode::ProducerFenced, 2),
        },
        RpcMessage::WriteMarkers { request_id: 9, marker, keys: vec![key] },
        RpcMessage::WriteMarkersResponse {
            request_id: 9,
            results: vec![(key, ErrorCode::NotLeaderOrFollower)],
        },
        RpcMessage::Audit(vec![AuditEvent { time_ms: 7, json: "{}".to_owned() }]),
        RpcMessage::FetchMetadata { request_id: 5, after: base },
        RpcMessage::Candidacy { may_vote: true, end: 7 },
        RpcMessage::HungShard,
        fetched(CommittedMetadata::Entries(vec![entry.clone(), entry])),
    ];
    messages.extend([false, true].map(|is_slow| RpcMessage::DiskProblem { is_slow }));
    messages.extend(verdicts.map(|verdict| RpcMessage::ProposeResponse { request_id: 4, verdict }));
    let (epoch, [from, end, corrupt_end]) = (LeaderEpoch(1), [2, 3, 4].map(Offset));
    let query = AbortedQuery { key, epoch, from, end, corrupt_end, bytes: 5, crc: 6 };
    messages.push(RpcMessage::QueryAborted { request_id: 7, query });
    let known = AbortedResult::Known(vec![tiering::RemoteAborted { producer: 8, first: from, last: end }]);
    let results = [AbortedResult::Unavailable, AbortedResult::Missing, AbortedResult::Corrupt(end), known];
    messages.extend(results.map(|result| RpcMessage::AbortedResponse { request_id: 7, result }));
    messages.extend(share_messages(key));
    for message in messages {
        let bytes = message.encode();
        assert_eq!(RpcMessage::decode(&bytes), Ok(message.clone()));
        for index in 0..bytes.len() {
            RpcMessage::decode(&bytes.slice(..index))
                .expect_err(&format!("{message:?} truncated at {index}"));
            for byte in [0, 1, 0x7f, 0x80, 0xff] {
                let mut changed = bytes.to_vec();
                changed[index] = byte;
                if let Ok(read) = RpcMessage::decode(&changed.into()) {
                    assert_eq!(RpcMessage::decode(&read.encode()), Ok(read));
                }
            }
        }
    }
}
