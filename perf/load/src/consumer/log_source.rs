//! Reads partitions in order with Fetch, either manually assigned or as a member of a consumer group.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::ops::Range;

use client::group::requests::MemberIdentity;
use wire::Writer;

use super::assignment::{ConsumerAssignment, Role};
use super::fetcher::Fetcher;
use super::log_worker::LogWorker;
use super::records::{Reading, process_waiting};
use super::source::RecordSource;
use crate::check::Checker;
use crate::group::member::Member;
use crate::group::positions::{PartitionHandle, Positions};
use crate::plan::FetchLimits;
use crate::run::{RunContext, RunCounters};
use crate::{LoadError, clock};

#[derive(Debug)]
pub(super) struct LogSource {
    reading: Reading,
    limits: FetchLimits,
    /// Set if the consumer has a processing time.
    worker: Option<LogWorker>,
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

        let settings = &assignment.group.settings;
        let is_read_back = assignment.role == Role::ReadBack;
        LogSource {
            reading: Reading {
                role: assignment.role,
                group: assignment.group_index,
                is_member: member.is_some(),
            },
            limits: if is_read_back { settings.fetch.for_read_back() } else { settings.fetch },
            worker: (!settings.processing_time.is_zero()).then(|| LogWorker::new(settings.processing_time)),
            // The data check's read after the load is not measured, and requests only a few partitions at a time.
            uses_sessions: run.plan.fetch_sessions && !is_read_back,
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
        self.fetchers.insert(node, Fetcher::new(node, self.reading, self.limits, self.uses_sessions));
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

    fn schedule(&mut self, during: Range<u64>) {
        if let Some(member) = &mut self.member {
            member.schedule_restarts(during);
        }
    }

    fn drain(&mut self) {
        if let Some(worker) = &mut self.worker {
            worker.hurry();
        }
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
        let member_ns = self.member.as_ref().map_or(u64::MAX, |member| member.next_due_ns(now_ns));
        member_ns.min(self.worker.as_ref().map_or(u64::MAX, LogWorker::next_due_ns))
    }

    fn tick(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) -> Result<(), LoadError> {
        let advanced = self.worker.as_mut().is_some_and(|worker| {
            process_waiting(worker, self.reading.group, &mut self.positions, run, tally, now_ns)
        });
        if let Some(member) = &mut self.member {
            if advanced {
                member.on_progress(now_ns);
            }
            member.tick(&mut self.positions, run, tally, now_ns)?;
        }
        self.positions.route(|handle| {
            let node = run.leaders.of(handle.0)?;
            self.fetchers.get_mut(&node)?.add(handle);
            Some(run.leaders.epoch(handle.0))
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
        if self.worker.as_ref().is_some_and(|worker| worker.holds_records_from(node)) {
            return Ok(false);
        }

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
        let due_ns = fetcher.sent_ns().map_or(u64::MAX, |sent_ns| self.limits.response_due_ns(sent_ns));
        let effects = fetcher.receive(frame, &mut self.positions, self.worker.as_mut(), run, tally)?;
        if let Some(member) = self.member.as_mut().filter(|_| effects.advanced) {
            member.on_progress(clock::now_ns());
        }
        for handle in effects.moved {
            self.positions.unroute(handle);
            tally.strays.push((handle.0, node, due_ns));
        }
        self.truncated.extend(effects.truncated);
        Ok(())
    }
}
