//! What brokers say to each other: core 0 to core 0, where nothing else is said.
//!
//! | u8 kind | word | fields |
//! |---|---|---|
//! | 1 | quorum | a [message](crate::quorum::Message) of a voter |
//! | 2 | propose | u64 question · u64 index, u64 term of the last entry that is known · records as in an entry |
//! | 3 | answer | u64 question · u8 verdict · u64 index |
//! | 4, 5 | copies, copied | of [replicas](crate::replica), between any cores |
//! | 6 | ails | u8: 0 it can write nothing, 1 its disk is slow |
//! | 32 | disk full | none; from protocol version 4 |
//! | 7, 8 | lack, given | of replicas too, between any cores |
//! | 35, 36 | verify log, log verified | see [`VerifyLogRequest`]; between any cores, from protocol 4 |
//! | 9 | here | string host, u16 port where the broker that says it takes connections of others |
//! | 10 | follow | u64 question · u64 index, u64 term of the last committed entry that is known to a broker without a vote |
//! | 11 | news | u64 question · i32 leader of the quorum, −1 if none is known · list of i32 voters · u8 what · 0: list of {u64 index, u64 term, u32 length, records} behind that entry · 1: the bytes of a snapshot |
//! | 25 | progress | i32 broker, uuid incarnation, u64 index of its durable metadata; from protocol version 4 |
//! | 26 | diverged | u64 index of the receiver's last committed entry; from protocol version 4 |
//! | 12 | stands | u8 whether the broker that says it may be given a vote · u64 index up to which it has the metadata |
//! | 13 | describe | u64 question: how far is everybody? |
//! | 14 | described | u64 question · u64 term, u64 committed index · list of {i32 node, uuid directory, u64 end} voters · list of {i32 node, u64 end} observers |
//! | 15 | reach | u64 question · list of {topic uuid, i32 partition}: how far do these replicas go? |
//! | 16 | reaches | u64 question · list of {topic uuid, i32 partition, i32 epoch of the last record, i64 end}, of those that could be written |
//! | 24 | log reports | u64 question · [reports](super::log_report): replaces 16 from protocol version 4 on |
//! | 17 | confirm | u64 question · string transactional id · u64 producer id, u16 epoch · u8: 0 are they part of its transaction, 1 make them so · list of {string topic, i32 partition} |
//! | 18 | confirmed | u64 question · i32 leader epoch of the coordinator, −1 if none was asked · list of i16 error codes, one for each partition |
//! | 19 | mark | u64 question · u64 producer id, u16 epoch, i32 epoch of its coordinator, u8 is committed, u8 transaction.version · list of {topic uuid, i32 partition}: the producer's transaction ends there |
//! | 20 | marked | u64 question · list of {topic uuid, i32 partition, i16 error code} |
//! | 21 | audit | list of {i64 ms since 1970, u32 length, JSON}: for the audit topic, which the other one leads |
//!
//! Verdicts: 1 made, 2 stale, 3 not the leader, 4 in doubt, 5 refused.

use bytes::Bytes;
use wire::ErrorCode;

use super::log_report::{LogReports, put_reports, take_reports};
use super::news::{NEWS, NO_LEADER, Written};
use crate::base::{LeaderEpoch, NodeId, PartitionKey};
use crate::controller::Reach;
use crate::io::Address;
use crate::metadata::bytes::{Malformed, Reader, put_list, put_string};
use crate::metadata::{EncodedEntry, MetadataProgress, MetadataRecord, Position, ReplicaKey, encode_records};
use crate::quorum::{Committed, Message};
use crate::replica::{
    Copied, Copies, Given, Lack, VerifyLogRequest, VerifyLogResponse, put_key, take_key, take_offset,
};
use crate::security::AuditEvent;
use crate::shard::Marker;
use crate::txn::Producer;

/// What the quorum's leader says to a change that another broker proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It is committed, at this index.
    Made(u64),
    /// Other changes came before: the last is at this index.
    Stale(u64),
    /// Another one leads, or nobody.
    NotLeader,
    /// It may yet be committed.
    InDoubt,
    /// The log does not take it, as its own broker says.
    Refused,
}

