//! The Fetch and ListOffsets requests of one consumer to one leader. Performs no I/O.

use uuid::Uuid;
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, RequestHeader, ResponseHeader, Writer, fetch, list_offsets,
};

use super::assignment::Role;
use super::fetch_session::{FINAL_EPOCH, FetchPosition, FetchSession};
use super::log_worker::LogWorker;
use super::records::{Reading, RecordReader};
use crate::LoadError;
use crate::clock::now_ns;
use crate::group::positions::{PartitionHandle, Positions};
use crate::plan::{Acks, FetchLimits};
use crate::run::{RunContext, RunCounters};

/// The number of partitions per Fetch request when the data check reads the log after the load. Brokers respond
/// slowly to requests for thousands of mostly idle partitions.
const READ_BACK_PARTITIONS: usize = 32;

pub(super) const NOT_REQUESTED: LoadError =
    LoadError::Unexpected { what: "a partition that was not requested" };

#[derive(Debug)]
struct InFlight {
    api: ApiKey,
    version: i16,
    sent_ns: u64,
}

/// The effects of one response on the consumer.
#[derive(Debug, Default)]
pub(super) struct FetchEffects {
    /// Whether the consumer's position advanced in any partition.
    pub(super) advanced: bool,
    /// Partitions that this broker no longer leads.
    pub(super) moved: Vec<PartitionHandle>,
    /// Partitions whose new leader has fewer records than the consumer has already read. The data check's read after
    /// the load counts the lost records.
    pub(super) truncated: Vec<PartitionHandle>,
}

#[derive(Debug)]
pub(super) struct Fetcher {
    node: usize,
    reading: Reading,
    limits: FetchLimits,
    /// The partitions to fetch, in request order.
    partitions: Vec<PartitionHandle>,
    /// Partitions to add to `partitions` when the next request is built.
    added: Vec<PartitionHandle>,
    /// Partitions whose log start offset must be looked up.
    out_of_range: Vec<PartitionHandle>,
    /// `None` unless the consumer asks for fetch sessions.
    session: Option<FetchSession>,
    in_flight: Option<InFlight>,
    correlation_id: i32,
    /// The broker reads no request from this connection until then (KIP-219).
    muted_until_ns: u64,
}

impl Fetcher {
    pub(super) fn new(node: usize, reading: Reading, limits: FetchLimits, uses_session: bool) -> Fetcher {
        Fetcher {
            node,
            reading,
            limits,
            partitions: Vec::new(),
            added: Vec::new(),
            out_of_range: Vec::new(),
            session: uses_session.then(FetchSession::default),
            in_flight: None,
            correlation_id: 0,
            muted_until_ns: 0,
        }
    }

    pub(super) fn add(&mut self, handle: PartitionHandle) {
        self.added.push(handle);
    }

    /// When the request in flight was sent, or when its throttle time ends if that is later. A broker that is silent
    /// during the throttle time has not failed.
    pub(super) fn sent_ns(&self) -> Option<u64> {
        self.in_flight.as_ref().map(|request| request.sent_ns.max(self.muted_until_ns))
    }

    pub(super) fn session_id(&self) -> Option<i32> {
        self.session.as_ref()?.granted_id()
    }

    pub(super) fn into_partitions(self) -> impl Iterator<Item = PartitionHandle> {
        self.partitions.into_iter().chain(self.added)
    }

