//! The ShareFetch requests of one consumer to one leader. As in Java's consumer, each request carries the
//! acknowledgements for the previous response. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use client::share::{Acknowledgements, PartitionId, ShareMembership, ShareSession, is_transient};
use wire::{ApiKey, ErrorCode, Message, Reader, RequestHeader, ResponseHeader, Writer, share_fetch};

use super::fetcher::{NOT_REQUESTED, failure};
use super::queue_worker::{AcceptedRecords, QueueWorker};
use crate::LoadError;
use crate::check::Acceptance;
use crate::clock::now_ns;
use crate::interval::LatencyKind;
use crate::plan::FetchLimits;
use crate::run::{RunContext, RunCounters};

/// The delay before a retry after an error. Java's client waits longer, but a longer wait would make the broker's
/// results look worse.
const BACKOFF_NS: u64 = 10_000_000;

#[derive(Debug, Default)]
pub(super) struct ShareFetcher {
    node: usize,
    max_records: i32,
    limits: FetchLimits,
    session: ShareSession,
    acknowledgements: Acknowledgements,
    /// The partitions of the request in flight. The response may omit those with neither records nor an error.
    requested: Vec<PartitionId>,
    /// The accepted records of the previous response, which the broker has not confirmed yet.
    accepted: BTreeMap<PartitionId, AcceptedRecords>,
    /// The earliest time at which the locks on the records in `accepted` can expire.
    locked_until_ns: u64,
    /// The time until which no request is sent. It is set while the records in `accepted` are being processed, and
    /// after an error.
    paused_until_ns: Option<u64>,
    sent_ns: Option<u64>,
    /// The broker reads no request from this connection until then (KIP-219).
    muted_until_ns: u64,
    correlation_id: i32,
}

impl ShareFetcher {
    pub(super) fn new(node: usize, max_records: i32, limits: FetchLimits) -> ShareFetcher {
        ShareFetcher { node, max_records, limits, ..ShareFetcher::default() }
    }

    /// When the request in flight was sent, or when its throttle time ends if that is later.
    pub(super) fn sent_ns(&self) -> Option<u64> {
        self.sent_ns.map(|sent_ns| sent_ns.max(self.muted_until_ns))
    }

    pub(super) fn paused_until_ns(&self) -> Option<u64> {
        self.paused_until_ns
    }

    /// Returns whether the fetcher has unconfirmed records below the `ends` offsets. Later records are ignored,
    /// because other clients may keep writing to an existing topic.
    pub(super) fn holds_records_below(&self, ends: &[i64]) -> bool {
        self.accepted.values().any(|records| records.start_below(ends))
    }

    fn holds_records(&self) -> bool {
        !self.accepted.is_empty()
    }

    pub(super) fn tick(&mut self, now_ns: u64) {
        self.paused_until_ns.take_if(|until_ns| *until_ns <= now_ns);
    }

    /// Ends the session because its connection closed.
    pub(super) fn abandon(self, tally: &mut RunCounters) {
        let acceptance = if self.sent_ns.is_some() { Acceptance::Unknown } else { Acceptance::Refused };
        self.accepted.into_values().for_each(|records| records.settle(acceptance, tally));
    }