/// What one broker says to another.
#[derive(Clone, PartialEq, Debug)]
#[expect(missing_docs, reason = "the fields are in the table of the module")]
pub enum Word {
    /// Between voters.
    Quorum(Message),
    /// Changes that were decided on the image at `base`, and are good for no other.
    Propose { question: u64, base: Position, records: Vec<MetadataRecord> },
    /// What became of them.
    Answer { question: u64, verdict: Verdict },
    /// For a follower.
    Copies(Copies),
    /// What became of those.
    Copied(Copied),
    /// The broker that says it can write nothing now, or is slow to.
    Ails { is_slow: bool },
    /// The sender refuses producers for lack of disk space.
    DiskFull,
    /// It cannot read records that the other one may have.
    Lack(Lack),
    /// Some of those.
    Given(Given),
    /// A corrupt replica asks whether the receiver's is intact.
    VerifyLog(VerifyLogRequest),
    /// The response.
    LogVerified(VerifyLogResponse),
    /// Where the broker that says it takes connections of others.
    Here(Address),
    /// A broker without a vote asks what was committed behind that.
    Follow { question: u64, after: Position },
    /// The answer, and who leads the quorum.
    News { question: u64, leader: Option<NodeId>, voters: Vec<NodeId>, committed: Committed },
    /// To the quorum's leader, again and again: whether the broker that says it may be given a vote. Those that say nothing do not
    /// know yet that voters change.
    Stands { may_vote: bool, end: u64 },
    /// The sender's durable metadata, or the receiver's as it last reported it.
    Progress(MetadataProgress),
    /// The active controller's response to a `Follow` whose position contradicts its log.
    Diverged { index: u64 },
    /// Another broker was asked about the quorum.
    Describe { question: u64 },
    /// What its leader knows of it.
    Described { question: u64, quorum: Described },
    /// Somebody is to lead these partitions that nobody who is in sync can lead.
    Reach { question: u64, keys: Vec<PartitionKey> },
    /// How far the replicas go that the asked broker has.
    Reaches { question: u64, reaches: Reaches },
    /// The same, with high watermarks.
    LogReports { question: u64, reports: LogReports },
    /// Whether partitions belong to a transaction that the asked broker coordinates.
    Confirm { question: u64, confirm: Confirm },
    /// For each of them.
    Confirmed { question: u64, confirmed: Confirmed },
    /// A transaction ends in partitions that the asked broker leads.
    Mark { question: u64, marker: Marker, keys: Vec<PartitionKey> },
    /// What became of that.
    Marked { question: u64, marked: Marked },
    /// For the audit topic.
    Audit(Vec<AuditEvent>),
}

/// Partitions that a producer writes to in its transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirm {
    /// The transactional id.
    pub(crate) transactional_id: String,
    /// Who has it.
    pub(crate) producer: Producer,
    /// Whether they become part of the transaction, else they must be.
    pub(crate) adds: bool,
    /// Topics and partitions.
    pub(crate) partitions: Vec<(String, i32)>,
}

/// Whether they belong to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmed {
    /// The leader epoch under which the transaction is coordinated that was asked about, −1 if nobody could be asked.
    pub(crate) coordinator_epoch: i32,
    /// For each partition.
    pub(crate) codes: Vec<ErrorCode>,
}

impl Confirmed {
    /// None of so many does, for the same reason.
    pub(crate) fn refused(code: ErrorCode, count: usize) -> Confirmed {
        Confirmed { coordinator_epoch: -1, codes: vec![code; count] }
    }
}

/// What became of a marker in each partition.
pub(crate) type Marked = Vec<(PartitionKey, ErrorCode)>;

/// The quorum as its leader knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Described {
    /// The term.
    pub(crate) term: u64,
    /// The index of the last entry that is committed.
    pub(crate) committed: u64,
    /// Who votes, and the index of the last entry that each has.
    pub(crate) voters: Vec<(ReplicaKey, u64)>,
    /// The same of those who follow without a vote.
    pub(crate) observers: Vec<(NodeId, u64)>,
}

