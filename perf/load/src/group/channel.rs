//! A member's requests to its coordinator: version selection, decoding and timeouts.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::Duration;

use client::coordinator::CoordinatorKey;
use client::{CALL_TIMEOUT, ClientError};
use wire::{ApiKey, DecodeError, ErrorCode, Message, Reader, ResponseHeader};

use crate::LoadError;
use crate::clock::now_ns;
use crate::coordinator::Coordinator;
use crate::run::RunContext;

/// Kafka's default `session.timeout.ms`, also used as the rebalance timeout.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

/// A request that has not succeeded after this time, including retries, ends the run.
const RETRIES_TIMEOUT_NS: u64 = 120_000_000_000;

/// A request that was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentRequest {
    pub(super) api: ApiKey,
    version: i16,
    /// The time of the first attempt.
    pub(super) sent_ns: u64,
}

impl SentRequest {
    pub(super) fn decode<'a, A: Message<'a>>(&self, frame: &'a [u8]) -> Result<A, DecodeError> {
        let mut reader = Reader::new(frame);
        ResponseHeader::decode(self.api, self.version, &mut reader)?;
        A::decode(self.version, &mut reader)
    }

    fn is_expired(&self, now_ns: u64) -> bool {
        now_ns > self.sent_ns + RETRIES_TIMEOUT_NS
    }
}

#[derive(Debug)]
pub(super) struct GroupChannel {
    group: String,
    coordinator: Coordinator,
    in_flight: Option<SentRequest>,
    /// When the current attempt times out and the request is retried on a new connection.
    deadline_ns: u64,
}

impl GroupChannel {
    pub(super) fn new(group: &str) -> GroupChannel {
        let coordinator = Coordinator::unconnected(CoordinatorKey::Group(group.to_owned()));
        GroupChannel { group: group.to_owned(), coordinator, in_flight: None, deadline_ns: u64::MAX }
    }

    /// Whether the next request can be sent.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.coordinator.versions().is_some()
    }

    pub(super) fn new_socket(&mut self) -> Option<&TcpStream> {
        self.coordinator.new_socket()
    }

    pub(super) fn take_coordinator_changes(&mut self) -> u64 {
        self.coordinator.take_moves()
    }

    /// Returns when the channel must be polled even without a socket event. It applies only while the channel is not
    /// idle.
    pub(super) fn next_due_ns(&self, now_ns: u64) -> u64 {
        self.coordinator.next_due_ns(now_ns).min(self.deadline_ns)
    }

    /// Queues a request in the highest common version up to `newest`.
    pub(super) fn send<'q, Q: Message<'q>>(
        &mut self,
        run: &RunContext,
        newest: i16,
        request: &Q,
    ) -> Result<(), LoadError> {
        let common = self.coordinator.versions().and_then(|versions| versions.of(Q::KEY));
        let version = common.ok_or_else(|| self.failure(Q::KEY, ErrorCode::UnsupportedVersion))?.min(newest);
        self.coordinator.ask(run, version, request);
        let sent_ns = now_ns();
        self.await_response(SentRequest { api: Q::KEY, version, sent_ns }, sent_ns);
        Ok(())
    }

    /// Returns the request in flight and its response once that has arrived.
    pub(super) fn poll(
        &mut self,
        run: &RunContext,
        now_ns: u64,
    ) -> Result<Option<(SentRequest, Vec<u8>)>, LoadError> {
        if self.is_idle() {
            return Ok(None);
        }
        if let Some(frame) = self.coordinator.answer(run, now_ns)? {
            return Ok(self.in_flight.take().map(|request| (request, frame)));
        }
        if let Some(request) = self.in_flight.filter(|_| now_ns >= self.deadline_ns) {
            if request.is_expired(now_ns) {
                let address = format!("the coordinator of group {}", self.group);
                return Err(ClientError::Io {
                    address,
                    api: request.api,
                    source: ErrorKind::TimedOut.into(),
                }
                .into());
            }
            self.coordinator.reconnect(now_ns);
            self.await_response(request, now_ns);
        }
        Ok(None)
    }

    /// Resends a request after a transient error. Any other error ends the run.
    pub(super) fn retry(
        &mut self,
        request: SentRequest,
        code: ErrorCode,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        if request.is_expired(now_ns) || !self.coordinator.retry(code, now_ns) {
            return Err(self.failure(request.api, code));
        }
        self.await_response(request, now_ns);
        Ok(())
    }

    fn await_response(&mut self, request: SentRequest, now_ns: u64) {
        let timeout = match request.api {
            // Allow more time, because the coordinator delays these responses until the slowest member has rejoined.
            ApiKey::JoinGroup | ApiKey::SyncGroup => SESSION_TIMEOUT + CALL_TIMEOUT,
            _ => CALL_TIMEOUT,
        };
        (self.in_flight, self.deadline_ns) = (Some(request), now_ns + timeout.as_nanos() as u64);
    }

    fn failure(&self, api: ApiKey, code: ErrorCode) -> LoadError {
        let lacks_protocol = api == ApiKey::ConsumerGroupHeartbeat && code == ErrorCode::UnsupportedVersion;
        let detail = lacks_protocol.then(|| "use --group-protocol classic with this broker".to_owned());
        ClientError::Refused { what: format!("{api:?} failed for group {}", self.group), code, detail }.into()
    }
}
