//! The leader's side of a [drain](cluster::controller::DrainReports): it holds `acks=1` producers, reports which replicas
//! lack their records, and releases the producers afterwards.
//!
//! Producers wait before the append. Had their batches been appended, the leader change would leave the outcome unknown,
//! and their retries would be duplicates.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, CoreId, NodeId, PartitionKey, Signal, planted};
use cluster::controller::{DrainReport, DrainRequest, PARTITIONS_AT_ONCE};
use metadata::{Image, MetadataRecord, PartitionState};

use super::disk_health::REPORT_TTL;
use super::state::{BrokerLiveness, Drain};
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::replication::replicas::leader_acks::DRAIN_ROUND;

/// Collects the cores' reports for one request.
#[derive(Default)]
struct Round {
    /// `None` once the response is sent.
    reports: RefCell<Option<Vec<DrainReport>>>,
    awaited: Cell<usize>,
    complete: Signal,
}

impl<R: Runtime> BrokerLiveness<R> {
    /// Runs one round of a drain, and sends the reports to the requester.
    pub(in crate::node) async fn handle_drain(self: Rc<Self>, from: NodeId, requests: Vec<DrainRequest>) {
        let mut reports = Vec::new();
        let mut by_core: BTreeMap<CoreId, Vec<DrainRequest>> = BTreeMap::new();
        for (request, core) in self.begin_drains(requests) {
            match core.filter(|core| !self.counts_as_crashed(*core)) {
                Some(core) => by_core.entry(core).or_default().push(request),
                None => reports.push(request.report(Vec::new())),
            }
        }

        // One message lets the requester commit one change. A core that responds later sends its own.
        let round = Rc::new(Round { reports: RefCell::new(Some(reports)), ..Round::default() });
        round.awaited.set(by_core.len());
        let complete = round.complete.wait();
        for (core, requests) in by_core {
            self.context.runtime.spawn(self.clone().ask_core(core, requests, from, round.clone()));
        }

        if round.awaited.get() > 0 {
            self.context.wait_at_most(2 * DRAIN_ROUND, complete).await;
        }
        self.send_drain_reports(from, round.reports.take().unwrap_or_default());
    }

    async fn ask_core(
        self: Rc<Self>,
        core: CoreId,
        requests: Vec<DrainRequest>,
        from: NodeId,
        round: Rc<Round>,
    ) {
        let reports =
            self.context.call(&self.replicas, core, |replicas| replicas.report_drains(requests)).await;

        match round.reports.borrow_mut().as_mut() {
            Some(collected) => collected.extend(reports),
            None => self.send_drain_reports(from, reports),
        }
        if round.awaited.replace(round.awaited.get() - 1) == 1 {
            round.complete.notify();
        }
    }

    pub(super) fn send_drain_reports(&self, to: NodeId, reports: Vec<DrainReport>) {
        if to == self.context.node.id {
            self.record_drain_reports(to, reports);
        } else {
            // Ignore a send error, because the requester repeats its request.
            let _ = self.peers.send(to, RpcMessage::DrainReports(reports).encode());
        }
    }

    /// Holds the partitions of the requests that are not outdated, and returns each with the core that hosts it. A
    /// request can be ahead of this broker's metadata, which a slow disk delays.
    fn begin_drains(&self, requests: Vec<DrainRequest>) -> Vec<(DrainRequest, Option<CoreId>)> {
        let catalog = self.context.catalog();
        let expiry = self.context.monotonic().after(REPORT_TTL);
        let mut drains = self.drains.partitions.borrow_mut();
        let mut accepted = Vec::new();

        for request in requests {
            let Some(state) = catalog.image().partition(request.key) else { continue };
            let latest = drains.get(&request.key).map(|drain| drain.request.partition_epoch);
            if Some(request.partition_epoch) < latest.max(Some(state.partition_epoch)) {
                continue;
            }

            drains.insert(request.key, Drain { request, expiry });
            accepted.push((request, self.context.node.hosting_core(state)));
        }

        if !planted(Bug::AcknowledgeAloneDuringHandover) {
            let held = accepted.iter().map(|(request, _)| (request.key, request.leader_epoch));
            self.context.node.draining.update([], held);
        }
        self.drains.begun.notify();
        accepted
    }

    /// A failed or hung disk, or a hung core, may never return the records.
    fn counts_as_crashed(&self, core: CoreId) -> bool {
        let node = &self.context.node;
        self.has_failed_disk(node.id)
            || self.lost_directories.borrow().contains(&node.log_dirs.index_of(core))
            || self.context.is_shard_hung(core)
    }

    /// Ends the drains whose leader has changed or whose requester has given up. Runs until the task is stopped.
    pub(in crate::node) async fn end_drains(self: Rc<Self>) {
        loop {
            let begun = self.drains.begun.wait();
            if self.drains.partitions.borrow().is_empty() {
                begun.await;
            }
            self.context.runtime.sleep(DRAIN_ROUND).await;

            self.release_ended_drains();
            if self.void_report_records(self.context.catalog().image()).is_empty() {
                continue;
            }

            let void = self.quorum.commit_change(ChangeCause::AbandonedDrain, |catalog| {
                (self.void_report_records(catalog.image()), ())
            });
            if let Err(error) = void.await
                && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
            {
                tracing::warn!(
                    suppressed,
                    "producers with acks=1 wait until an unfinished leader change is cancelled; retrying: {error}"
                );
            }
        }
    }

    fn release_ended_drains(&self) {
        let catalog = self.context.catalog();
        let is_applied = self.quorum.applied_index() >= catalog.image().position().index;

        let has_ended = |key: &PartitionKey, drain: &mut Drain| match catalog.image().partition(*key) {
            Some(state) if state.leader_epoch <= drain.request.leader_epoch => {
                self.is_abandoned(drain) && !reports_hold(drain, state)
            }
            // A core that has not applied the leader change yet would acknowledge records again.
            _ => is_applied,
        };
        let mut drains = self.drains.partitions.borrow_mut();
        let ended: Vec<PartitionKey> = drains.extract_if(.., has_ended).map(|(key, _)| key).collect();
        self.context.node.draining.update(ended, []);
    }

    /// The records that end the partition epochs of abandoned drains. A leader change that is still on its way to the
    /// metadata log is then either committed before them, or never.
    fn void_report_records(&self, image: &Image) -> Vec<MetadataRecord> {
        let drains = self.drains.partitions.borrow();
        let records =
            drains.iter().filter(|(_, drain)| self.is_abandoned(drain)).filter_map(|(key, drain)| {
                let old = image.partition(*key).filter(|state| reports_hold(drain, state))?;
                let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..old.clone() };
                Some(MetadataRecord::PartitionChanged { key: *key, state })
            });
        records.take(PARTITIONS_AT_ONCE).collect()
    }

    fn is_abandoned(&self, drain: &Drain) -> bool {
        drain.expiry <= self.context.monotonic()
            && !self.is_shutting_down.get()
            && !planted(Bug::KeepAbandonedDrain)
    }
}

/// Whether a broker could still replace the leader on the strength of this drain's reports.
fn reports_hold(drain: &Drain, state: &PartitionState) -> bool {
    state.partition_epoch <= drain.request.partition_epoch
}