/// What an entry takes at least: its position and its length.
const ENTRY_BYTES_MIN: usize = 20;

/// What a voter takes, and an observer, where the quorum is described.
const VOTER_BYTES: usize = 28;
const OBSERVER_BYTES: usize = 12;

/// How far replicas go.
pub(crate) type Reaches = Vec<(PartitionKey, Reach)>;

/// What a partition takes, and with it how far it goes.
const KEY_BYTES: usize = 20;
const REACH_BYTES: usize = KEY_BYTES + 12;

/// What a topic's name and a partition take at least, and an error code.
const PLACE_BYTES_MIN: usize = 6;
const CODE_BYTES: usize = 2;

/// What an event of the audit log takes at least: its time and its length.
const EVENT_BYTES_MIN: usize = 12;

const COPIES: u8 = 4;

/// Room for a word about one partition, without its batches.
const USUAL_BYTES: usize = 128;

impl Word {
    /// What the bytes of [`Word::Copies`] begin with, for who has its batches elsewhere.
    pub(crate) fn begin_copies() -> Vec<u8> {
        let mut out = Vec::with_capacity(USUAL_BYTES);
        out.push(COPIES);
        out
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(USUAL_BYTES);
        let mut put = |kind: u8, numbers: &[u64]| {
            out.push(kind);
            numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
        };
        match self {
            Word::Quorum(message) => {
                put(1, &[]);
                out.extend_from_slice(&message.encode());
            }
            Word::Propose { question, base, records } => {
                put(2, &[*question, base.index, base.term]);
                out.extend_from_slice(&encode_records(records));
            }
            Word::Answer { question, verdict } => {
                let (number, index) = match *verdict {
                    Verdict::Made(index) => (1, index),
                    Verdict::Stale(index) => (2, index),
                    Verdict::NotLeader => (3, 0),
                    Verdict::InDoubt => (4, 0),
                    Verdict::Refused => (5, 0),
                };
                put(3, &[*question]);
                out.push(number);
                out.extend_from_slice(&u64::to_be_bytes(index));
            }
            Word::Audit(events) => {
                put(21, &[]);
                put_list(&mut out, events, |out, event| {
                    out.extend_from_slice(&event.time_ms.to_be_bytes());
                    out.extend_from_slice(&(event.json.len() as u32).to_be_bytes());
                    out.extend_from_slice(event.json.as_bytes());
                });
            }
            Word::Copies(copies) => {
                put(COPIES, &[]);
                copies.encode(&mut out);
            }
            Word::Copied(copied) => {
                put(5, &[]);
                copied.encode(&mut out);
            }
            Word::Progress(progress) => {
                put(25, &[]);
                progress.encode(&mut out);
            }
            Word::Diverged { index } => put(26, &[*index]),
            Word::DiskFull => put(32, &[]),
            Word::Ails { is_slow } => {
                put(6, &[]);
                out.push((*is_slow).into());
            }
            Word::Lack(lack) => {
                put(7, &[]);
                lack.encode(&mut out);
            }
            Word::Given(given) => {
                put(8, &[]);
                given.encode(&mut out);
            }
            Word::VerifyLog(request) => {
                put(35, &[]);
                request.encode(&mut out);
            }
            Word::LogVerified(response) => {
                put(36, &[]);
                response.encode(&mut out);
            }
            Word::Here(address) => {
                put(9, &[]);
                put_string(&mut out, &address.host);
                out.extend_from_slice(&address.port.to_be_bytes());
            }
            Word::Follow { question, after } => put(10, &[*question, after.index, after.term]),
            Word::Stands { may_vote, end } => {
                put(12, &[]);
                out.push((*may_vote).into());
                out.extend_from_slice(&end.to_be_bytes());
            }
            Word::Describe { question } => put(13, &[*question]),
            Word::Described { question, quorum } => {
                put(14, &[*question, quorum.term, quorum.committed]);
                put_list(&mut out, &quorum.voters, |out, (voter, end)| {
                    out.extend_from_slice(&voter.node.0.to_be_bytes());
                    out.extend_from_slice(voter.directory.as_bytes());
                    out.extend_from_slice(&end.to_be_bytes());
                });
                put_list(&mut out, &quorum.observers, |out, (node, end)| {
                    out.extend_from_slice(&node.0.to_be_bytes());
                    out.extend_from_slice(&end.to_be_bytes());
                });
            }
            Word::Reach { question, keys } => {
                put(15, &[*question]);
                put_list(&mut out, keys, |out, key| put_key(out, *key));
            }
            Word::Reaches { question, reaches } => {
                put(16, &[*question]);
                put_list(&mut out, reaches, |out, (key, (epoch, end))| {
                    put_key(out, *key);
                    out.extend_from_slice(&epoch.0.to_be_bytes());
                    out.extend_from_slice(&end.0.to_be_bytes());
                });
            }
            Word::LogReports { question, reports } => {
                put(24, &[*question]);
                put_reports(&mut out, reports);
            }
            Word::Confirm { question, confirm } => {
                put(17, &[*question]);
                put_string(&mut out, &confirm.transactional_id);
                out.extend_from_slice(&confirm.producer.id.to_be_bytes());
                out.extend_from_slice(&confirm.producer.epoch.to_be_bytes());
                out.push(confirm.adds.into());
                put_list(&mut out, &confirm.partitions, |out, (topic, index)| {
                    put_string(out, topic);
                    out.extend_from_slice(&index.to_be_bytes());
                });
            }
            Word::Confirmed { question, confirmed } => {
                put(18, &[*question]);
                out.extend_from_slice(&confirmed.coordinator_epoch.to_be_bytes());
                put_list(&mut out, &confirmed.codes, |out, code| {
                    out.extend_from_slice(&code.code().to_be_bytes())
                });
            }
            Word::Mark { question, marker, keys } => {
                put(19, &[*question]);
                out.extend_from_slice(&marker.producer_id.to_be_bytes());
                out.extend_from_slice(&marker.producer_epoch.to_be_bytes());
                out.extend_from_slice(&marker.coordinator_epoch.to_be_bytes());
                out.extend_from_slice(&[marker.committed.into(), marker.transaction_version as u8]);
                put_list(&mut out, keys, |out, key| put_key(out, *key));
            }
            Word::Marked { question, marked } => {
                put(20, &[*question]);
                put_list(&mut out, marked, |out, (key, code)| {
                    put_key(out, *key);
                    out.extend_from_slice(&code.code().to_be_bytes());
                });
            }
            Word::News { question, leader, voters, committed } => {
                out = Written::new(*question, *leader, voters, committed).joined();
            }
        }
        out.into()
    }