    /// Encodes the next request into `out`, and returns whether there is one.
    pub(super) fn next_request(
        &mut self,
        positions: &Positions,
        run: &RunContext,
        ends: &[i64],
        out: &mut Writer,
    ) -> Result<bool, LoadError> {
        if self.in_flight.is_some() {
            return Ok(false);
        }
        if !self.out_of_range.is_empty() {
            return self.encode_list_offsets(run, out).map(|()| true);
        }
        if !self.added.is_empty() {
            self.partitions.append(&mut self.added);
            self.partitions.sort_unstable_by_key(|(partition, _)| *partition);
        }

        let stops_at_end = self.reading.role == Role::ReadBack && run.plan.acks != Acks::None;
        self.partitions.retain(|handle| {
            positions.get(*handle).is_some_and(|position| match self.reading.role {
                Role::CatchUpOnce => position.offset < position.until,
                _ => !stops_at_end || position.offset < ends[handle.0],
            })
        });
        if self.partitions.is_empty() {
            return Ok(false);
        }

        self.encode_fetch(if stops_at_end { READ_BACK_PARTITIONS } else { usize::MAX }, positions, run, out);
        Ok(true)
    }

    fn encode_fetch(&mut self, limit: usize, positions: &Positions, run: &RunContext, out: &mut Writer) {
        let limits = self.limits;
        let wanted = |&handle: &PartitionHandle| {
            let position = positions.get(handle).expect("revoked partitions were removed");
            (handle.0, FetchPosition { offset: position.offset, leader_epoch: position.leader_epoch })
        };
        let mut listed: Vec<_> = self.partitions.iter().take(limit).map(wanted).collect();
        let (removed, (session_id, session_epoch)) = match &mut self.session {
            Some(session) => (session.prepare(&mut listed), session.id_and_epoch()),
            None => (Vec::new(), (0, FINAL_EPOCH)),
        };
        let removed = run.topics.group(removed.into_iter().map(|flat| (flat, ())), |partition, ()| partition);
        let forgotten: Vec<_> = removed
            .iter()
            .map(|(topic, partitions)| fetch::ForgottenTopic {
                topic: run.topics.name(*topic),
                topic_id: run.topics.id(*topic),
                partitions: List::of(partitions),
            })
            .collect();
        let entry = |&(partition, position): &(usize, FetchPosition)| fetch::Partition {
            partition: run.topics.locate(partition).1,
            current_leader_epoch: position.leader_epoch,
            fetch_offset: position.offset,
            partition_max_bytes: limits.partition_max_bytes as i32,
            ..fetch::Partition::default()
        };
        let entries: Vec<_> = listed.iter().map(entry).collect();
        let topic_of = |entry: &(usize, FetchPosition)| run.topics.locate(entry.0).0;
        let (mut topics, mut start) = (Vec::new(), 0);
        // Keep the partitions in their rotated order, even if that lists a topic twice. Java's consumer does the
        // same.
        for chunk in listed.chunk_by(|a, b| topic_of(a) == topic_of(b)) {
            let (topic, partitions) = (topic_of(&chunk[0]), List::of(&entries[start..start + chunk.len()]));
            topics.push(fetch::Topic {
                topic: run.topics.name(topic),
                topic_id: run.topics.id(topic),
                partitions,
            });
            start += chunk.len();
        }
        let request = fetch::Request {
            max_wait_ms: limits.max_wait.as_millis() as i32,
            min_bytes: limits.min_bytes as i32,
            // Use `read_committed` with transactions. The generator never aborts a transaction, so the consumer has
            // no aborted records to filter out.
            isolation_level: i8::from(run.plan.transaction.is_some()),
            max_bytes: limits.max_bytes as i32,
            session_id,
            session_epoch,
            topics: List::of(&topics),
            forgotten_topics_data: List::of(&forgotten),
            ..fetch::Request::default()
        };
        self.encode(run, run.fetch_version, &request, out);
    }

    fn encode_list_offsets(&mut self, run: &RunContext, out: &mut Writer) -> Result<(), LoadError> {
        let version = run.offsets_version.ok_or(LoadError::NoVersion { api: ApiKey::ListOffsets })?;
        let by_topic = run.topics.group(self.out_of_range.iter().copied(), |partition_index, _| {
            list_offsets::Partition {
                partition_index,
                timestamp: list_offsets::EARLIEST,
                ..Default::default()
            }
        });
        let topic = |(topic, partitions)| list_offsets::Topic { name: run.topics.name(topic), partitions };
        let topics = by_topic.into_iter().map(topic).collect();
        self.encode(
            run,
            version,
            &list_offsets::Request { replica_id: -1, topics, ..Default::default() },
            out,
        );
        Ok(())
    }

