//! Applies share group acknowledgements and releases record locks, on the cores that lead the partitions.

use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use coordinator::share::{AcknowledgeError, AcknowledgeType, Acknowledgement, LockOwner};
use wire::ErrorCode;

use super::fetch::by_core;
use super::partition::LoadedPartition;
use super::state::ShareLeader;
use crate::node::client::errors::ApiError;
use crate::node::context::limits::SHARE_STATE_TIMEOUT;
use crate::node::coordination::share_fetch_sessions::ShareSession;

/// A request's acknowledgements for one partition.
pub(crate) type PartitionAcks = (PartitionKey, Vec<Acknowledgement>);

/// The outcome of the acknowledgements for each partition. An error's message may be empty.
pub(crate) type AckResults = Vec<(PartitionKey, Result<(), ApiError>)>;

/// A change to a share partition that has been applied in memory but may not be durable yet.
struct AppliedChange {
    partition: Rc<LoadedPartition>,
    version: u64,
}

impl AppliedChange {
    fn outcome(&self) -> Result<(), ApiError> {
        let (code, message) = match self.partition.is_durable(self.version) {
            Some(true) => return Ok(()),
            Some(false) => {
                (ErrorCode::NotLeaderOrFollower, "The partition's leader or the group's offsets changed.")
            }
            None => (
                ErrorCode::RequestTimedOut,
                "The group coordinator did not store the acknowledgements in time.",
            ),
        };
        Err((code, format!("{message} The records may be delivered again.")))
    }
}

impl<R: Runtime> ShareLeader<R> {
    /// Applies acknowledgements at once, and returns when they are durable or have failed.
    pub(in crate::node) async fn acknowledge(
        self: &Rc<Self>,
        session: &Arc<ShareSession>,
        acks: Vec<(CoreId, PartitionAcks)>,
    ) -> AckResults {
        let inputs = by_core(acks).into_iter().map(|(core, acks)| (core, (session.clone(), acks)));
        let run = |leader: Rc<Self>, (session, acks): (Arc<ShareSession>, Vec<PartitionAcks>)| async move {
            let applied: Vec<_> = acks.iter().map(|(key, acks)| leader.apply(&session, *key, acks)).collect();
            leader.until_stored(applied.iter().flatten()).await;
            let outcomes = applied.into_iter().map(|change| change?.outcome());
            acks.iter().map(|(key, _)| *key).zip(outcomes).collect::<AckResults>()
        };
        self.context.call_each(self, inputs, run).await.into_iter().flatten().collect()
    }

    fn apply(
        &self,
        session: &ShareSession,
        key: PartitionKey,
        acks: &[Acknowledgement],
    ) -> Result<AppliedChange, ApiError> {
        let epoch = self.leader_epoch(key).map_err(|code| (code, String::new()))?;
        let is_loaded = |partition: &Rc<LoadedPartition>| {
            partition.leader_epoch == epoch && partition.writes.borrow().durable > 0
        };
        let partition = self.find(&session.group, key).filter(is_loaded).ok_or_else(|| {
            (
                ErrorCode::InvalidRecordState,
                "The member has acquired no records from this partition leader.".to_owned(),
            )
        })?;
        let (config, now) = (&partition.config(), self.context.monotonic());
        let result = partition.records.borrow_mut().acknowledge(LockOwner(session.id), acks, now, config);
        result.map_err(|error| self.refusal(key, error))?;
        self.count(acks);
        partition.last_used.set(now);
        self.publish_changes(&partition);
        let version = partition.records.borrow().version();
        Ok(AppliedChange { partition, version })
    }

    /// Converts a rejected acknowledgement to the client's error. An offset at or above the high watermark cannot
    /// have been delivered, so it gets INVALID_REQUEST instead of the error for a lost record lock.
    fn refusal(&self, key: PartitionKey, error: AcknowledgeError) -> ApiError {
        if let AcknowledgeError::NotAcquired(offset) = error
            && self.shard.replica_log().high_watermark_reached_epoch_start(key)
            && self.shard.bounds(key).is_ok_and(|bounds| offset >= bounds.high_watermark)
        {
            return (
                ErrorCode::InvalidRequest,
                format!("Offset {offset} is beyond the end of the partition."),
            );
        }
        (error.code(), error.to_string())
    }

    fn count(&self, acks: &[Acknowledgement]) {
        let counters = &self.context.counters;
        for Acknowledgement { offsets, kind } in acks {
            let counter = match kind {
                AcknowledgeType::Accept => &counters.share_records_accepted,
                AcknowledgeType::Release => &counters.share_records_released,
                AcknowledgeType::Reject => &counters.share_records_rejected,
                AcknowledgeType::Gap | AcknowledgeType::Renew => continue,
            };
            counter.add(offsets.end.0.abs_diff(offsets.start.0));
        }
    }

    async fn until_stored<'a>(&self, changes: impl Iterator<Item = &'a AppliedChange>) {
        let all_decided = async {
            for AppliedChange { partition, version } in changes {
                partition.until_decided(*version).await;
            }
        };
        self.context.wait_at_most(SHARE_STATE_TIMEOUT, all_decided).await;
    }

    /// Charges a session to this core's memory for fetches until it is closed. Returns false if it does not fit.
    pub(in crate::node) fn charge_session(&self, session: &ShareSession) -> bool {
        // This core may already have released a closed session, and would then keep its charge forever.
        if session.is_closed() {
            return true;
        }

        let (mut charges, bytes) = (self.session_charges.borrow_mut(), session.bytes());
        let charge = charges.entry(session.id).or_insert_with(|| self.planner.new_charge());
        let is_admitted = charge.admits(bytes);
        if is_admitted {
            charge.set(bytes);
        }
        is_admitted
    }

    /// Closes a share session, ends its waiting fetch and releases its record locks. The resulting state is stored in
    /// the background.
    pub(in crate::node) async fn close_session(self: &Rc<Self>, session: &Arc<ShareSession>) {
        if self.context.node.share_sessions.close(session) {
            // Release the locks on every core, because the session may still hold record locks in partitions that it
            // no longer fetches.
            let cores = (0..self.context.node.cores).map(|core| (CoreId(core), session.clone()));
            let release =
                |leader: Rc<Self>, session: Arc<ShareSession>| async move { leader.release(&session) };
            self.context.call_each(self, cores, release).await;
        }
    }

    fn release(&self, session: &ShareSession) {
        self.session_charges.borrow_mut().remove(&session.id);

        let groups = self.groups.borrow();
        let Some(partitions) = groups.get(&session.group) else { return };
        for partition in partitions.values().filter(|partition| partition.detach(session.id)) {
            partition.records.borrow_mut().release_owner(LockOwner(session.id), &partition.config());
            for waiter in partition.waiters.borrow().iter().filter(|waiter| waiter.session == session.id) {
                self.purgatory.wake_fetch(waiter.fetch);
            }
            self.publish_changes(partition);
        }
    }
}
