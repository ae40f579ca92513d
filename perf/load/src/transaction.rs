//! Runs a producer's transactions one at a time, as an application that uses Kafka's client does.
//!
//! | From | To | When |
//! |---|---|---|
//! | `Idle` | `Open`, through `Adding` in protocol version 1 | A record is due |
//! | `Open` | `Flushing` | The record or time limit is reached, or the load ends |
//! | `Flushing` | `Ending` | Every record is acknowledged |
//! | `Ending` | `Idle` | The coordinator has committed |
//!
//! Only an open transaction accepts records. Records that fall due in other states wait in the schedule and
//! accumulate latency. Transactions are never aborted: a non-retriable error ends the run.

use std::ops::Range;

use client::Client;
use rustc_hash::FxHashMap;
use wire::{ApiKey, ErrorCode, Message, Reader, ResponseHeader, add_partitions_to_txn, end_txn};

use super::LoadError;
use super::batch_template::BatchProducer;
use super::coordinator::Coordinator;
use super::plan::{TRANSACTION_TIME_MAX, TransactionSize};
use super::run::{RunContext, RunCounters, TransactionProtocol};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Idle,
    Adding { version: i16 },
    Open { until_ns: u64 },
    Flushing { closed_ns: u64 },
    Ending { closed_ns: u64, asked_ns: u64 },
}

/// When a producer's next record is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NextRecord {
    Now,
    Later,
    Never,
}

/// The transaction state of one transactional ID.
#[derive(Debug)]
pub(super) struct Transactor {
    id: String,
    producer_id: i64,
    epoch: i16,
    protocol: TransactionProtocol,
    records_max: u64,
    length_ns: u64,
    coordinator: Coordinator,
    state: State,
    /// Number of records in the current transaction. `unsealed` counts those whose batches are still being filled.
    records: u64,
    unsealed: u64,
    /// Number of records sent to each partition in the current producer epoch.
    sequences: FxHashMap<usize, u64>,
    /// The partitions that the producer writes to, as indexes across all topics.
    partitions: Range<usize>,
}

impl Transactor {
    /// Creates the transaction state of producer `index` from its coordinator connection and producer ID. Returns
    /// `None` in a run without transactions.
    pub(super) fn new(
        index: usize,
        run: &RunContext,
        client: Client,
        (producer_id, epoch): (i64, i16),
    ) -> Result<Option<Transactor>, LoadError> {
        let Some((size, protocol)) = run.plan.transaction.zip(run.transactions) else { return Ok(None) };
        let (records_max, length) = match size {
            TransactionSize::Records(records) => (records, TRANSACTION_TIME_MAX),
            TransactionSize::Time(length) => (u64::MAX, length),
        };
        let id = run.transactional_id(index);
        let coordinator = Coordinator::new(&id, client, run)?;
        Ok(Some(Transactor {
            id,
            producer_id,
            epoch,
            protocol,
            records_max,
            length_ns: length.as_nanos() as u64,
            coordinator,
            state: State::Idle,
            records: 0,
            unsealed: 0,
            sequences: FxHashMap::default(),
            partitions: run.plan.producer_partitions(index),
        }))
    }

