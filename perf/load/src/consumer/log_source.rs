//! Reads partitions in order with Fetch, either manually assigned or as a member of a consumer group.

use std::collections::BTreeMap;
use std::net::TcpStream;

use client::group::requests::MemberIdentity;
use wire::Writer;

use super::assignment::{ConsumerAssignment, Role};
use super::fetcher::Fetcher;
use super::source::RecordSource;
use crate::check::Checker;
use crate::group::member::Member;
use crate::group::positions::{PartitionHandle, Positions};
use crate::run::{RunContext, RunCounters};
use crate::{LoadError, clock};

#[derive(Debug)]
pub(super) struct LogSource {
    role: Role,
    uses_sessions: bool,
    positions: Positions,
    member: Option<Box<Member>>,
    /// One fetcher per connected node.
    fetchers: BTreeMap<usize, Fetcher>,
    /// Partitions that are no longer fetched, because a new leader truncated them below the consumer's position.
    truncated: Vec<PartitionHandle>,
}

impl LogSource {
    pub(super) fn new(
        assignment: ConsumerAssignment<'_>,
        run: &RunContext,
        checker: &mut Checker,
    ) -> LogSource {
        checker.expect_group(assignment.reader_group());
        let member = assignment.member(run).map(Box::new);
        let positions = match member {
            Some(_) => Positions::default(),
            None => assignment.positions(run, checker),
        };
        LogSource {
            role: assignment.role,
            // The data check's read after the load is not measured, and requests only a few partitions at a time.
            uses_sessions: run.plan.fetch_sessions && assignment.role != Role::ReadBack,
            positions,
            member,
            fetchers: BTreeMap::new(),
            truncated: Vec::new(),
        }
    }
}

impl RecordSource for LogSource {
    fn needs(&self, run: &RunContext, node: usize) -> bool {
        let leads = |partition| run.leaders.of(partition) == Some(node);
        match &self.member {
            Some(member) => member.subscription(run).any(leads),
            None => self.positions.iter().any(|(partition, _)| leads(partition)),
        }
    }

    fn on_connect(&mut self, node: usize) {
        self.fetchers.insert(node, Fetcher::new(self.role, self.uses_sessions));
    }

    fn on_disconnect(&mut self, node: usize, _: &mut RunCounters) {
        if let Some(fetcher) = self.fetchers.remove(&node) {
            fetcher.into_partitions().for_each(|handle| self.positions.unroute(handle));
        }
    }

    fn new_coordinator_socket(&mut self) -> Option<&TcpStream> {
        self.member.as_mut()?.new_socket()
    }

    fn identity(&self) -> Option<&MemberIdentity> {
        self.member.as_ref().map(|member| member.identity())
    }

    fn fetch_session_id(&self, node: usize) -> Option<i32> {
        self.fetchers.get(&node)?.session_id()
    }

    fn is_ready(&self, run: &RunContext) -> bool {
        self.member.as_ref().is_none_or(|member| member.is_ready(&self.positions, run))
    }

    fn drain(&mut self) {
        if let Some(member) = &mut self.member {
            member.drain();
        }
    }

    fn is_caught_up(&self, ends: &[i64]) -> bool {
        match &self.member {
            Some(member) => member.has_group_reached(ends),
            None => self.positions.iter().all(|(partition, position)| {
                position.offset >= ends[partition] || self.truncated.contains(&(partition, position.session))
            }),
        }
    }

    fn next_due_ns(&self, now_ns: u64) -> u64 {
        self.member.as_ref().map_or(u64::MAX, |member| member.next_due_ns(now_ns))
    }

    fn tick(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) -> Result<(), LoadError> {
        if let Some(member) = &mut self.member {
            member.tick(&mut self.positions, run, tally, now_ns)?;
        }
        self.positions.route(|handle| {
            let fetcher = run.leaders.of(handle.0).and_then(|node| self.fetchers.get_mut(&node));
            fetcher.map(|fetcher| fetcher.add(handle)).is_some()
        });
        Ok(())
    }

    fn sent_ns(&self, node: usize) -> Option<u64> {
        self.fetchers.get(&node)?.sent_ns()
    }

    fn next_request(
        &mut self,
        node: usize,
        run: &RunContext,
        ends: &[i64],
        out: &mut Writer,
    ) -> Result<bool, LoadError> {
        self.fetchers.get_mut(&node).expect("the node is connected").next_request(
            &self.positions,
            run,
            ends,
            out,
        )
    }

    fn receive(
        &mut self,
        node: usize,
        frame: &[u8],
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        let fetcher = self.fetchers.get_mut(&node).expect("the node is connected");
        let due_ns = fetcher.sent_ns().map_or(u64::MAX, |sent_ns| run.plan.fetch.response_due_ns(sent_ns));
        let read_before = tally.checker.records_read();
        let effects = fetcher.receive(frame, &mut self.positions, run, tally)?;
        if let Some(member) = self.member.as_mut().filter(|_| effects.advanced) {
            member.on_progress(tally.checker.records_read() - read_before, clock::now_ns());
        }
        for handle in effects.moved {
            self.positions.unroute(handle);
            tally.strays.push((handle.0, node, due_ns));
        }
        self.truncated.extend(effects.truncated);
        Ok(())
    }
}
