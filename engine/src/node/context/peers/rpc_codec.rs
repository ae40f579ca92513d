//! Encodes and decodes inter-broker messages, in the [format](super::rpc_message) documented with their types.

use base::NodeId;
use base::io::Address;
use bytes::Bytes;
use cluster::flow::{SaturatedRate, Slowdown, SlowdownCause};
use cluster::quorum::{CommittedMetadata, RaftMessage};
use cluster::replica::{
    HighWatermarkList, RepairRequest, RepairResponse, ReplicateRequest, ReplicateResponse, VerifyLogRequest,
    VerifyLogResponse, put_key, take_key,
};
use coordinator::txn::ProducerIdAndEpoch;
use metadata::bytes::{Malformed, Reader, put_list, put_string};
use metadata::security::AuditEvent;
use metadata::{EncodedEntry, MetadataProgress, Position, encode_records};
use storage::shard::Marker;
use wire::ErrorCode;

use super::aborted_query::{AbortedQuery, AbortedResult};
use super::drain_codec::{put_drain_reports, put_drain_requests, take_drain_reports, take_drain_requests};
use super::lag_query::{put_lag_queries, put_lag_results, take_lag_queries, take_lag_results};
use super::log_report::{put_reports, take_reports};
use super::metadata_response::{EncodedMetadataResponse, FETCH_METADATA_RESPONSE, NO_LEADER};
use super::quorum_description::QuorumDescription;
use super::rpc_message::{
    INITIAL_CAPACITY, ProposalResult, REPLICATE, RpcMessage, VERIFY_TXN_RESPONSE, VerifyTxnRequest,
    VerifyTxnResponse, WRITE_MARKERS_RESPONSE,
};
use super::share_codec::{put_requests, put_results, take_dead_letters, take_requests, take_results};

/// The smallest encoded entry: its position and length.
const ENTRY_BYTES_MIN: usize = 20;

/// The encoded size of a partition key, without and with its log end.
const KEY_BYTES: usize = 20;

/// The smallest encoded topic name and partition index, and the size of an error code.
const TOPIC_PARTITION_BYTES_MIN: usize = 6;
const CODE_BYTES: usize = 2;

/// The smallest encoded audit event: its timestamp and length.
const EVENT_BYTES_MIN: usize = 12;

