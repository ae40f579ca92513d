//! The transaction coordinator for one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use base::{AppendId, Bug, Instant, Now, Token, WallMs, planted};
use metadata::config::TransactionSettings;
use wire::DecodeError;
use wire::stored::transaction::TransactionKey;

use super::request::{
    ProducerIdAndEpoch, TransactionError, TxnEffect, TxnOperation, TxnRequest, TxnResponse,
};
use super::state::{Transaction, TxnState};
use super::stored;
use super::transitions::{self, InitRequest, Transition};
use crate::budget::{BudgetCharge, StateBudget};

/// Maximum length of a transactional id in bytes. The id must fit in a record key and in responses.
const ID_BYTES_MAX: usize = 32_000;

/// The memory of a transactional id's slot in a half-full B-tree node, and of its empty request queue.
const ENTRY_BYTES: usize = 768;

/// The memory of one partition of a transaction, without the topic name.
const PARTITION_BYTES: usize = 80;

/// Maximum number of queued requests per transactional id. Further requests get CONCURRENT_TRANSACTIONS.
const WAITING_PER_ID_MAX: usize = 256;

/// How long a request may stay queued before it fails with CONCURRENT_TRANSACTIONS.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay before the coordinator tries again to abort or complete a transaction after a failed append.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Maximum number of transactional ids removed in one expiration pass.
const EXPIRED_PER_PASS_MAX: usize = 10_000;

/// The result of replaying one state record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TxnReplayOutcome {
    /// The record updated or removed a transactional id.
    Applied,
    /// The record was skipped because it has this unknown key version, written by a newer release.
    Unknown(i16),
}

/// The state, queued requests and deadlines of one transactional id.
#[derive(Debug, Default)]
struct TxnEntry {
    /// The durable state, or `None` until the first record is durable.
    durable: Option<Transaction>,
    /// Whether an append for this id is in flight.
    append_pending: bool,
    /// The queued requests in arrival order.
    waiting: VecDeque<QueuedRequest>,
    /// When the open transaction times out.
    timeout_at: Option<Instant>,
    /// When to retry completing the transaction.
    retry_at: Option<Instant>,
    /// The deadline under which this id is registered in `timers`.
    timer: Option<Instant>,
}

/// Returns the memory of a transactional id in this state. The timers hold a second copy of the id.
fn state_bytes(id: &str, state: Option<&Transaction>) -> usize {
    let partitions = |txn: &Transaction| -> usize {
        txn.partitions.iter().map(|(topic, _)| PARTITION_BYTES + topic.len()).sum()
    };
    state.map_or(0, |txn| ENTRY_BYTES + 2 * id.len() + partitions(txn))
}

/// Lists the id and memory of each durable or pending state.
fn state_sizes<'a>(
    entries: &'a BTreeMap<String, TxnEntry>,
    appends: &'a VecDeque<(AppendId, PendingTransition)>,
) -> impl Iterator<Item = (&'a str, usize)> {
    let durable = entries.iter().map(|(id, entry)| (id.as_str(), entry.durable.as_ref()));
    let pending = appends.iter().map(|(_, pending)| (pending.id.as_str(), pending.next.as_ref()));
    durable.chain(pending).map(|(id, state)| (id, state_bytes(id, state)))
}

#[derive(Debug)]
struct QueuedRequest {
    token: Token,
    request: TxnRequest,
    deadline: Instant,
}

/// A state transition that takes effect once its record is durable.
#[derive(Debug)]
struct PendingTransition {
    id: String,
    /// The new state, or `None` to remove the id.
    next: Option<Transaction>,
    respond_to: Option<Token>,
    /// The response to send. Defaults to the producer id and epoch of the new state.
    response: Option<TxnResponse>,
    /// A request to process again after the transition.
    retry: Option<(Token, TxnRequest)>,
}

impl PendingTransition {
    fn new(id: String, next: Option<Transaction>) -> PendingTransition {
        PendingTransition { id, next, respond_to: None, response: None, retry: None }
    }
}

/// Manages the transactional ids of one partition of `__transaction_state`.
///
/// Replay every record of the partition and call [`Self::on_loaded`] before submitting requests. Then call
/// [`Self::tick`] about ten times per second.
#[derive(Debug)]
pub struct TxnCoordinator {
    settings: TransactionSettings,
    /// The cluster's `transaction.version`.
    txn_version: i16,
    entries: BTreeMap<String, TxnEntry>,
    appends: VecDeque<(AppendId, PendingTransition)>,
    next_append_id: u64,
    /// The earliest deadline of each id that has one.
    timers: BTreeSet<(Instant, String)>,
    /// The memory of the durable states and of the states in `appends`. It is known once loading has finished.
    bytes: usize,
    charge: BudgetCharge,
}