    fn encode<'q, Q: Message<'q>>(&mut self, run: &RunContext, version: i16, request: &Q, out: &mut Writer) {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: Q::KEY,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(run.plan.access.client_id().into()),
        };
        out.clear();
        header.frame(request, out);
        self.in_flight = Some(InFlight { api: Q::KEY, version, sent_ns: now_ns() });
    }

    /// Handles the response to the request in flight.
    pub(super) fn receive(
        &mut self,
        frame: &[u8],
        positions: &mut Positions,
        worker: Option<&mut LogWorker>,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<FetchEffects, LoadError> {
        let received_ns = now_ns();
        let InFlight { api, version, sent_ns } = self
            .in_flight
            .take()
            .ok_or(LoadError::Unexpected { what: "a response without a pending request" })?;
        let mut reader = Reader::new(frame);
        if ResponseHeader::decode(api, version, &mut reader)?.correlation_id != self.correlation_id {
            return Err(LoadError::Unexpected { what: "a response out of order" });
        }
        let effects = if api == ApiKey::Fetch {
            self.on_fetch(
                &fetch::Response::decode(version, &mut reader)?,
                (sent_ns, received_ns),
                positions,
                worker,
                run,
                tally,
            )?
        } else {
            self.on_log_starts(&list_offsets::Response::decode(version, &mut reader)?, positions, run, tally)?
        };
        self.partitions
            .retain(|handle| !effects.moved.contains(handle) && !effects.truncated.contains(handle));
        if self.session.as_ref().is_some_and(FetchSession::is_incremental) {
            // The broker rotates a session's partitions itself. Sorting lets `find` use a binary search.
            self.partitions.sort_unstable_by_key(|(partition, _)| *partition);
        } else if !self.partitions.is_empty() {
            // Brokers fill a response in request order, so partitions take turns at being first.
            self.partitions.rotate_left(1);
        }
        Ok(effects)
    }

    fn on_fetch(
        &mut self,
        response: &fetch::Response<'_>,
        (sent_ns, received_ns): (u64, u64),
        positions: &mut Positions,
        mut worker: Option<&mut LogWorker>,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<FetchEffects, LoadError> {
        self.muted_until_ns = tally.fetch_throttle.record(response.throttle_time_ms, received_ns);

        let measured = tally.recorder.measures(received_ns);
        if let Some(session) = &mut self.session {
            let counts = &mut tally.fetch_sessions;
            if session.recover(response.error_code) {
                counts.resets += u64::from(measured);
                return Ok(FetchEffects::default());
            }
            let count = if session.is_incremental() {
                &mut counts.incremental_fetches
            } else {
                &mut counts.full_fetches
            };
            *count += u64::from(measured);
            session.on_response(response.session_id);
        }
        if response.error_code.is_err() {
            return Err(failure(response.error_code, tally));
        }
        let samples_lag =
            self.reading.is_member && measured && tally.recorder.is_in_totals(self.reading.group);
        let mut records = RecordReader::new(run, self.reading, received_ns);
        let (mut effects, mut cursor) = (FetchEffects::default(), 0);
        for topic in &response.responses {
            let index = run.topics.find(&topic.topic, topic.topic_id).ok_or(NOT_REQUESTED)?;
            for data in &topic.partitions {
                let handle =
                    find(&self.partitions, &mut cursor, run.topics.flat(index, data.partition_index))?;
                if let Some(session) = &mut self.session {
                    let is_valid = data.error_code == ErrorCode::None;
                    session.set_high_watermark(handle.0, is_valid.then_some(data.high_watermark));
                }
                let Some(position) = positions.get_mut(handle) else { continue };
                match data.error_code {
                    ErrorCode::None => {
                        let before = position.offset;
                        let bytes = data.records.as_bytes().unwrap_or_default();
                        match worker.as_deref_mut() {
                            Some(worker) => records.hold(handle, self.node, bytes, worker, tally),
                            None => records.read(handle.0, bytes, position, tally),
                        }
                        effects.advanced |= position.offset != before;
                        if samples_lag && self.session.is_none() {
                            tally.group_stats.record_lag(data.high_watermark, before);
                        }
                    }
                    ErrorCode::OffsetOutOfRange => self.out_of_range.push(handle),
                    code if run.leaders.may_have_moved(code) => effects.moved.push(handle),
                    code => return Err(failure(code, tally)),
                }
            }
        }
        if let Some(session) = self.session.as_ref().filter(|_| samples_lag) {
            // Sample the omitted partitions too, so that lag means the same with and without a session.
            for (high_watermark, offset) in session.offsets() {
                tally.group_stats.record_lag(high_watermark, offset);
            }
        }
        records.finish(sent_ns, tally);
        Ok(effects)
    }

    /// Handles a ListOffsets response by resuming the out-of-range partitions at their log start offsets.
    fn on_log_starts(
        &mut self,
        response: &list_offsets::Response<'_>,
        positions: &mut Positions,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<FetchEffects, LoadError> {
        let requested = std::mem::take(&mut self.out_of_range);
        if response.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() < requested.len() {
            return Err(LoadError::Unexpected {
                what: "a ListOffsets response without the requested partition",
            });
        }
        let (mut effects, mut cursor) = (FetchEffects::default(), 0);
        for topic in &response.topics {
            let index = run.topics.find(&topic.name, Uuid::nil()).ok_or(NOT_REQUESTED)?;
            for start in &topic.partitions {
                let handle = find(&requested, &mut cursor, run.topics.flat(index, start.partition_index))?;
                let Some(position) = positions.get_mut(handle) else { continue };
                match start.error_code {
                    ErrorCode::None if start.offset >= position.offset => {
                        if self.reading.role == Role::Tail {
                            let correction = position.offset - start.offset;
                            tally.recorder.correct_lag(self.reading.group, handle.0, now_ns(), correction);
                        }
                        tally.checker.set_time(run.stamp_ns(now_ns()));
                        tally.checker.skip_to(position.session, start.offset.min(position.until));
                        (position.offset, effects.advanced) = (start.offset, true);
                    }
                    ErrorCode::None if run.leaders.changed() > 0 => effects.truncated.push(handle),
                    ErrorCode::None => return Err(LoadError::Fetch { code: ErrorCode::OffsetOutOfRange }),
                    code if run.leaders.may_have_moved(code) => effects.moved.push(handle),
                    code => return Err(LoadError::Fetch { code }),
                }
            }
        }
        Ok(effects)
    }
}

/// Finds a response's `partition` in the `requested` list. The search starts at `cursor`, after the previous match,
/// because a full response keeps the request's order. An incremental response does not, but then the list is sorted.
fn find(
    requested: &[PartitionHandle],
    cursor: &mut usize,
    partition: Option<usize>,
) -> Result<PartitionHandle, LoadError> {
    let mut order = (*cursor..requested.len()).chain(0..*cursor);
    let is_match = |index: &usize| Some(requested[*index].0) == partition;
    let index = order
        .next()
        .filter(is_match)
        .or_else(|| requested.binary_search_by_key(&partition, |handle| Some(handle.0)).ok())
        .or_else(|| order.find(is_match))
        .ok_or(NOT_REQUESTED)?;
    *cursor = index + 1;
    Ok(requested[index])
}

pub(super) fn failure(code: ErrorCode, tally: &mut RunCounters) -> LoadError {
    tally.refused(code, 1);
    LoadError::Fetch { code }
}
