//! Runs a share fetch on the core of its connection.
//!
//! The cores that lead its partitions are polled concurrently. Those with records are then visited in turn, because
//! they share one record limit, and a lock cannot be taken speculatively without delaying other members.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use wire::ErrorCode;

use super::acquire::{AcquireBudget, PartitionResults};
use super::poll::Availability;
use super::state::ShareLeader;
use super::waiters::Waiter;
use crate::node::client::connection::copy_grant::CopyGrant;
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::fetch::planner::selective::SelectedRecords;
use crate::node::client::purgatory::delayed::FetchId;
use crate::node::context::limits::FETCH_MEMORY_WAIT_MAX;
use crate::node::context::mailbox::message::{CoreMessage, core_task};
use crate::node::coordination::share_fetch_sessions::{SessionPartition, ShareSession};

/// The longest time that a share fetch waits for records if one of its partitions has an error. Responding at once
/// would make the client retry in a tight loop.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

/// The part of a ShareFetch request that fetches records, without its acknowledgements.
pub(crate) struct ShareFetch {
    /// The session's partitions that this broker leads, each with its core, in the order in which they are read.
    pub(crate) partitions: Vec<(CoreId, SessionPartition)>,
    pub(crate) wait: Duration,
    pub(crate) bytes_min: u64,
    pub(crate) budget: AcquireBudget,
}

/// The result of a share fetch.
pub(crate) struct FetchedRecords<R: Runtime> {
    pub(crate) partitions: PartitionResults,
    pub(crate) selected: SelectedRecords<R>,
    /// The memory reserved for the records that were copied into the response. Dropping it releases the reservation.
    pub(crate) copies: Option<CopyGrant>,
}

/// The partitions of a fetch that one core leads.
struct CoreTargets {
    core: CoreId,
    partitions: Arc<[SessionPartition]>,
    states: Vec<Availability>,
    needs_poll: bool,
}

impl CoreTargets {
    fn iter(&self) -> impl Iterator<Item = (PartitionKey, Availability)> {
        self.partitions.iter().zip(&self.states).map(|(partition, state)| (partition.key, *state))
    }
}

/// Groups items by core, preserving their order.
pub(super) fn by_core<T>(items: Vec<(CoreId, T)>) -> Vec<(CoreId, Vec<T>)> {
    let mut cores: Vec<(CoreId, Vec<T>)> = Vec::new();
    for (core, item) in items {
        match cores.iter_mut().find(|(other, _)| *other == core) {
            Some((_, items)) => items.push(item),
            None => cores.push((core, vec![item])),
        }
    }
    cores
}

/// What all cores have available for a share fetch.
struct PollSummary {
    bytes: u64,
    /// Whether the fetch has its `min_bytes`, or has reached a limit that waiting would not lift.
    is_enough: bool,
    /// How much longer the fetch may wait.
    wait_max: Duration,
}

fn summarize(cores: &[CoreTargets], fetch: &ShareFetch) -> PollSummary {
    let mut summary = PollSummary { bytes: 0, is_enough: false, wait_max: Duration::MAX };
    let mut all_records = 0;
    for state in cores.iter().flat_map(|core| &core.states) {
        match *state {
            Availability::Partial { bytes, records } => {
                summary.bytes += bytes;
                all_records += records;
            }
            Availability::Enough { bytes } => {
                summary.bytes += bytes;
                summary.is_enough = true;
            }
            Availability::Loading | Availability::Failed(ErrorCode::NotLeaderOrFollower) => {
                summary.wait_max = Duration::ZERO
            }
            Availability::Failed(_) => summary.wait_max = summary.wait_max.min(ERROR_BACKOFF),
        }
    }

    summary.is_enough |= summary.bytes >= fetch.bytes_min || all_records >= fetch.budget.records;
    summary
}

/// Returns the partitions that have records available, grouped by core. The core of the first such partition in
/// `order` comes first.
fn ready_partitions(
    order: &[(CoreId, SessionPartition)],
    cores: &[CoreTargets],
) -> Vec<(CoreId, Vec<PartitionKey>)> {
    let mut states: Vec<_> = cores.iter().map(|targets| (targets.core, targets.states.iter())).collect();
    let ready = order.iter().filter_map(|&(core, partition)| {
        let state = states.iter_mut().find(|(other, _)| *other == core)?.1.next()?;
        matches!(state, Availability::Partial { bytes: 1.., .. } | Availability::Enough { .. })
            .then_some((core, partition.key))
    });
    by_core(ready.collect())
}