    /// Encodes the next request into `out`, and returns whether there is one.
    pub(super) fn next_request(
        &mut self,
        member: &ShareMembership,
        run: &RunContext,
        out: &mut Writer,
    ) -> Result<bool, LoadError> {
        if self.sent_ns.is_some() || self.paused_until_ns.is_some() {
            return Ok(false);
        }
        let is_led =
            |id: &PartitionId| flat_index(*id, run).and_then(|p| run.leaders.of(p)) == Some(self.node);
        let wanted: BTreeSet<_> = member.assignment().iter().copied().filter(is_led).collect();
        if wanted.is_empty() && !self.holds_records() {
            return Ok(false);
        }
        self.requested.clear();
        self.requested.extend(&wanted);
        let request = share_fetch::Request {
            max_wait_ms: self.limits.max_wait.as_millis() as i32,
            min_bytes: self.limits.min_bytes as i32,
            max_bytes: self.limits.max_bytes as i32,
            max_records: self.max_records,
            batch_size: self.max_records,
            ..self.session.fetch(member.identity(), wanted, std::mem::take(&mut self.acknowledgements))
        };
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: ApiKey::ShareFetch,
            api_version: version(run)?,
            correlation_id: self.correlation_id,
            client_id: Some(run.plan.access.client_id().into()),
        };
        out.clear();
        header.frame(&request, out);
        self.sent_ns = Some(now_ns());
        Ok(true)
    }

    /// Handles the response to the request in flight.
    pub(super) fn receive(
        &mut self,
        frame: &[u8],
        worker: &mut QueueWorker,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        let (received_ns, version, mut reader) = (now_ns(), version(run)?, Reader::new(frame));
        let header = ResponseHeader::decode(ApiKey::ShareFetch, version, &mut reader)?;
        let sent_ns = self.sent_ns.take().filter(|_| header.correlation_id == self.correlation_id);
        let sent_ns = sent_ns.ok_or(LoadError::Unexpected { what: "a response out of order" })?;
        let response = share_fetch::Response::decode(version, &mut reader)?;
        self.muted_until_ns = tally.fetch_throttle.record(response.throttle_time_ms, received_ns);
        self.settle(&response, received_ns, tally);
        if response.error_code.is_err() {
            self.session = ShareSession::default();
            return self.back_off(response.error_code, received_ns, tally);
        }
        for (id, data) in partitions(&response) {
            let flat = flat_index(id, run).ok_or(NOT_REQUESTED)?;
            if data.error_code.is_err() {
                self.back_off(data.error_code, received_ns, tally)?;
                if has_moved(data.error_code) && run.leaders.are_several() {
                    tally.strays.push((flat, self.node, self.limits.response_due_ns(sent_ns)));
                }
            } else if !data.acquired_records.is_empty() {
                let records =
                    worker.process((id.0, flat), data, received_ns, &mut self.acknowledgements, run, tally);
                self.accepted.insert(id, records);
            }
        }
        if let Some(records) = self.accepted.values().next() {
            if tally.recorder.is_in_totals(worker.group_index) {
                tally.recorder.request_latency(
                    records.flat,
                    LatencyKind::Fetch,
                    sent_ns,
                    sent_ns,
                    received_ns,
                );
            }
            self.paused_until_ns = Some(worker.free_ns());
            self.locked_until_ns = sent_ns + response.acquisition_lock_timeout_ms.max(0) as u64 * 1_000_000;
        } else {
            let failed: BTreeSet<_> = partitions(&response)
                .filter(|(_, data)| data.error_code.is_err())
                .map(|(id, _)| id)
                .collect();
            let served = self.requested.iter().filter(|id| !failed.contains(*id));
            for flat in served.filter_map(|id| flat_index(*id, run)) {
                worker.found_empty(flat, run.stamp_ns(received_ns), tally);
            }
        }
        Ok(())
    }

    /// Records the results of the acknowledgements that the request carried.
    fn settle(&mut self, response: &share_fetch::Response<'_>, now_ns: u64, tally: &mut RunCounters) {
        let mut accepted = std::mem::take(&mut self.accepted);
        for (id, data) in partitions(response) {
            let Some(records) = accepted.remove(&id) else { continue };
            let acceptance = match data.acknowledge_error_code {
                // Trust a success only while the locks are valid. Brokers also report success for an expired lock if
                // the start offset has passed the record.
                ErrorCode::None if now_ns < self.locked_until_ns => Acceptance::Confirmed,
                ErrorCode::InvalidRecordState => Acceptance::Refused,
                _ => Acceptance::Unknown,
            };
            records.settle(acceptance, tally);
        }
        accepted.into_values().for_each(|records| records.settle(Acceptance::Unknown, tally));
    }

    fn back_off(&mut self, code: ErrorCode, now_ns: u64, tally: &mut RunCounters) -> Result<(), LoadError> {
        self.paused_until_ns = Some(now_ns + BACKOFF_NS);
        if is_transient(code) { Ok(()) } else { Err(failure(code, tally)) }
    }
}

/// Returns whether this error means that the partition's leader has changed. Coordinator errors do not count, because
/// the leader only forwards them.
fn has_moved(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::KafkaStorageError
    )
}

fn version(run: &RunContext) -> Result<i16, LoadError> {
    run.share_fetch_version.ok_or(LoadError::NoVersion { api: ApiKey::ShareFetch })
}

fn flat_index((topic_id, partition): PartitionId, run: &RunContext) -> Option<usize> {
    run.topics.flat(run.topics.find("", topic_id)?, partition)
}

fn partitions<'r, 'a>(
    response: &'r share_fetch::Response<'a>,
) -> impl Iterator<Item = (PartitionId, &'r share_fetch::PartitionData<'a>)> {
    response.responses.iter().flat_map(|t| t.partitions.iter().map(|p| ((t.topic_id, p.partition_index), p)))
}
