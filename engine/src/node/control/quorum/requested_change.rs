//! Metadata changes that a client waits for: they are retried until the request's timeout.
//!
//! A proposal names the log position it was decided on, and can only be committed directly after it. If its outcome is
//! unknown it is therefore safe to repeat, and the entry after that position shows whether it succeeded. Deciding again
//! without that check would report a client's own new topic as TOPIC_ALREADY_EXISTS.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, Signal};
use metadata::{MetadataRecord, Position};

use super::change_log::ChangeCause;
use super::changes::normalize;
use super::error::ControlError;
use super::state::MetadataQuorum;
use crate::node::context::catalog::Catalog;

/// The delay between attempts to commit a change. Other metadata changes can run meanwhile.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The upper limit on a request's timeout, because a waiting request holds its connection and its memory.
const TIMEOUT_MAX: Duration = Duration::from_mins(15);

/// How long a request waits for its metadata change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeTimeout(Duration);

impl ChangeTimeout {
    /// For requests without a timeout field: the default `request.timeout.ms` of Kafka's clients.
    pub(crate) const DEFAULT: ChangeTimeout = ChangeTimeout(Duration::from_secs(30));

    /// For topics that are created as a side effect of another request, which the client retries.
    pub(crate) const AUTO_CREATE: ChangeTimeout = ChangeTimeout(Duration::from_secs(5));

    /// Converts the `timeout_ms` of a request. Zero or less selects the default timeout, because clients that send
    /// such a value still expect the change to be made.
    pub(crate) fn from_millis(timeout_ms: i32) -> ChangeTimeout {
        match u64::try_from(timeout_ms) {
            Ok(millis @ 1..) => ChangeTimeout(Duration::from_millis(millis).min(TIMEOUT_MAX)),
            _ => ChangeTimeout::DEFAULT,
        }
    }

    /// Returns what is left of the timeout after `elapsed`, or `None` if it has expired.
    pub(crate) fn left_after(self, elapsed: Duration) -> Option<ChangeTimeout> {
        (elapsed < self.0).then(|| ChangeTimeout(self.0.saturating_sub(elapsed)))
    }

    pub(crate) fn duration(self) -> Duration {
        self.0
    }
}

/// A proposed metadata change, and the log position of the metadata from which it was computed.
struct Proposal<T> {
    base: Position,
    records: Vec<MetadataRecord>,
    response: T,
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Runs `change`, and stops waiting for it at the deadline. Call it on core 0.
    pub(in crate::node) async fn run_within<T: 'static, F>(
        &self,
        timeout: ChangeTimeout,
        change: impl FnOnce(Instant) -> F,
    ) -> Result<T, ControlError>
    where
        F: Future<Output = Result<T, ControlError>> + 'static,
    {
        let deadline = self.change_deadline(timeout.0);
        let outcome = Rc::new((RefCell::new(None), Signal::new()));
        let finished = outcome.1.wait();
        let (change, shared) = (change(deadline), outcome.clone());
        // Run the change in its own task, so that a timeout does not cancel it. It may have exclusive use of the Raft
        // voter, which cancelling would lose.
        self.context.runtime.spawn(async move {
            let result = change.await;
            shared.0.replace(Some(result));
            shared.1.notify();
        });
        self.context.wait_at_most(deadline.since(self.context.monotonic()), finished).await;
        outcome.0.take().unwrap_or(Err(ControlError::TimedOut))
    }

    /// Proposes a change until it is committed or `deadline` has passed.
    pub(in crate::node) async fn retry_change<T>(
        self: &Rc<Self>,
        cause: ChangeCause,
        deadline: Instant,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        let mut in_doubt: Option<Proposal<T>> = None;
        while self.context.monotonic() < deadline {
            let known = self.context.catalog().image().position();
            if let Some(proposal) = in_doubt.take_if(|proposal| proposal.base != known)
                && self.is_committed(&proposal).await?
            {
                self.wait_for_metadata_index(known.index, deadline).await;
                return Ok(proposal.response);
            }
            let decided = RefCell::new(None);
            let propose = |catalog: &Catalog| {
                let base = catalog.image().position();
                decided.replace(None);
                let records = match &in_doubt {
                    _ if self.context.monotonic() >= deadline => Vec::new(),
                    Some(proposal) if proposal.base == base => proposal.records.clone(),
                    Some(_) => Vec::new(),
                    None => {
                        let (mut records, response) = decide(catalog);
                        normalize(catalog, &mut records);
                        decided.replace(Some(Proposal { base, records: records.clone(), response }));
                        records
                    }
                };
                (records, ())
            };
            let turn = self.client_change_lock.lock();
            let Some(turn) =
                self.context.runtime.run_with_timeout(deadline.since(self.context.monotonic()), turn).await
            else {
                break;
            };
            let result = self.commit_change(cause, propose).await;
            drop(turn);
            match (result, decided.into_inner()) {
                (Ok(()), Some(proposal)) => return Ok(proposal.response),
                (Err(ControlError::InDoubt), Some(proposal)) => in_doubt = Some(proposal),
                (
                    Ok(()) | Err(ControlError::InDoubt | ControlError::NoLeader | ControlError::Conflict),
                    _,
                ) => {}
                (Err(error), _) => return Err(error),
            }
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
        Err(ControlError::TimedOut)
    }

    /// Returns whether the proposal was committed, by comparing its records with the log entry that follows its base
    /// position. Fails if a snapshot has replaced that entry.
    async fn is_committed<T>(&self, proposal: &Proposal<T>) -> Result<bool, ControlError> {
        let entries = self.with_member(|member| member.committed_after(proposal.base)).await;
        let entry =
            entries.and_then(|entries| entries.first()?.decode().ok()).ok_or(ControlError::InDoubt)?;
        // The fingerprint of the base may precede the proposed records.
        Ok(entry.records.ends_with(&proposal.records))
    }
}
