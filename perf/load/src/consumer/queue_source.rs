//! Reads topics as a member of a share group.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::rc::Rc;

use client::group::requests::MemberIdentity;
use wire::Writer;

use super::assignment::{ConsumerAssignment, ConsumerGroup};
use super::queue_worker::QueueWorker;
use super::share_fetcher::ShareFetcher;
use super::source::RecordSource;
use crate::LoadError;
use crate::check::{Checker, ReaderGroup};
use crate::group::share_member::ShareMember;
use crate::plan::QueueSettings;
use crate::run::{RunContext, RunCounters};

#[derive(Debug)]
pub(super) struct QueueSource {
    group: Rc<ConsumerGroup>,
    group_index: usize,
    member: ShareMember,
    worker: QueueWorker,
    max_records: i32,
    /// One fetcher per connected node.
    fetchers: BTreeMap<usize, ShareFetcher>,
    /// Whether the load has started. Fetching waits until then, because the first member would otherwise consume all
    /// preloaded records while the other members join.
    started: bool,
}

impl QueueSource {
    pub(super) fn new(
        assignment: ConsumerAssignment<'_>,
        settings: QueueSettings,
        run: &RunContext,
        checker: &mut Checker,
    ) -> QueueSource {
        let ConsumerAssignment { group, group_index, skips_prepared, .. } = assignment;
        let reader_group = ReaderGroup::Share { index: group_index, skips_prepared };
        checker.expect_group(reader_group);
        QueueSource {
            group: Rc::clone(group),
            group_index,
            member: ShareMember::new(run.group_id(&run.plan.topic, group_index), &group.topics, run),
            worker: QueueWorker::new(reader_group, group_index, settings),
            max_records: settings.max_poll_records as i32,
            fetchers: BTreeMap::new(),
            started: false,
        }
    }
}

impl RecordSource for QueueSource {
    fn needs(&self, run: &RunContext, node: usize) -> bool {
        run.plan.partitions_in(&self.group.topics).any(|partition| run.leaders.of(partition) == Some(node))
    }

    fn on_connect(&mut self, node: usize) {
        self.fetchers.insert(node, ShareFetcher::new(node, self.max_records, self.group.settings.fetch));
    }

    fn on_disconnect(&mut self, node: usize, tally: &mut RunCounters) {
        if let Some(fetcher) = self.fetchers.remove(&node) {
            fetcher.abandon(tally);
        }
    }

    fn new_coordinator_socket(&mut self) -> Option<&TcpStream> {
        self.member.new_socket()
    }

    fn identity(&self) -> Option<&MemberIdentity> {
        Some(self.member.membership().identity())
    }

    fn is_ready(&self, _: &RunContext) -> bool {
        !self.member.membership().assignment().is_empty()
    }

    fn start(&mut self) {
        self.started = true;
        // Send a heartbeat at once, because members that joined after this one have changed its assignment.
        self.member.heartbeat_now();
    }

    fn drain(&mut self) {
        self.member.drain();
        // A named group may lag by design, and its backlog could take hours.
        if self.group.settings.name.is_some() {
            self.worker.hurry();
            self.fetchers.values_mut().for_each(|fetcher| fetcher.tick(u64::MAX));
        }
    }

    fn is_caught_up(&self, ends: &[i64]) -> bool {
        self.member.has_group_reached(ends)
            && !self.fetchers.values().any(|fetcher| fetcher.holds_records_below(ends))
    }

    fn next_due_ns(&self, now_ns: u64) -> u64 {
        self.fetchers
            .values()
            .filter_map(ShareFetcher::paused_until_ns)
            .chain(self.worker.next_due_ns())
            .fold(self.member.next_due_ns(now_ns), u64::min)
    }

    fn tick(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) -> Result<(), LoadError> {
        self.worker.count_processed(now_ns, tally);
        self.fetchers.values_mut().for_each(|fetcher| fetcher.tick(now_ns));
        let assignments = self.member.membership().assignments();
        self.member.tick(run, now_ns)?;
        if self.member.membership().assignments() != assignments {
            tally.recorder.rebalanced(self.group_index, now_ns, now_ns);
        }
        Ok(())
    }

    fn sent_ns(&self, node: usize) -> Option<u64> {
        self.fetchers.get(&node)?.sent_ns()
    }

    fn next_request(
        &mut self,
        node: usize,
        run: &RunContext,
        _: &[i64],
        out: &mut Writer,
    ) -> Result<bool, LoadError> {
        let fetcher = self.fetchers.get_mut(&node).expect("the node is connected");
        Ok(self.started && fetcher.next_request(self.member.membership(), run, out)?)
    }

    fn receive(
        &mut self,
        node: usize,
        frame: &[u8],
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        self.fetchers.get_mut(&node).expect("the node is connected").receive(
            frame,
            &mut self.worker,
            run,
            tally,
        )
    }
}