    /// Reads one.
    ///
    /// # Errors
    /// Bytes that [`Word::encode`] of this version did not write.
    pub fn decode(bytes: &Bytes) -> Result<Word, Malformed> {
        let mut r = Reader(bytes);
        match r.u8()? {
            1 => Ok(Word::Quorum(Message::decode(r.0)?)),
            2 => {
                let question = r.u64()?;
                let base = Position { index: r.u64()?, term: r.u64()? };
                let entry = EncodedEntry { position: base, records: bytes.slice_ref(r.0) };
                Ok(Word::Propose { question, base, records: entry.decode()?.records })
            }
            3 => {
                let (question, number, index) = (r.u64()?, r.u8()?, r.u64()?);
                r.end()?;
                let verdict = match number {
                    1 => Verdict::Made(index),
                    2 => Verdict::Stale(index),
                    3 => Verdict::NotLeader,
                    4 => Verdict::InDoubt,
                    5 => Verdict::Refused,
                    _ => return Err(Malformed::Range),
                };
                Ok(Word::Answer { question, verdict })
            }
            COPIES => Ok(Word::Copies(Copies::decode(bytes, 1)?)),
            5 => Ok(Word::Copied(Copied::decode(r.0)?)),
            6 => match r.u8()? {
                how @ (0 | 1) => r.end().map(|()| Word::Ails { is_slow: how == 1 }),
                _ => Err(Malformed::Range),
            },
            25 => {
                let progress = MetadataProgress::decode(&mut r)?;
                r.end().map(|()| Word::Progress(progress))
            }
            26 => {
                let index = r.u64()?;
                r.end().map(|()| Word::Diverged { index })
            }
            32 => r.end().map(|()| Word::DiskFull),
            7 => Ok(Word::Lack(Lack::decode(r.0)?)),
            8 => Ok(Word::Given(Given::decode(bytes, 1)?)),
            35 => VerifyLogRequest::decode(r).map(Word::VerifyLog),
            36 => VerifyLogResponse::decode(r).map(Word::LogVerified),
            9 => {
                let address = Address { host: r.string()?, port: r.u16()? };
                r.end()?;
                Ok(Word::Here(address))
            }
            10 => {
                let (question, after) = (r.u64()?, Position { index: r.u64()?, term: r.u64()? });
                r.end()?;
                Ok(Word::Follow { question, after })
            }
            NEWS => {
                let question = r.u64()?;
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
                        Committed::Entries(entries)
                    }
                    1 => Committed::All(bytes.slice_ref(r.0)),
                    _ => return Err(Malformed::Range),
                };
                Ok(Word::News { question, leader, voters, committed })
            }
            12 => {
                let (may_vote, end) = (r.u8()?, r.u64()?);
                r.end()?;
                match may_vote {
                    0 | 1 => Ok(Word::Stands { may_vote: may_vote == 1, end }),
                    _ => Err(Malformed::Range),
                }
            }
            13 => {
                let question = r.u64()?;
                r.end().map(|()| Word::Describe { question })
            }
            14 => {
                let (question, term, committed) = (r.u64()?, r.u64()?, r.u64()?);
                let voters = r.list(VOTER_BYTES, |r| {
                    Ok((ReplicaKey { node: NodeId(r.i32()?), directory: r.uuid()? }, r.u64()?))
                })?;
                let observers = r.list(OBSERVER_BYTES, |r| Ok((NodeId(r.i32()?), r.u64()?)))?;
                r.end()?;
                Ok(Word::Described { question, quorum: Described { term, committed, voters, observers } })
            }
            15 => {
                let (question, keys) = (r.u64()?, r.list(KEY_BYTES, take_key)?);
                r.end()?;
                Ok(Word::Reach { question, keys })
            }
            16 => {
                let question = r.u64()?;
                let reaches =
                    r.list(REACH_BYTES, |r| Ok((take_key(r)?, (LeaderEpoch(r.i32()?), take_offset(r)?))))?;
                r.end()?;
                Ok(Word::Reaches { question, reaches })
            }
            24 => Ok(Word::LogReports { question: r.u64()?, reports: take_reports(r)? }),
            17 => {
                let (question, transactional_id) = (r.u64()?, r.string()?);
                let producer = Producer { id: r.i64()?, epoch: r.u16()? as i16 };
                let adds = r.u8()? != 0;
                let partitions = r.list(PLACE_BYTES_MIN, |r| Ok((r.string()?, r.i32()?)))?;
                r.end()?;
                let confirm = Confirm { transactional_id, producer, adds, partitions };
                Ok(Word::Confirm { question, confirm })
            }
            18 => {
                let (question, coordinator_epoch) = (r.u64()?, r.i32()?);
                let confirmed = Confirmed { coordinator_epoch, codes: r.list(CODE_BYTES, take_code)? };
                r.end().map(|()| Word::Confirmed { question, confirmed })
            }
            19 => {
                let question = r.u64()?;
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
                r.end().map(|()| Word::Mark { question, marker, keys })
            }
            20 => {
                let question = r.u64()?;
                let marked = r.list(KEY_BYTES + CODE_BYTES, |r| Ok((take_key(r)?, take_code(r)?)))?;
                r.end().map(|()| Word::Marked { question, marked })
            }
            21 => {
                let events = r.list(EVENT_BYTES_MIN, |r| {
                    let (time_ms, bytes) = (r.i64()?.max(0), r.u32()? as usize);
                    Ok(AuditEvent { time_ms, json: String::from_utf8_lossy(r.bytes(bytes)?).into_owned() })
                })?;
                r.end().map(|()| Word::Audit(events))
            }
            _ => Err(Malformed::Range),
        }
    }
}