impl<R: Runtime> ShareLeader<R> {
    /// Acquires records for a share session. Waits until records are available, the fetch times out or the session is
    /// closed.
    pub(in crate::node) async fn fetch(
        self: &Rc<Self>,
        session: &Arc<ShareSession>,
        fetch: ShareFetch,
        out: &Outbox<RecordBytes<R>>,
    ) -> FetchedRecords<R> {
        let mut fetched =
            FetchedRecords { partitions: Vec::new(), selected: self.planner.empty_selection(), copies: None };
        let targets = |(core, partitions): (CoreId, Vec<_>)| CoreTargets {
            core,
            partitions: partitions.into(),
            states: Vec::new(),
            needs_poll: true,
        };
        let mut cores: Vec<_> = by_core(fetch.partitions.clone()).into_iter().map(targets).collect();
        let (delayed, mut deadline) =
            (self.purgatory.delay_fetch(), self.context.monotonic().after(fetch.wait));
        let waiter = Waiter { fetch: delayed.id(), session: session.id, bytes_min: fetch.bytes_min.max(1) };
        while !cores.is_empty() && !session.is_closed() {
            self.poll_cores(session, &mut cores, waiter).await;
            let PollSummary { bytes: available, is_enough, wait_max } = summarize(&cores, &fetch);
            let now = self.context.monotonic();
            deadline = deadline.min(now.after(wait_max));
            let remaining = deadline.since(now);
            let is_final = remaining.is_zero() || self.context.is_stopping() || session.is_closed();
            if available > 0 && (is_enough || is_final) {
                let budget =
                    AcquireBudget { bytes: fetch.budget.bytes.min(available as usize), ..fetch.budget };
                let ready = ready_partitions(&fetch.partitions, &cores);
                for targets in &mut cores {
                    targets.needs_poll = ready.iter().any(|(core, _)| *core == targets.core);
                }
                out.forget_batch_above(available);
                if !self.reserve_and_acquire(session, &ready, budget, out, &mut fetched).await {
                    break;
                }
            } else if !is_final {
                let changed = delayed.changed_cores(remaining).await;
                cores.iter_mut().for_each(|targets| targets.needs_poll = changed.contains(&targets.core));
            }
            if is_final || !fetched.partitions.is_empty() {
                break;
            }
        }
        if let Some((first, _)) = fetched.partitions.first() {
            session.rotate_past(*first);
        }
        self.end_fetch(session, cores, waiter.fetch, &mut fetched.partitions);
        fetched
    }

    async fn poll_cores(
        self: &Rc<Self>,
        session: &Arc<ShareSession>,
        cores: &mut [CoreTargets],
        waiter: Waiter,
    ) {
        let due = cores.iter().filter(|targets| targets.needs_poll);
        let inputs = due.map(|targets| (targets.core, (session.clone(), targets.partitions.clone())));
        let poll =
            move |leader: Rc<Self>, (session, partitions): (Arc<ShareSession>, Arc<[SessionPartition]>)| async move {
                leader.poll_partitions(&session, &partitions, waiter).await
            };
        let polled = self.context.call_each(self, inputs, poll).await;
        for (targets, states) in cores.iter_mut().filter(|targets| targets.needs_poll).zip(polled) {
            targets.states = states;
        }
    }

    /// Reserves memory and acquires records. Returns false if no memory became available in time.
    async fn reserve_and_acquire(
        self: &Rc<Self>,
        session: &Arc<ShareSession>,
        ready: &[(CoreId, Vec<PartitionKey>)],
        budget: AcquireBudget,
        out: &Outbox<RecordBytes<R>>,
        fetched: &mut FetchedRecords<R>,
    ) -> bool {
        let deadline = self.context.monotonic().after(FETCH_MEMORY_WAIT_MAX);
        // The previous attempt acquired nothing.
        fetched.copies = None;
        while let Some(mut grant) = self.planner.reserve_copies(out, budget.bytes, deadline).await {
            let reserved = grant.memory.bytes();
            let budget = AcquireBudget { bytes: budget.bytes.min(reserved), reserved, ..budget };
            let refused_batch = self.acquire_on_cores(session, ready, budget, fetched).await.refused_batch;
            out.awaited_batch.set(refused_batch);
            if refused_batch.is_none() {
                let copied =
                    fetched.selected.pieces.iter().filter(|piece| matches!(piece, RecordBytes::Copied(_)));
                grant.memory.resize(copied.map(|piece| piece.bytes().len()).sum());
                fetched.copies = Some(grant);
                return true;
            }
            // The partitions before the refused batch have only reported errors, and will report them again.
            fetched.partitions.clear();
        }
        false
    }

    /// Acquires records on each core in turn, and returns what is left of the budget.
    async fn acquire_on_cores(
        self: &Rc<Self>,
        session: &Arc<ShareSession>,
        ready: &[(CoreId, Vec<PartitionKey>)],
        mut budget: AcquireBudget,
        fetched: &mut FetchedRecords<R>,
    ) -> AcquireBudget {
        for &(core, ref keys) in ready {
            let results = if core == self.context.id {
                self.acquire(session, keys, &mut budget, &mut fetched.selected).await
            } else {
                let (session, keys) = (session.clone(), keys.clone());
                let acquire = move |leader: Rc<Self>| async move {
                    let (mut budget, mut selected) = (budget, leader.planner.empty_selection());
                    let results = leader.acquire(&session, &keys, &mut budget, &mut selected).await;
                    (results, budget, leader.planner.lend_records(selected))
                };
                let (results, remaining, lent) = self.context.call(self, core, acquire).await;
                self.planner.borrow_records(lent, &mut fetched.selected);
                budget = remaining;
                results
            };
            fetched.partitions.extend(results);
            if budget.is_spent() {
                break;
            }
        }
        budget
    }

    /// Unregisters a fetch from all cores, and adds the errors that they reported to its results.
    fn end_fetch(
        &self,
        session: &ShareSession,
        cores: Vec<CoreTargets>,
        fetch: FetchId,
        results: &mut PartitionResults,
    ) {
        for targets in cores {
            for (key, state) in targets.iter() {
                if let Availability::Failed(code) = state {
                    results.push((key, Err(code)));
                }
            }
            if targets.core == self.context.id {
                self.end_poll(&session.group, &targets.partitions, fetch);
            } else {
                let (group, partitions) = (session.group.clone(), targets.partitions);
                let end = move |leader: &Rc<Self>| leader.end_poll(&group, &partitions, fetch);
                self.context.mailbox.send(targets.core, CoreMessage::Run(core_task(end)));
            }
        }
    }
}