impl TxnCoordinator {
    /// Creates an empty coordinator. `txn_version` is the cluster's `transaction.version`.
    #[must_use]
    pub fn new(settings: TransactionSettings, txn_version: i16) -> TxnCoordinator {
        TxnCoordinator {
            settings,
            txn_version,
            entries: BTreeMap::new(),
            appends: VecDeque::new(),
            next_append_id: 0,
            timers: BTreeSet::new(),
            bytes: 0,
            charge: BudgetCharge::unlimited(),
        }
    }

    /// Makes the coordinator refuse transactional ids and partitions that do not fit into `budget`.
    #[must_use]
    pub fn with_budget(self, budget: Arc<StateBudget>) -> TxnCoordinator {
        TxnCoordinator { charge: BudgetCharge::new(budget), ..self }
    }

    /// Applies changed settings or a changed `transaction.version`.
    pub fn update_settings(&mut self, settings: TransactionSettings, txn_version: i16) {
        (self.settings, self.txn_version) = (settings, txn_version);
    }

    // Queries.

    /// Iterates over all transactional ids and their durable state.
    pub fn list(&self) -> impl Iterator<Item = (&str, &Transaction)> {
        self.entries.iter().filter_map(|(id, entry)| Some((id.as_str(), entry.durable.as_ref()?)))
    }

    /// Returns the durable state of a transactional id.
    #[must_use]
    pub fn describe(&self, transactional_id: &str) -> Option<&Transaction> {
        self.entries.get(transactional_id)?.durable.as_ref()
    }

    /// Returns, for each partition, whether it is part of the producer's open transaction.
    ///
    /// # Errors
    /// If the producer id or epoch does not match, or the transaction is completing.
    pub fn verify(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &[(String, i32)],
    ) -> Result<Vec<bool>, TransactionError> {
        transitions::verify(self.describe(transactional_id), producer, partitions)
    }

    // Loading.

