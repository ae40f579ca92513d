//! The transaction coordinator for one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use wire::DecodeError;
use wire::stored::transaction::TransactionKey;

use super::ask::{Answer, Ask, Effect, Producer, TransactionError, What};
use super::moves::{self, Begin, Move};
use super::state::{State, Transaction};
use super::stored;
use crate::base::{AppendId, Bug, Instant, Now, Token, WallMs, planted};
use crate::config::TransactionSettings;

/// Maximum length of a transactional id in bytes. The id must fit in a record key and in responses.
const ID_BYTES_MAX: usize = 32_000;

/// Maximum number of transactional ids per coordinator. Further ids get COORDINATOR_NOT_AVAILABLE.
const IDS_MAX: usize = 100_000;

/// Maximum number of queued requests per transactional id. Further requests get CONCURRENT_TRANSACTIONS.
const WAITING_PER_ID_MAX: usize = 256;

/// How long a request may stay queued before it fails with CONCURRENT_TRANSACTIONS.
const PATIENCE: Duration = Duration::from_secs(1);

/// The delay before completing a transaction is retried after a failed append.
const AGAIN: Duration = Duration::from_secs(1);

/// Maximum number of transactional ids removed in one expiration pass.
const FORGOTTEN_MAX: usize = 10_000;

/// The result of replaying one state record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replayed {
    /// The record updated or removed a transactional id.
    Applied,
    /// The record was skipped because it has this unknown key version, written by a newer release.
    Unknown(i16),
}

/// The state, queued requests and deadlines of one transactional id.
#[derive(Debug, Default)]
struct Entry {
    /// The durable state, or `None` until the first record is durable.
    now: Option<Transaction>,
    /// Whether an append for this id is in flight.
    is_changing: bool,
    /// The queued requests in arrival order.
    waiting: VecDeque<Waiting>,
    /// When the open transaction times out.
    overdue: Option<Instant>,
    /// When to retry completing the transaction.
    again: Option<Instant>,
    /// The deadline under which this id is registered in `timers`.
    timer: Option<Instant>,
}

#[derive(Debug)]
struct Waiting {
    token: Token,
    ask: Ask,
    until: Instant,
}

/// A state transition that takes effect once its record is durable.
#[derive(Debug)]
struct After {
    id: String,
    /// The new state, or `None` to remove the id.
    next: Option<Transaction>,
    answer: Option<Token>,
    /// The response to send. Defaults to the producer id and epoch of the new state.
    says: Option<Answer>,
    /// A request to process again after the transition.
    again: Option<(Token, Ask)>,
}

impl After {
    fn becomes(id: String, next: Option<Transaction>) -> After {
        After { id, next, answer: None, says: None, again: None }
    }
}

/// Manages the transactional ids of one partition of `__transaction_state`.
///
/// Replay every record of the partition and call [`Self::on_loaded`] before submitting requests. Then call
/// [`Self::tick`] about ten times per second.
#[derive(Debug)]
pub struct Coordinator {
    settings: TransactionSettings,
    /// The cluster's `transaction.version`.
    level: i16,
    entries: BTreeMap<String, Entry>,
    appends: VecDeque<(AppendId, After)>,
    appended: u64,
    /// The earliest deadline of each id that has one.
    timers: BTreeSet<(Instant, String)>,
}

impl Coordinator {
    /// Creates an empty coordinator. `txn_version` is the cluster's `transaction.version`.
    #[must_use]
    pub fn new(settings: TransactionSettings, txn_version: i16) -> Coordinator {
        Coordinator {
            settings,
            level: txn_version,
            entries: BTreeMap::new(),
            appends: VecDeque::new(),
            appended: 0,
            timers: BTreeSet::new(),
        }
    }

    /// Applies changed settings or a changed `transaction.version`.
    pub fn follow(&mut self, settings: TransactionSettings, txn_version: i16) {
        (self.settings, self.level) = (settings, txn_version);
    }

    // Queries.

    /// Iterates over all transactional ids and their durable state.
    pub fn list(&self) -> impl Iterator<Item = (&str, &Transaction)> {
        self.entries.iter().filter_map(|(id, entry)| Some((id.as_str(), entry.now.as_ref()?)))
    }

    /// Returns the durable state of a transactional id.
    #[must_use]
    pub fn describe(&self, transactional_id: &str) -> Option<&Transaction> {
        self.entries.get(transactional_id)?.now.as_ref()
    }