impl RpcMessage {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(INITIAL_CAPACITY);
        let mut put = |kind: u8, numbers: &[u64]| {
            out.push(kind);
            numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
        };
        match self {
            RpcMessage::Quorum(message) => {
                put(1, &[]);
                out.extend_from_slice(&message.encode());
            }
            RpcMessage::Propose { request_id, base, records } => {
                put(2, &[*request_id, base.index, base.term]);
                out.extend_from_slice(&encode_records(records));
            }
            RpcMessage::ProposeResponse { request_id, verdict } => {
                let (number, index) = match *verdict {
                    ProposalResult::Committed(index) => (1, index),
                    ProposalResult::Stale(index) => (2, index),
                    ProposalResult::NotLeader => (3, 0),
                    ProposalResult::InDoubt => (4, 0),
                    ProposalResult::Refused => (5, 0),
                };
                put(3, &[*request_id]);
                out.push(number);
                out.extend_from_slice(&u64::to_be_bytes(index));
            }
            RpcMessage::QueryLag { request_id, queries } => {
                put(40, &[*request_id]);
                put_lag_queries(&mut out, queries);
            }
            RpcMessage::LagResults { request_id, results } => {
                put(41, &[*request_id]);
                put_lag_results(&mut out, results);
            }
            RpcMessage::QueryAborted { request_id, query } => {
                put(60, &[*request_id]);
                query.encode(&mut out);
            }
            RpcMessage::AbortedResponse { request_id, result } => {
                put(61, &[*request_id]);
                result.encode(&mut out);
            }
            RpcMessage::QueryStatus { request_id, query } => {
                put(42, &[*request_id]);
                put_payload(&mut out, query);
            }
            RpcMessage::StatusReport { request_id, report } => {
                put(43, &[*request_id]);
                put_payload(&mut out, report);
            }
            RpcMessage::ShareState { request_id, partition, requests } => {
                put(44, &[*request_id]);
                out.extend_from_slice(&partition.to_be_bytes());
                put_requests(&mut out, requests);
            }
            RpcMessage::ShareStateResponse { request_id, results } => {
                put(45, &[*request_id]);
                put_results(&mut out, results);
            }
            RpcMessage::AppendDeadLetters { request_id, key, batch } => {
                put(46, &[*request_id]);
                put_key(&mut out, *key);
                out.extend_from_slice(batch);
            }
            RpcMessage::AppendDeadLettersResponse { request_id, code } => {
                put(47, &[*request_id]);
                out.extend_from_slice(&code.code().to_be_bytes());
            }
            RpcMessage::ResumeDeadLetters { group, key } => {
                put(48, &[]);
                put_string(&mut out, group);
                put_key(&mut out, *key);
            }
            RpcMessage::Audit(events) => {
                put(21, &[]);
                put_list(&mut out, events, |out, event| {
                    out.extend_from_slice(&event.time_ms.to_be_bytes());
                    out.extend_from_slice(&(event.json.len() as u32).to_be_bytes());
                    out.extend_from_slice(event.json.as_bytes());
                });
            }
            RpcMessage::Replicate(request) => {
                put(REPLICATE, &[]);
                request.encode(&mut out);
            }
            RpcMessage::HighWatermarks(list) => {
                put(63, &[]);
                list.encode(&mut out);
            }
            RpcMessage::ReplicateResponse(response) => {
                put(5, &[]);
                response.encode(&mut out);
            }
            RpcMessage::Progress(progress) => {
                put(25, &[]);
                progress.encode(&mut out);
            }
            RpcMessage::Diverged { index } => put(26, &[*index]),
            RpcMessage::DiskLatency { millis } => put(62, &[*millis]),
            RpcMessage::Slowdown(Slowdown { broker, cause }) => {
                put(64, &[]);
                out.extend_from_slice(&broker.0.to_be_bytes());
                out.push(*cause as u8);
            }
            RpcMessage::RequestDrain => put(67, &[]),
            RpcMessage::Drain(requests) => {
                put(68, &[]);
                put_drain_requests(&mut out, requests);
            }
            RpcMessage::RelayDrain(requests) => {
                put(70, &[]);
                put_drain_requests(&mut out, requests);
            }
            RpcMessage::DrainReports(reports) => {
                put(69, &[]);
                put_drain_reports(&mut out, reports);
            }
            RpcMessage::UnreplicatedAcks { has_any } => {
                put(65, &[]);
                out.push((*has_any).into());
            }
            RpcMessage::SaturatedRate { broker, rate } => {
                put(66, &[rate.bytes_per_second, rate.ack_millis]);
                out.extend_from_slice(&broker.0.to_be_bytes());
            }
            RpcMessage::HungShard => put(72, &[]),
            RpcMessage::DiskFull => put(32, &[]),
            RpcMessage::DirectoryFull(directory) => {
                put(33, &[]);
                out.extend_from_slice(directory.as_bytes());
            }
            RpcMessage::DiskProblem { is_slow } => {
                put(6, &[]);
                out.push((*is_slow).into());
            }
            RpcMessage::Repair(request) => {
                put(7, &[]);
                request.encode(&mut out);
            }
            RpcMessage::RepairResponse(response) => {
                put(8, &[]);
                response.encode(&mut out);
            }
            RpcMessage::VerifyLog(request) => {
                put(35, &[]);
                request.encode(&mut out);
            }
            RpcMessage::LogVerified(response) => {
                put(36, &[]);
                response.encode(&mut out);
            }
            RpcMessage::AnnounceAddress(address) => {
                put(9, &[]);
                put_string(&mut out, &address.host);
                out.extend_from_slice(&address.port.to_be_bytes());
            }
            RpcMessage::FetchMetadata { request_id, after } => {
                put(10, &[*request_id, after.index, after.term])
            }
            RpcMessage::Candidacy { may_vote, end } => {
                put(12, &[]);
                out.push((*may_vote).into());
                out.extend_from_slice(&end.to_be_bytes());
            }
            RpcMessage::DescribeQuorum { request_id } => put(13, &[*request_id]),
            RpcMessage::DescribeQuorumResponse { request_id, quorum } => {
                put(56, &[*request_id]);
                quorum.encode(&mut out);
            }
            RpcMessage::QueryLogs { request_id, keys } => {
                put(15, &[*request_id]);
                put_list(&mut out, keys, |out, key| put_key(out, *key));
            }
            RpcMessage::LogReports { request_id, reports } => {
                put(24, &[*request_id]);
                put_reports(&mut out, reports);
            }
            RpcMessage::VerifyTxn { request_id, request } => {
                put(17, &[*request_id]);
                put_string(&mut out, &request.transactional_id);
                out.extend_from_slice(&request.producer.id.to_be_bytes());
                out.extend_from_slice(&request.producer.epoch.to_be_bytes());
                out.push(request.adds.into());
                put_list(&mut out, &request.partitions, |out, (topic, index)| {
                    put_string(out, topic);
                    out.extend_from_slice(&index.to_be_bytes());
                });
            }
            RpcMessage::VerifyTxnResponse { request_id, response } => {
                put(VERIFY_TXN_RESPONSE, &[*request_id]);
                out.extend_from_slice(&response.coordinator_epoch.to_be_bytes());
                put_list(&mut out, &response.codes, |out, code| {
                    out.extend_from_slice(&code.code().to_be_bytes())
                });
            }
            RpcMessage::WriteMarkers { request_id, marker, keys } => {
                put(19, &[*request_id]);
                out.extend_from_slice(&marker.producer_id.to_be_bytes());
                out.extend_from_slice(&marker.producer_epoch.to_be_bytes());
                out.extend_from_slice(&marker.coordinator_epoch.to_be_bytes());
                out.extend_from_slice(&[marker.committed.into(), marker.transaction_version as u8]);
                put_list(&mut out, keys, |out, key| put_key(out, *key));
            }
            RpcMessage::WriteMarkersResponse { request_id, results } => {
                put(WRITE_MARKERS_RESPONSE, &[*request_id]);
                put_list(&mut out, results, |out, (key, code)| {
                    put_key(out, *key);
                    out.extend_from_slice(&code.code().to_be_bytes());
                });
            }
            RpcMessage::FetchMetadataResponse { request_id, leader, voters, committed } => {
                out = EncodedMetadataResponse::new(*request_id, *leader, voters, committed).to_vec();
            }
        }
        out.into()
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// Fails if the bytes are malformed or this release does not know the message kind.
    pub fn decode(bytes: &Bytes) -> Result<RpcMessage, Malformed> {
        let mut r = Reader(bytes);
        match r.u8()? {
            1 => Ok(RpcMessage::Quorum(RaftMessage::decode(r.0)?)),
            2 => {
                let request_id = r.u64()?;
                let base = Position { index: r.u64()?, term: r.u64()? };
                let entry = EncodedEntry { position: base, records: bytes.slice_ref(r.0) };
                Ok(RpcMessage::Propose { request_id, base, records: entry.decode()?.records })
            }
            3 => {
                let (request_id, number, index) = (r.u64()?, r.u8()?, r.u64()?);
                r.end()?;
                let verdict = match number {
                    1 => ProposalResult::Committed(index),
                    2 => ProposalResult::Stale(index),
                    3 => ProposalResult::NotLeader,
                    4 => ProposalResult::InDoubt,
                    5 => ProposalResult::Refused,
                    _ => return Err(Malformed::Range),
                };
                Ok(RpcMessage::ProposeResponse { request_id, verdict })
            }
            REPLICATE => Ok(RpcMessage::Replicate(ReplicateRequest::decode(bytes, 1)?)),
            5 => Ok(RpcMessage::ReplicateResponse(ReplicateResponse::decode(r.0)?)),
            6 => match r.u8()? {
                tag @ (0 | 1) => r.end().map(|()| RpcMessage::DiskProblem { is_slow: tag == 1 }),
                _ => Err(Malformed::Range),
            },
            25 => {
                let progress = MetadataProgress::decode(&mut r)?;
                r.end().map(|()| RpcMessage::Progress(progress))
            }
            26 => {
                let index = r.u64()?;
                r.end().map(|()| RpcMessage::Diverged { index })
            }
            63 => HighWatermarkList::decode(r.0).map(RpcMessage::HighWatermarks),
            62 => r.u64().and_then(|millis| r.end().map(|()| RpcMessage::DiskLatency { millis })),
            64 => {
                let (broker, cause) = (NodeId(r.i32()?), r.u8()?);
                let cause = *SlowdownCause::ALL.get(usize::from(cause)).ok_or(Malformed::Range)?;
                r.end().map(|()| RpcMessage::Slowdown(Slowdown { broker, cause }))
            }
            65 => {
                r.u8().and_then(|flag| r.end().map(|()| RpcMessage::UnreplicatedAcks { has_any: flag != 0 }))
            }
            67 => r.end().map(|()| RpcMessage::RequestDrain),
            68 => take_drain_requests(r).map(RpcMessage::Drain),
            69 => take_drain_reports(r).map(RpcMessage::DrainReports),
            70 => take_drain_requests(r).map(RpcMessage::RelayDrain),
            66 => {
                let rate = SaturatedRate { bytes_per_second: r.u64()?, ack_millis: r.u64()? };
                let broker = NodeId(r.i32()?);
                r.end().map(|()| RpcMessage::SaturatedRate { broker, rate })
            }
            72 => r.end().map(|()| RpcMessage::HungShard),
            32 => r.end().map(|()| RpcMessage::DiskFull),
            33 => {
                let directory = r.uuid()?;
                r.end().map(|()| RpcMessage::DirectoryFull(directory))
            }
            7 => Ok(RpcMessage::Repair(RepairRequest::decode(r.0)?)),
            8 => Ok(RpcMessage::RepairResponse(RepairResponse::decode(bytes, 1)?)),
            35 => VerifyLogRequest::decode(r).map(RpcMessage::VerifyLog),
            36 => VerifyLogResponse::decode(r).map(RpcMessage::LogVerified),
            9 => {
                let address = Address { host: r.string()?, port: r.u16()? };
                r.end()?;
                Ok(RpcMessage::AnnounceAddress(address))
            }
            10 => {
                let (request_id, after) = (r.u64()?, Position { index: r.u64()?, term: r.u64()? });
                r.end()?;
                Ok(RpcMessage::FetchMetadata { request_id, after })
            }
            FETCH_METADATA_RESPONSE => {
                let request_id = r.u64()?;
                let leader = Some(r.i32()?).filter(|&node| node != NO_LEADER).map(NodeId);
                let voters = r.list(4, |r| r.i32().map(NodeId))?;
                let committed = match r.u8()? {
                    0 => {
                        let entries = r.list(ENTRY_BYTES_MIN, |r| {
                            let position = Position { index: r.u64()?, term: r.u64()? };
                            let len = r.u32()? as usize;
                            Ok(EncodedEntry { position, records: bytes.slice_ref(r.bytes(len)?) })
                        })?;
                        r.end()?;
                        CommittedMetadata::Entries(entries)
                    }
                    1 => CommittedMetadata::Snapshot(bytes.slice_ref(r.0)),
                    _ => return Err(Malformed::Range),
                };
                Ok(RpcMessage::FetchMetadataResponse { request_id, leader, voters, committed })
            }
            12 => {
                let (may_vote, end) = (r.u8()?, r.u64()?);
                r.end()?;
                match may_vote {
                    0 | 1 => Ok(RpcMessage::Candidacy { may_vote: may_vote == 1, end }),
                    _ => Err(Malformed::Range),
                }
            }
            13 => {
                let request_id = r.u64()?;
                r.end().map(|()| RpcMessage::DescribeQuorum { request_id })
            }
            56 => {
                let (request_id, quorum) = (r.u64()?, QuorumDescription::decode(&mut r)?);
                r.end().map(|()| RpcMessage::DescribeQuorumResponse { request_id, quorum })
            }
            15 => {
                let (request_id, keys) = (r.u64()?, r.list(KEY_BYTES, take_key)?);
                r.end()?;
                Ok(RpcMessage::QueryLogs { request_id, keys })
            }
            24 => Ok(RpcMessage::LogReports { request_id: r.u64()?, reports: take_reports(r)? }),
            17 => {
                let (request_id, transactional_id) = (r.u64()?, r.string()?);
                let producer = ProducerIdAndEpoch { id: r.i64()?, epoch: r.u16()? as i16 };
                let adds = r.u8()? != 0;
                let partitions = r.list(TOPIC_PARTITION_BYTES_MIN, |r| Ok((r.string()?, r.i32()?)))?;
                r.end()?;
                let request = VerifyTxnRequest { transactional_id, producer, adds, partitions };
                Ok(RpcMessage::VerifyTxn { request_id, request })
            }
            VERIFY_TXN_RESPONSE => {
                let (request_id, coordinator_epoch) = (r.u64()?, r.i32()?);
                let response = VerifyTxnResponse { coordinator_epoch, codes: r.list(CODE_BYTES, take_code)? };
                r.end().map(|()| RpcMessage::VerifyTxnResponse { request_id, response })
            }
            19 => {
                let request_id = r.u64()?;
                let marker = Marker {
                    producer_id: r.i64()?,
                    producer_epoch: r.u16()? as i16,
                    coordinator_epoch: r.i32()?,
                    committed: r.u8()? != 0,
                    transaction_version: r.u8()? as i8,
                };
                if marker.producer_id < 0 || marker.producer_epoch < 0 || marker.coordinator_epoch < 0 {
                    return Err(Malformed::Range);
                }
                let keys = r.list(KEY_BYTES, take_key)?;
                r.end().map(|()| RpcMessage::WriteMarkers { request_id, marker, keys })
            }
            WRITE_MARKERS_RESPONSE => {
                let request_id = r.u64()?;
                let results = r.list(KEY_BYTES + CODE_BYTES, |r| Ok((take_key(r)?, take_code(r)?)))?;
                r.end().map(|()| RpcMessage::WriteMarkersResponse { request_id, results })
            }
            40 => Ok(RpcMessage::QueryLag { request_id: r.u64()?, queries: take_lag_queries(r)? }),
            41 => Ok(RpcMessage::LagResults { request_id: r.u64()?, results: take_lag_results(r)? }),
            60 => Ok(RpcMessage::QueryAborted { request_id: r.u64()?, query: AbortedQuery::decode(r)? }),
            61 => Ok(RpcMessage::AbortedResponse { request_id: r.u64()?, result: AbortedResult::decode(r)? }),
            42 => Ok(RpcMessage::QueryStatus { request_id: r.u64()?, query: take_payload(bytes, r)? }),
            43 => Ok(RpcMessage::StatusReport { request_id: r.u64()?, report: take_payload(bytes, r)? }),
            44 => Ok(RpcMessage::ShareState {
                request_id: r.u64()?,
                partition: r.i32()?,
                requests: take_requests(r)?,
            }),
            45 => Ok(RpcMessage::ShareStateResponse { request_id: r.u64()?, results: take_results(r)? }),
            46 => {
                let (request_id, key) = (r.u64()?, take_key(&mut r)?);
                Ok(RpcMessage::AppendDeadLetters { request_id, key, batch: take_dead_letters(bytes, r)? })
            }
            47 => {
                let (request_id, code) = (r.u64()?, take_code(&mut r)?);
                r.end().map(|()| RpcMessage::AppendDeadLettersResponse { request_id, code })
            }
            48 => {
                let (group, key) = (r.string()?, take_key(&mut r)?);
                r.end().map(|()| RpcMessage::ResumeDeadLetters { group, key })
            }
            21 => {
                let events = r.list(EVENT_BYTES_MIN, |r| {
                    let (time_ms, bytes) = (r.i64()?.max(0), r.u32()? as usize);
                    Ok(AuditEvent { time_ms, json: String::from_utf8_lossy(r.bytes(bytes)?).into_owned() })
                })?;
                r.end().map(|()| RpcMessage::Audit(events))
            }
            _ => Err(Malformed::Range),
        }
    }
}

fn put_payload(out: &mut Vec<u8>, payload: &[u8]) {
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes());
    out.extend_from_slice(payload);
}

/// Reads a length-prefixed payload, which must be the last field of `message`.
fn take_payload(message: &Bytes, mut r: Reader<'_>) -> Result<Bytes, Malformed> {
    let len = r.u32()? as usize;
    let payload = message.slice_ref(r.bytes(len)?);
    r.end().map(|()| payload)
}

fn take_code(r: &mut Reader<'_>) -> Result<ErrorCode, Malformed> {
    Ok(ErrorCode::from_code(r.u16()? as i16))
}