    /// Applies one record of the state partition. Records must be replayed in log order.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is not a valid transaction state record.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<TxnReplayOutcome, DecodeError> {
        let key = match TransactionKey::from_bytes(key)? {
            Ok(key) => key,
            Err(version) => return Ok(TxnReplayOutcome::Unknown(version)),
        };
        let durable = match value {
            Some(value) => stored::decode_value(value)?,
            None => None,
        };
        match durable {
            Some(durable) => {
                let entry = TxnEntry { durable: Some(durable), ..TxnEntry::default() };
                self.entries.insert(key.transactional_id.to_owned(), entry);
            }
            None => drop(self.entries.remove(key.transactional_id)),
        }
        Ok(TxnReplayOutcome::Applied)
    }

    /// Finishes loading. Resumes prepared commits and aborts, and gives open transactions the rest of their timeout.
    pub fn on_loaded(&mut self, now: Now, out: &mut Vec<TxnEffect>) {
        self.bytes = self.count_bytes();
        self.charge.set_loaded(self.bytes);
        self.count_holders();
        if planted(Bug::ForgetDecidedEnds) {
            return;
        }
        for id in self.entries.keys().cloned().collect::<Vec<_>>() {
            self.on_state_changed(now, &id, out);
        }
    }

    fn count_bytes(&self) -> usize {
        state_sizes(&self.entries, &self.appends).map(|(_, bytes)| bytes).sum()
    }

    fn count_holders(&mut self) {
        self.charge.count_holders(state_sizes(&self.entries, &self.appends));
    }

    /// Returns whether the budget allows a request to change an id's state from `old` to `next`. Ending a transaction
    /// adds nothing, and is therefore always allowed.
    fn admits(&self, id: &str, old: Option<&Transaction>, next: &Transaction) -> bool {
        let growth = || state_bytes(id, Some(next)).saturating_sub(state_bytes(id, old));
        match old {
            None => self.charge.admits_new(id, growth()),
            Some(old) => {
                next.partitions.len() <= old.partitions.len() || self.charge.admits_growth(id, growth())
            }
        }
    }

    // Requests.

    /// Handles a request. The response is emitted as an effect, by this call or a later one.
    pub fn handle_request(&mut self, now: Now, token: Token, request: TxnRequest, out: &mut Vec<TxnEffect>) {
        let id = &request.transactional_id;
        let rejection = match request.operation {
            _ if id.is_empty() || id.len() > ID_BYTES_MAX => Some(TransactionError::InvalidRequest),
            TxnOperation::InitProducerId { timeout_ms, .. }
                if !(1..=self.settings.timeout_ms_max).contains(&timeout_ms) =>
            {
                Some(TransactionError::InvalidTransactionTimeout)
            }
            _ => None,
        };
        if let Some(error) = rejection {
            return out.push(TxnEffect::Respond(token, Err(error)));
        }
        // Requests for one id are processed in arrival order.
        if self.entries.get(id).is_some_and(|entry| entry.append_pending || !entry.waiting.is_empty()) {
            let deadline = now.mono.after(QUEUE_TIMEOUT);
            return self.enqueue(QueuedRequest { token, request, deadline }, out);
        }
        self.process(now, QueuedRequest { token, request, deadline: now.mono.after(QUEUE_TIMEOUT) }, out);
    }

    fn process(&mut self, now: Now, waiting: QueuedRequest, out: &mut Vec<TxnEffect>) {
        self.count_holders();

        let QueuedRequest { token, request, deadline } = waiting;
        let old = self.entries.get(&request.transactional_id).and_then(|entry| entry.durable.as_ref());
        let (txn_version, now_ms) = (self.txn_version, now.wall.0);
        let transition = match &request.operation {
            &TxnOperation::InitProducerId { timeout_ms, expected, new_producer_id } => {
                transitions::init_producer_id(
                    old,
                    InitRequest { timeout_ms, expected, new_producer_id },
                    txn_version,
                    now_ms,
                )
            }
            TxnOperation::AddPartitions { producer, partitions, bump_epoch } => {
                transitions::add_partitions(old, *producer, partitions, *bump_epoch, now_ms)
            }
            TxnOperation::ConfirmCoordinator => {
                let unchanged = old.map(|old| Transition::Unchanged(Ok(old.producer())));
                unchanged.ok_or(TransactionError::InvalidProducerIdMapping)
            }
            &TxnOperation::EndTxn { producer, committed, bump_epoch: false, .. } => {
                transitions::end_txn(old, producer, committed, now_ms)
            }
            &TxnOperation::EndTxn { producer, committed, bump_epoch: true, new_producer_id } => {
                transitions::end_txn_with_bump(old, producer, committed, new_producer_id, now_ms)
            }
        };
        let id = request.transactional_id.clone();
        let response = match transition {
            Err(error @ TransactionError::NeedsProducerId) => {
                return out.push(TxnEffect::Respond(token, Err(error)));
            }
            Ok(Transition::Wait) => return self.enqueue(QueuedRequest { token, request, deadline }, out),
            Ok(Transition::Update(next)) if !self.admits(&id, old, &next) => {
                return out.push(TxnEffect::Respond(token, Err(TransactionError::CoordinatorNotAvailable)));
            }
            Ok(Transition::Update(next)) => {
                let pending = PendingTransition::new(id, Some(next));
                return self.append_transition(PendingTransition { respond_to: Some(token), ..pending }, out);
            }
            Ok(Transition::AbortThenRetry(next)) => {
                let pending = PendingTransition::new(id, Some(next));
                return self
                    .append_transition(PendingTransition { retry: Some((token, request)), ..pending }, out);
            }
            Err(error) => Err(error),
            Ok(Transition::Unchanged(response)) => response,
        };
        // The in-memory state is stale if another coordinator has taken over. Append the state again before
        // responding, even with an error: only the current coordinator can append, so a successful append proves that
        // the state is current.
        let current = old.cloned();
        if current.as_ref().is_some_and(|current| current.state.is_completing()) {
            return self.enqueue(QueuedRequest { token, request, deadline }, out);
        }
        self.append_transition(
            PendingTransition {
                respond_to: Some(token),
                response: Some(response),
                ..PendingTransition::new(id, current)
            },
            out,
        );
    }

    /// Queues a request until the pending transition of its transactional id completes.
    fn enqueue(&mut self, waiting: QueuedRequest, out: &mut Vec<TxnEffect>) {
        let id = waiting.request.transactional_id.clone();
        let entry = self.entries.get_mut(&id).expect("an id in transition has an entry");
        if entry.waiting.len() >= WAITING_PER_ID_MAX {
            let busy = Err(TransactionError::ConcurrentTransactions);
            return out.push(TxnEffect::Respond(waiting.token, busy));
        }
        entry.waiting.push_back(waiting);
        self.set_timer(&id);
    }

    fn append_transition(&mut self, pending: PendingTransition, out: &mut Vec<TxnEffect>) {
        self.entries.entry(pending.id.clone()).or_default().append_pending = true;
        self.bytes += state_bytes(&pending.id, pending.next.as_ref());
        self.charge.set(self.bytes);
        let id = AppendId(self.next_append_id);
        self.next_append_id += 1;
        out.push(TxnEffect::Append(id, vec![stored::encode_record(&pending.id, pending.next.as_ref())]));
        self.appends.push_back((id, pending));
    }

    // Completions.

    /// Handles the result of an append. Results must be reported in the order of the appends.
    ///
    /// # Panics
    /// If appends are reported out of order.
    pub fn on_appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), TransactionError>,
        out: &mut Vec<TxnEffect>,
    ) {
        let (next, PendingTransition { id: name, next: new_state, respond_to, response, retry }) =
            self.appends.pop_front().expect("an append is pending");
        assert_eq!(next, id, "appends must complete in order");
        let entry = self.entries.get_mut(&name).expect("an id with a pending append has an entry");
        entry.append_pending = false;
        if let Some((token, request)) = retry {
            match result {
                Ok(()) => {
                    let deadline = now.mono.after(QUEUE_TIMEOUT);
                    entry.waiting.push_front(QueuedRequest { token, request, deadline });
                }
                Err(error) => out.push(TxnEffect::Respond(token, Err(error))),
            }
        }
        let dropped =
            if result.is_ok() { std::mem::replace(&mut entry.durable, new_state) } else { new_state };
        self.bytes -= state_bytes(&name, dropped.as_ref());
        self.charge.set(self.bytes);
        if let Some(token) = respond_to {
            // EndTxn returns the id and epoch that apply after completion, because the producer starts its next
            // transaction with them.
            let next_producer = |txn: &Transaction| match txn.state.is_completing() {
                true => txn.completed(txn.updated_ms).producer(),
                false => txn.producer(),
            };
            let default_response =
                || Ok(entry.durable.as_ref().map(next_producer).expect("requests never remove an id"));
            let outcome: TxnResponse = result.and_then(|()| response.unwrap_or_else(default_response));
            out.push(TxnEffect::Respond(token, outcome));
        }

        // A full disk rejects an append at once, so retrying the abort without a delay would keep the core busy.
        if result.is_err() && entry.timeout_at.is_some_and(|at| at <= now.mono) {
            entry.timeout_at = Some(now.mono.after(RETRY_BACKOFF));
        }
        if result.is_err() && entry.durable.as_ref().is_some_and(|txn| txn.state.is_completing()) {
            entry.retry_at = Some(now.mono.after(RETRY_BACKOFF));
            self.set_timer(&name);
        } else {
            self.on_state_changed(now, &name, out);
        }
    }

    /// Completes a transaction whose markers have been written to all its partitions.
    pub fn on_markers_written(
        &mut self,
        now: Now,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        out: &mut Vec<TxnEffect>,
    ) {
        let Some(entry) = self.entries.get(transactional_id).filter(|entry| !entry.append_pending) else {
            return;
        };
        let prepared =
            entry.durable.as_ref().filter(|txn| txn.state.is_completing() && txn.producer() == producer);
        if let Some(prepared) = prepared {
            let next = Some(prepared.completed(now.wall.0));
            self.append_transition(PendingTransition::new(transactional_id.to_owned(), next), out);
        }
    }

    /// Handles a change of a transactional id's state: starts the transaction timeout or requests markers, then
    /// processes queued requests.
    fn on_state_changed(&mut self, now: Now, id: &str, out: &mut Vec<TxnEffect>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.retry_at = None;
        match &entry.durable {
            Some(open) if open.state == TxnState::Ongoing => {
                if entry.timeout_at.is_none() {
                    let timeout = Duration::from_millis(open.timeout_ms.max(0).unsigned_abs().into());
                    let elapsed = now.wall.0.saturating_sub(open.started_ms).max(0).unsigned_abs();
                    let remaining = timeout.saturating_sub(Duration::from_millis(elapsed));
                    entry.timeout_at = Some(now.mono.after(remaining));
                }
            }
            other => {
                entry.timeout_at = None;
                if let Some(markers) = other.as_ref().and_then(|txn| txn.markers(id)) {
                    out.push(TxnEffect::WriteMarkers(markers));
                }
            }
        }
        while let Some(entry) = self.entries.get_mut(id)
            && !entry.append_pending
            && !entry.durable.as_ref().is_some_and(|txn| txn.state.is_completing())
            && let Some(next) = entry.waiting.pop_front()
        {
            self.process(now, next, out);
        }
        if self.entries.get(id).is_some_and(|e| e.durable.is_none() && !e.append_pending)
            && let Some(at) = self.entries.remove(id).and_then(|removed| removed.timer)
        {
            self.timers.remove(&(at, id.to_owned()));
        }
        self.set_timer(id);
    }

    // Timers.

    /// Returns the time of the next transaction timeout, request timeout or retry, if there is one.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Handles all deadlines that have passed.
    pub fn tick(&mut self, now: Now, out: &mut Vec<TxnEffect>) {
        self.count_holders();

        while self.next_deadline().is_some_and(|at| at <= now.mono) {
            let (_, id) = self.timers.pop_first().expect("a deadline implies a timer");
            self.on_timer(now, &id, out);
            self.set_timer(&id);
        }
    }

    fn on_timer(&mut self, now: Now, id: &str, out: &mut Vec<TxnEffect>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.timer = None;
        let expired = entry.waiting.iter().filter(|waiting| waiting.deadline <= now.mono);
        let busy = Err(TransactionError::ConcurrentTransactions);
        out.extend(expired.map(|expired| TxnEffect::Respond(expired.token, busy)));
        entry.waiting.retain(|waiting| waiting.deadline > now.mono);
        let Some(open) = entry.durable.as_ref().filter(|_| !entry.append_pending) else { return };
        if entry.retry_at.take_if(|at| *at <= now.mono).is_some() {
            out.extend(open.markers(id).map(TxnEffect::WriteMarkers));
        }
        if open.state == TxnState::Ongoing && entry.timeout_at.is_some_and(|at| at <= now.mono) {
            let next = Some(transitions::abort_and_fence(open, self.txn_version, now.wall.0));
            self.append_transition(PendingTransition::new(id.to_owned(), next), out);
        }
    }

    /// Sets an id's timer to its earliest deadline.
    fn set_timer(&mut self, id: &str) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let timeout_at = entry.timeout_at.filter(|_| !entry.append_pending);
        let request_deadline = entry.waiting.iter().map(|waiting| waiting.deadline).min();
        let retry_at = entry.retry_at.filter(|_| !entry.append_pending);
        let next = [timeout_at, request_deadline, retry_at].into_iter().flatten().min();
        if entry.timer != next {
            if let Some(before) = std::mem::replace(&mut entry.timer, next) {
                self.timers.remove(&(before, id.to_owned()));
            }
            self.timers.extend(next.map(|at| (at, id.to_owned())));
        }
    }

    /// Removes ids that have been unused for `transactional.id.expiration.ms`.
    pub fn expire(&mut self, now: Now, out: &mut Vec<TxnEffect>) {
        self.charge.expire_count();

        let expiration_ms = i64::try_from(self.settings.id_expiration.as_millis()).unwrap_or(i64::MAX);
        let is_expired = |entry: &TxnEntry, WallMs(now): WallMs| {
            let is_idle = !entry.append_pending && entry.waiting.is_empty();
            let can_expire =
                |state| matches!(state, TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort);
            let last = entry.durable.as_ref().filter(|_| is_idle).filter(|txn| can_expire(txn.state));
            last.is_some_and(|txn| now.saturating_sub(txn.updated_ms) >= expiration_ms)
        };
        let old =
            self.entries.iter().filter(|(_, entry)| is_expired(entry, now.wall)).map(|(id, _)| id.clone());
        for id in old.take(EXPIRED_PER_PASS_MAX).collect::<Vec<_>>() {
            self.append_transition(PendingTransition::new(id, None), out);
        }
    }

    /// Asserts the invariants that hold between calls.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        assert_eq!(self.bytes, self.count_bytes(), "memory accounting is wrong");
        for (id, entry) in &self.entries {
            let changes = self.appends.iter().filter(|(_, pending)| pending.id == *id).count();
            assert_eq!(changes, usize::from(entry.append_pending), "{id}: wrong number of pending appends");
            assert!(entry.durable.is_some() || entry.append_pending, "{id}: no state and no pending append");
            let is_ending = entry.durable.as_ref().is_some_and(|txn| txn.state.is_completing());
            assert!(
                entry.waiting.is_empty() || entry.append_pending || is_ending,
                "{id}: requests are queued without a pending transition"
            );
            assert_eq!(entry.timer.is_some(), self.timers.iter().any(|(_, other)| other == id), "{id}");
        }
    }
}