    /// Returns whether all records have been committed.
    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Idle
    }

    /// Returns whether the transaction can accept another record.
    pub(super) fn has_room(&self) -> bool {
        matches!(self.state, State::Open { .. }) && self.records < self.records_max
    }

    /// Returns the time at which the transaction stopped accepting records and began to wait for their
    /// acknowledgements, or `None` in other states. In this state, batches are sent even if they are not full.
    pub(super) fn flushing_since(&self) -> Option<u64> {
        if let State::Flushing { closed_ns } = self.state { Some(closed_ns) } else { None }
    }

    /// Counts a record that was added to a batch.
    pub(super) fn take_record(&mut self) {
        self.records += 1;
        self.unsealed += 1;
    }

    /// Assigns sequence numbers to a batch of `records` records, and returns the producer fields for its header.
    pub(super) fn seal(&mut self, partition: usize, records: u64) -> BatchProducer {
        let sequence = self.sequences.entry(partition).or_default();
        let base_sequence = (*sequence & 0x7FFF_FFFF) as i32;
        *sequence += records;
        self.unsealed -= records;
        BatchProducer { id: self.producer_id, epoch: self.epoch, base_sequence, is_transactional: true }
    }

    /// Advances the state machine. `is_clear` means that the producer has no batch queued or in flight.
    pub(super) fn step(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        next: NextRecord,
        is_clear: bool,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let open = State::Open { until_ns: now_ns + self.length_ns };
        let before = self.state;
        self.state = match before {
            State::Idle if next == NextRecord::Now => match self.protocol.add_version {
                Some(version) => {
                    self.request_add_partitions(run, version);
                    State::Adding { version }
                }
                None => open,
            },
            State::Adding { version } if self.is_added(run, tally, version, now_ns)? => open,
            State::Open { until_ns }
                if now_ns >= until_ns || !self.has_room() || next == NextRecord::Never =>
            {
                // In protocol version 2, the coordinator does not know about a transaction without records, so there
                // is nothing to commit.
                let is_known = self.records > 0 || self.protocol.add_version.is_some();
                if is_known { State::Flushing { closed_ns: now_ns } } else { State::Idle }
            }
            State::Flushing { closed_ns } if is_clear && self.unsealed == 0 => {
                self.ask_to_commit(run);
                State::Ending { closed_ns, asked_ns: now_ns }
            }
            State::Ending { closed_ns, asked_ns } if self.is_committed(run, tally, now_ns)? => {
                let records = std::mem::take(&mut self.records);
                if tally.recorder.measures(now_ns) {
                    tally.commits.record(records, now_ns - asked_ns, now_ns - closed_ns);
                }
                State::Idle
            }
            _ => before,
        };
        Ok(())
    }

    /// Sends one AddPartitionsToTxn for all partitions, so that the generator does not add a round trip per
    /// partition.
    fn request_add_partitions(&mut self, run: &RunContext, version: i16) {
        let grouped =
            run.topics.group(self.partitions.clone().map(|flat| (flat, ())), |partition, ()| partition);
        let topic =
            |(topic, partitions)| add_partitions_to_txn::Topic { name: run.topics.name(topic), partitions };
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: &self.id,
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: grouped.into_iter().map(topic).collect(),
            ..add_partitions_to_txn::Request::default()
        };
        self.coordinator.ask(run, version, &request);
    }

    fn is_added(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        version: i16,
        now_ns: u64,
    ) -> Result<bool, LoadError> {
        let Some(frame) = self.coordinator.answer(run, now_ns)? else { return Ok(false) };
        let mut reader = Reader::new(&frame);
        ResponseHeader::decode(ApiKey::AddPartitionsToTxn, version, &mut reader)?;
        let answer = add_partitions_to_txn::Response::decode(version, &mut reader)?;
        let results =
            answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
        let errors = results.map(|result| result.partition_error_code).filter(|code| code.is_err());
        let cause = errors.min_by_key(|code| *code == ErrorCode::OperationNotAttempted);
        self.is_granted(tally, cause.unwrap_or(ErrorCode::None), now_ns)
    }

    fn ask_to_commit(&mut self, run: &RunContext) {
        let request = end_txn::Request {
            transactional_id: &self.id,
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed: true,
        };
        self.coordinator.ask(run, self.protocol.end_version, &request);
    }

    fn is_committed(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<bool, LoadError> {
        let Some(frame) = self.coordinator.answer(run, now_ns)? else { return Ok(false) };
        let mut reader = Reader::new(&frame);
        ResponseHeader::decode(ApiKey::EndTxn, self.protocol.end_version, &mut reader)?;
        let answer = end_txn::Response::decode(self.protocol.end_version, &mut reader)?;
        if !answer.error_code.is_err() && answer.producer_id >= 0 {
            // Each EndTxn bumps the producer epoch, which restarts the sequence numbers (KIP-890).
            (self.producer_id, self.epoch) = (answer.producer_id, answer.producer_epoch);
            self.sequences.clear();
        }
        self.is_granted(tally, answer.error_code, now_ns)
    }

    fn is_granted(
        &mut self,
        tally: &mut RunCounters,
        code: ErrorCode,
        now_ns: u64,
    ) -> Result<bool, LoadError> {
        if code.is_err() {
            if !self.coordinator.retry(code, now_ns) {
                return Err(LoadError::Transaction { code });
            }
            tally.retried(now_ns);
        }
        Ok(!code.is_err())
    }
}