fn take_code(r: &mut Reader<'_>) -> Result<ErrorCode, Malformed> {
    Ok(ErrorCode::from_code(r.u16()? as i16))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::base::{Offset, TopicId};

    #[test]
    fn words_read_back_and_no_part_of_them_does() {
        let base = Position { index: 7, term: 2 };
        let records = vec![MetadataRecord::ClusterCreated { cluster: Uuid::from_u128(5) }];
        let verdicts =
            [Verdict::Made(9), Verdict::Stale(8), Verdict::NotLeader, Verdict::InDoubt, Verdict::Refused];
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(6)), index: 2 };
        let lack = Lack { key, first: Offset(3), end: Offset(9) };
        let entry = EncodedEntry { position: base, records: encode_records(&records) };
        let (leader, voters) = (Some(NodeId(2)), vec![NodeId(1), NodeId(2)]);
        let news = |committed| Word::News { question: 5, leader, voters: voters.clone(), committed };
        let voters_ends = vec![(ReplicaKey { node: NodeId(1), directory: Uuid::from_u128(8) }, 9)];
        let quorum =
            Described { term: 2, committed: 9, voters: voters_ends, observers: vec![(NodeId(4), 8)] };
        let producer = Producer { id: 70, epoch: 3 };
        let partitions = vec![("t".to_owned(), 4)];
        let confirm = Confirm { transactional_id: "x".into(), producer, adds: true, partitions };
        let marker = Marker {
            producer_id: 70,
            producer_epoch: 3,
            coordinator_epoch: 5,
            committed: true,
            transaction_version: 2,
        };
        let mut words = vec![
            Word::Describe { question: 6 },
            Word::Progress(MetadataProgress { node: NodeId(2), incarnation: Uuid::from_u128(3), index: 7 }),
            Word::Diverged { index: 7 },
            Word::Described { question: 6, quorum },
            Word::Propose { question: 3, base, records },
            Word::Lack(lack),
            Word::Reach { question: 8, keys: vec![key, key] },
            Word::Reaches { question: 8, reaches: vec![(key, (LeaderEpoch(3), Offset(9)))] },
            Word::Here(Address { host: "one".into(), port: 9094 }),
            Word::Confirm { question: 9, confirm },
            Word::Confirmed { question: 9, confirmed: Confirmed::refused(ErrorCode::ProducerFenced, 2) },
            Word::Mark { question: 9, marker, keys: vec![key] },
            Word::Marked { question: 9, marked: vec![(key, ErrorCode::NotLeaderOrFollower)] },
            Word::Audit(vec![AuditEvent { time_ms: 7, json: "{}".to_owned() }]),
            Word::Follow { question: 5, after: base },
            Word::Stands { may_vote: true, end: 7 },
            news(Committed::Entries(vec![entry.clone(), entry])),
        ];
        words.extend([false, true].map(|is_slow| Word::Ails { is_slow }));
        words.extend(verdicts.map(|verdict| Word::Answer { question: 4, verdict }));
        for word in words {
            let bytes = word.encode();
            assert_eq!(Word::decode(&bytes), Ok(word.clone()));
            for cut in 0..bytes.len() {
                Word::decode(&bytes.slice(..cut)).expect_err(&format!("{word:?} cut at {cut}"));
                for byte in [0, 1, 0x7f, 0x80, 0xff] {
                    let mut changed = bytes.to_vec();
                    changed[cut] = byte;
                    if let Ok(read) = Word::decode(&changed.into()) {
                        assert_eq!(Word::decode(&read.encode()), Ok(read));
                    }
                }
            }
        }
    }
}
