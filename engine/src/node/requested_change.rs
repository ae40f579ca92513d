//! Metadata changes that a client waits for: they are retried until the request's timeout.
//!
//! A proposal names the log position it was decided on, and can only be committed directly after it. If its outcome is
//! unknown it is therefore safe to repeat, and the entry after that position shows whether it succeeded. Deciding again
//! without that check would report a client's own new topic as TOPIC_ALREADY_EXISTS.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::catalog::Catalog;
use super::changes::normalize;
use super::control::ControlError;
use super::core::Core;
use crate::base::{CoreId, Instant, Signal};
use crate::io::Runtime;
use crate::metadata::{MetadataRecord, Position};
use crate::node::cluster::change_log::ChangeCause;

/// The pause between attempts, in which other changes get their turn.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// A waiting request holds its connection and its memory.
const TIMEOUT_MAX: Duration = Duration::from_mins(15);

/// How long a request waits for its metadata change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeTimeout(Duration);

impl ChangeTimeout {
    /// For requests without a timeout field: the default `request.timeout.ms` of Kafka's clients.
    pub(crate) const DEFAULT: ChangeTimeout = ChangeTimeout(Duration::from_secs(30));

    /// For topics that are created as a side effect of another request, which the client retries.
    pub(crate) const AUTO_CREATE: ChangeTimeout = ChangeTimeout(Duration::from_secs(5));

    /// The `timeout_ms` of a request. Clients that send zero or less still expect the change to be made.
    pub(crate) fn from_millis(timeout_ms: i32) -> ChangeTimeout {
        match u64::try_from(timeout_ms) {
            Ok(millis @ 1..) => ChangeTimeout(Duration::from_millis(millis).min(TIMEOUT_MAX)),
            _ => ChangeTimeout::DEFAULT,
        }
    }
}

/// A decision, and the metadata position it was made on.
struct Proposal<T> {
    base: Position,
    records: Vec<MetadataRecord>,
    response: T,
}

impl<R: Runtime> Core<R> {
    /// Like [`Core::change_metadata`], but retries across controller elections until `timeout`. A sole voter ignores
    /// the timeout and waits for its disk.
    pub(crate) async fn change_metadata_within<T, F>(
        self: &Rc<Self>,
        timeout: ChangeTimeout,
        decide: F,
    ) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        let change = move |core: Rc<Self>, deadline: Instant| async move {
            retry(&core, ChangeCause::Requested, deadline, decide).await
        };
        self.call(CoreId(0), move |core| run_within(core, timeout, change)).await
    }
}

/// Runs `change`, and stops waiting for it at the deadline. Call it on core 0.
pub(super) async fn run_within<R: Runtime, T: 'static, F>(
    core: Rc<Core<R>>,
    timeout: ChangeTimeout,
    change: impl FnOnce(Rc<Core<R>>, Instant) -> F,
) -> Result<T, ControlError>
where
    F: Future<Output = Result<T, ControlError>> + 'static,
{
    let deadline = core.change_deadline(timeout.0);
    let outcome = Rc::new((RefCell::new(None), Signal::new()));
    let finished = outcome.1.wait();
    let (change, shared) = (change(core.clone(), deadline), outcome.clone());
    // An attempt may hold the voter and cannot be cancelled, so it runs in a task of its own.
    core.runtime.spawn(async move {
        let result = change.await;
        shared.0.replace(Some(result));
        shared.1.notify();
    });
    core.wait_at_most(deadline.since(core.monotonic()), finished).await;
    outcome.0.take().unwrap_or(Err(ControlError::TimedOut))
}

/// Proposes a change until it is committed or `deadline` has passed.
pub(super) async fn retry<R: Runtime, T>(
    core: &Rc<Core<R>>,
    cause: ChangeCause,
    deadline: Instant,
    decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
) -> Result<T, ControlError> {
    let mut in_doubt: Option<Proposal<T>> = None;
    while core.monotonic() < deadline {
        let known = core.catalog().image().position();
        if let Some(proposal) = in_doubt.take_if(|proposal| proposal.base != known)
            && is_committed(core, &proposal).await?
        {
            core.wait_for_metadata_index(known.index, deadline).await;
            return Ok(proposal.response);
        }
        let decided = RefCell::new(None);
        let propose = |catalog: &Catalog| {
            let base = catalog.image().position();
            decided.replace(None);
            let records = match &in_doubt {
                _ if core.monotonic() >= deadline => Vec::new(),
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
        let turn = core.control().client_change_lock.lock();
        let Some(turn) = core.runtime.limited(deadline.since(core.monotonic()), turn).await else { break };
        let result = core.change_metadata_on_core_0(cause, propose).await;
        drop(turn);
        match (result, decided.into_inner()) {
            (Ok(()), Some(proposal)) => return Ok(proposal.response),
            (Err(ControlError::InDoubt), Some(proposal)) => in_doubt = Some(proposal),
            (Ok(()) | Err(ControlError::InDoubt | ControlError::NoLeader | ControlError::Conflict), _) => {}
            (Err(error), _) => return Err(error),
        }
        core.runtime.sleep(RETRY_BACKOFF).await;
    }
    Err(ControlError::TimedOut)
}

/// Whether the committed entry after the proposal's base holds its records. Fails if a snapshot has replaced that
/// entry.
async fn is_committed<R: Runtime, T>(core: &Core<R>, proposal: &Proposal<T>) -> Result<bool, ControlError> {
    let entries = core.control().with_member(|member| member.committed_after(proposal.base)).await;
    let entry = entries.and_then(|entries| entries.first()?.decode().ok()).ok_or(ControlError::InDoubt)?;
    // A record that raises the metadata version may precede them.
    Ok(entry.records.ends_with(&proposal.records))
}