    /// Returns, for each partition, whether it is part of the producer's open transaction.
    ///
    /// # Errors
    /// If the producer id or epoch does not match, or the transaction is completing.
    pub fn verify(
        &self,
        transactional_id: &str,
        producer: Producer,
        partitions: &[(String, i32)],
    ) -> Result<Vec<bool>, TransactionError> {
        moves::verify(self.describe(transactional_id), producer, partitions)
    }

    // Loading.

    /// Applies one record of the state partition. Records must be replayed in log order.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is not a valid transaction state record.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Replayed, DecodeError> {
        let key = match TransactionKey::from_bytes(key)? {
            Ok(key) => key,
            Err(version) => return Ok(Replayed::Unknown(version)),
        };
        let durable = match value {
            Some(value) => stored::read(value)?,
            None => None,
        };
        match durable {
            Some(durable) => {
                let entry = Entry { now: Some(durable), ..Entry::default() };
                self.entries.insert(key.transactional_id.to_owned(), entry);
            }
            None => drop(self.entries.remove(key.transactional_id)),
        }
        Ok(Replayed::Applied)
    }

    /// Finishes loading. Resumes prepared commits and aborts, and gives open transactions the rest of their timeout.
    pub fn loaded(&mut self, now: Now, out: &mut Vec<Effect>) {
        if planted(Bug::ForgetDecidedEnds) {
            return;
        }
        for id in self.entries.keys().cloned().collect::<Vec<_>>() {
            self.settled(now, &id, out);
        }
    }

    // Requests.

    /// Handles a request. The response is emitted as an effect, by this call or a later one.
    pub fn ask(&mut self, now: Now, token: Token, request: Ask, out: &mut Vec<Effect>) {
        let id = &request.transactional_id;
        let rejection = match request.what {
            _ if id.is_empty() || id.len() > ID_BYTES_MAX => Some(TransactionError::InvalidRequest),
            What::Begin { timeout_ms, .. } if !(1..=self.settings.timeout_ms_max).contains(&timeout_ms) => {
                Some(TransactionError::InvalidTransactionTimeout)
            }
            What::Begin { .. } if self.entries.len() >= IDS_MAX && !self.entries.contains_key(id) => {
                Some(TransactionError::CoordinatorNotAvailable)
            }
            _ => None,
        };
        if let Some(error) = rejection {
            return out.push(Effect::Answer(token, Err(error)));
        }
        // Requests for one id are processed in arrival order.
        if self.entries.get(id).is_some_and(|entry| entry.is_changing || !entry.waiting.is_empty()) {
            let deadline = now.mono.after(PATIENCE);
            return self.wait(Waiting { token, ask: request, until: deadline }, out);
        }
        self.decide(now, Waiting { token, ask: request, until: now.mono.after(PATIENCE) }, out);
    }

    fn decide(&mut self, now: Now, waiting: Waiting, out: &mut Vec<Effect>) {
        let Waiting { token, ask: request, until: deadline } = waiting;
        let old = self.entries.get(&request.transactional_id).and_then(|entry| entry.now.as_ref());
        let (txn_version, now_ms) = (self.level, now.wall.0);
        let transition = match &request.what {
            &What::Begin { timeout_ms, known: expected, fresh: new_producer_id } => moves::begin(
                old,
                Begin { timeout_ms, known: expected, fresh: new_producer_id },
                txn_version,
                now_ms,
            ),
            What::Add { producer, partitions, bumps: bump_epoch } => {
                moves::add(old, *producer, partitions, *bump_epoch, now_ms)
            }
            What::Attest => {
                let unchanged = old.map(|old| Move::Stays(Ok(old.producer())));
                unchanged.ok_or(TransactionError::InvalidProducerIdMapping)
            }
            &What::End { producer, committed, bumps: false, .. } => {
                moves::end(old, producer, committed, now_ms)
            }
            &What::End { producer, committed, bumps: true, fresh: new_producer_id } => {
                moves::end_and_bump(old, producer, committed, new_producer_id, now_ms)
            }
        };
        let id = request.transactional_id.clone();
        let response = match transition {
            Err(error @ TransactionError::NeedsProducerId) => {
                return out.push(Effect::Answer(token, Err(error)));
            }
            Ok(Move::Waits) => return self.wait(Waiting { token, ask: request, until: deadline }, out),
            Ok(Move::Becomes(next)) => {
                let pending = After::becomes(id, Some(next));
                return self.change(After { answer: Some(token), ..pending }, out);
            }
            Ok(Move::AbortsFirst(next)) => {
                let pending = After::becomes(id, Some(next));
                return self.change(After { again: Some((token, request)), ..pending }, out);
            }
            Err(error) => Err(error),
            Ok(Move::Stays(response)) => response,
        };
        // This state is stale if another coordinator has taken over. Rewrite it before responding, even with an error,
        // because only the current coordinator can append.
        let current = old.cloned();
        if current.as_ref().is_some_and(|current| current.state.is_ending()) {
            return self.wait(Waiting { token, ask: request, until: deadline }, out);
        }
        self.change(After { answer: Some(token), says: Some(response), ..After::becomes(id, current) }, out);
    }

    /// Queues a request until the pending transition of its transactional id completes.
    fn wait(&mut self, waiting: Waiting, out: &mut Vec<Effect>) {
        let id = waiting.ask.transactional_id.clone();
        let entry = self.entries.get_mut(&id).expect("an id in transition has an entry");
        if entry.waiting.len() >= WAITING_PER_ID_MAX {
            let busy = Err(TransactionError::ConcurrentTransactions);
            return out.push(Effect::Answer(waiting.token, busy));
        }
        entry.waiting.push_back(waiting);
        self.set_timer(&id);
    }

    fn change(&mut self, pending: After, out: &mut Vec<Effect>) {
        self.entries.entry(pending.id.clone()).or_default().is_changing = true;
        let id = AppendId(self.appended);
        self.appended += 1;
        out.push(Effect::Append(id, vec![stored::record(&pending.id, pending.next.as_ref())]));
        self.appends.push_back((id, pending));
    }

    // Completions.

    /// Handles the result of an append. Results must be reported in the order of the appends.
    ///
    /// # Panics
    /// If appends are reported out of order.
    pub fn appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), TransactionError>,
        out: &mut Vec<Effect>,
    ) {
        let (next, After { id: name, next: new_state, answer: respond_to, says: response, again: retry }) =
            self.appends.pop_front().expect("an append is pending");
        assert_eq!(next, id, "appends must complete in order");
        let entry = self.entries.get_mut(&name).expect("an id with a pending append has an entry");
        entry.is_changing = false;
        if let Some((token, request)) = retry {
            match result {
                Ok(()) => {
                    let deadline = now.mono.after(PATIENCE);
                    entry.waiting.push_front(Waiting { token, ask: request, until: deadline });
                }
                Err(error) => out.push(Effect::Answer(token, Err(error))),
            }
        }
        if result.is_ok() {
            entry.now = new_state;
        }
        if let Some(token) = respond_to {
            // EndTxn returns the id and epoch that apply after completion, because the producer starts its next
            // transaction with them.
            let next_producer = |txn: &Transaction| match txn.state.is_ending() {
                true => txn.completed(txn.updated_ms).producer(),
                false => txn.producer(),
            };
            let default_response =
                || Ok(entry.now.as_ref().map(next_producer).expect("requests never remove an id"));
            let outcome: Answer = result.and_then(|()| response.unwrap_or_else(default_response));
            out.push(Effect::Answer(token, outcome));
        }
        if result.is_err() && entry.now.as_ref().is_some_and(|txn| txn.state.is_ending()) {
            entry.again = Some(now.mono.after(AGAIN));
            self.set_timer(&name);
        } else {
            self.settled(now, &name, out);
        }
    }

    /// Completes a transaction whose markers have been written to all its partitions.
    pub fn ended(&mut self, now: Now, transactional_id: &str, producer: Producer, out: &mut Vec<Effect>) {
        let Some(entry) = self.entries.get(transactional_id).filter(|entry| !entry.is_changing) else {
            return;
        };
        let prepared = entry.now.as_ref().filter(|txn| txn.state.is_ending() && txn.producer() == producer);
        if let Some(prepared) = prepared {
            let next = Some(prepared.completed(now.wall.0));
            self.change(After::becomes(transactional_id.to_owned(), next), out);
        }
    }

    /// Acts on an id's current state: starts the transaction timeout or requests markers, then processes queued
    /// requests.
    fn settled(&mut self, now: Now, id: &str, out: &mut Vec<Effect>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.again = None;
        match &entry.now {
            Some(open) if open.state == State::Ongoing => {
                if entry.overdue.is_none() {
                    let timeout = Duration::from_millis(open.timeout_ms.max(0).unsigned_abs().into());
                    let elapsed = now.wall.0.saturating_sub(open.started_ms).max(0).unsigned_abs();
                    let remaining = timeout.saturating_sub(Duration::from_millis(elapsed));
                    entry.overdue = Some(now.mono.after(remaining));
                }
            }
            other => {
                entry.overdue = None;
                if let Some(markers) = other.as_ref().and_then(|txn| txn.ending(id)) {
                    out.push(Effect::End(markers));
                }
            }
        }
        while let Some(entry) = self.entries.get_mut(id)
            && !entry.is_changing
            && !entry.now.as_ref().is_some_and(|txn| txn.state.is_ending())
            && let Some(next) = entry.waiting.pop_front()
        {
            self.decide(now, next, out);
        }
        if self.entries.get(id).is_some_and(|e| e.now.is_none() && !e.is_changing)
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
    pub fn tick(&mut self, now: Now, out: &mut Vec<Effect>) {
        while self.next_deadline().is_some_and(|at| at <= now.mono) {
            let (_, id) = self.timers.pop_first().expect("a deadline implies a timer");
            self.look(now, &id, out);
            self.set_timer(&id);
        }
    }

    fn look(&mut self, now: Now, id: &str, out: &mut Vec<Effect>) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.timer = None;
        let expired = entry.waiting.iter().filter(|waiting| waiting.until <= now.mono);
        let busy = Err(TransactionError::ConcurrentTransactions);
        out.extend(expired.map(|expired| Effect::Answer(expired.token, busy)));
        entry.waiting.retain(|waiting| waiting.until > now.mono);
        let Some(open) = entry.now.as_ref().filter(|_| !entry.is_changing) else { return };
        if entry.again.take_if(|at| *at <= now.mono).is_some() {
            out.extend(open.ending(id).map(Effect::End));
        }
        if open.state == State::Ongoing && entry.overdue.is_some_and(|at| at <= now.mono) {
            let next = Some(moves::fenced(open, self.level, now.wall.0));
            self.change(After::becomes(id.to_owned(), next), out);
        }
    }

    /// Sets an id's timer to its earliest deadline.
    fn set_timer(&mut self, id: &str) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let timeout_at = entry.overdue.filter(|_| !entry.is_changing);
        let request_deadline = entry.waiting.iter().map(|waiting| waiting.until).min();
        let retry_at = entry.again.filter(|_| !entry.is_changing);
        let next = [timeout_at, request_deadline, retry_at].into_iter().flatten().min();
        if entry.timer != next {
            if let Some(before) = std::mem::replace(&mut entry.timer, next) {
                self.timers.remove(&(before, id.to_owned()));
            }
            self.timers.extend(next.map(|at| (at, id.to_owned())));
        }
    }

    /// Removes ids that have been unused for `transactional.id.expiration.ms`.
    pub fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        let expiration_ms = i64::try_from(self.settings.id_expiration.as_millis()).unwrap_or(i64::MAX);
        let is_expired = |entry: &Entry, WallMs(now): WallMs| {
            let is_idle = !entry.is_changing && entry.waiting.is_empty();
            let can_expire =
                |state| matches!(state, State::Empty | State::CompleteCommit | State::CompleteAbort);
            let last = entry.now.as_ref().filter(|_| is_idle).filter(|txn| can_expire(txn.state));
            last.is_some_and(|txn| now.saturating_sub(txn.updated_ms) >= expiration_ms)
        };
        let old =
            self.entries.iter().filter(|(_, entry)| is_expired(entry, now.wall)).map(|(id, _)| id.clone());
        for id in old.take(FORGOTTEN_MAX).collect::<Vec<_>>() {
            self.change(After::becomes(id, None), out);
        }
    }

    /// Asserts the invariants that hold between calls.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        for (id, entry) in &self.entries {
            let changes = self.appends.iter().filter(|(_, pending)| pending.id == *id).count();
            assert_eq!(changes, usize::from(entry.is_changing), "{id}: wrong number of pending appends");
            assert!(entry.now.is_some() || entry.is_changing, "{id}: no state and no pending append");
            let is_ending = entry.now.as_ref().is_some_and(|txn| txn.state.is_ending());
            assert!(
                entry.waiting.is_empty() || entry.is_changing || is_ending,
                "{id}: requests are queued without a pending transition"
            );
            assert_eq!(entry.timer.is_some(), self.timers.iter().any(|(_, other)| other == id), "{id}");
        }
    }
}
