//! A consumer group member that never blocks. It applies assignments to a consumer's positions, and commits those
//! positions.
//!
//! Like Java's consumer with auto-commit, it commits all its partitions periodically and before giving any up. The
//! commit of a revoked partition carries the time of the revocation as metadata, so that the partition's next
//! consumer can measure the rebalance pause, even on another host.
//!
//! A member restarts like an application that is shut down and started again: it gives up its partitions, leaves the
//! group and joins as a new member.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::ops::Range;
use std::rc::Rc;

use client::group::requests::{
    MemberIdentity, OFFSET_FETCH_BY_NAME, commit_error, committed_offsets, offset_fetch_request,
};
use client::group::{GroupProtocol, requires_rejoin};
use uuid::Uuid;
use wire::{ApiKey, ErrorCode, offset_commit, offset_fetch};

use super::channel::{GroupChannel, SentRequest};
use super::positions::{Position, Positions};
use super::protocol::{ProtocolEvent, RebalanceProtocol};
use super::restart_schedule::RestartSchedule;
use super::stats::sample;
use crate::check::ReaderGroup;
use crate::group_plan::Restarts;
use crate::plan::Membership;
use crate::run::{RunContext, RunCounters};
use crate::{LoadError, clock};

/// After the load, how often a member commits and checks whether its group has finished.
const DRAIN_POLL_NS: u64 = 100_000_000;

/// A member's group, subscription and start offsets in the workload.
#[derive(Debug)]
pub(crate) struct MemberConfig {
    pub(crate) membership: Membership,
    pub(crate) group_id: String,
    pub(crate) group_index: usize,
    pub(crate) reader_group: ReaderGroup,
    /// The member's index, which is unique within the group.
    pub(crate) index: usize,
    /// The size of the group over all workers.
    pub(crate) members: usize,
    pub(crate) topics: Rc<[usize]>,
    pub(crate) restarts: Option<Restarts>,
    /// Whether a classic group assigns partitions in turn. The range assignor gives all small topics to the same
    /// members.
    pub(crate) is_round_robin: bool,
    /// The start offset of each partition for when it has no committed offset. Unlisted partitions start at 0.
    pub(crate) origins: BTreeMap<usize, i64>,
}

impl MemberConfig {
    fn origin(&self, partition: usize) -> i64 {
        self.origins.get(&partition).copied().unwrap_or(0)
    }
}

#[derive(Clone, Copy)]
enum NextRequest {
    Protocol,
    Commit,
    FetchOffsets,
    Leave,
}

#[derive(Debug)]
pub(crate) struct Member {
    config: MemberConfig,
    channel: GroupChannel,
    protocol: RebalanceProtocol,
    /// Assigned partitions whose committed offsets are not known yet.
    acquiring: BTreeSet<usize>,
    /// Revoked partitions that await their last commit.
    revoked: Vec<(usize, Position)>,
    revoked_ns: u64,
    /// When the member stopped reading because of a rebalance. It is set from the loss of all partitions until the
    /// next assignment.
    paused_ns: Option<u64>,
    /// When the member first tried to join, and whether it has had an assignment since.
    started_ns: Option<u64>,
    has_joined: bool,
    commit_due_ns: u64,
    restart_schedule: RestartSchedule,
    /// Set from the start of a restart until the member has left the group.
    is_leaving: bool,
    /// After the load, when to fetch the group's offsets next.
    drain_due_ns: Option<u64>,
    /// After the load, the group's committed offset for each subscribed partition.
    group_offsets: Option<Vec<(usize, i64)>>,
}

impl Member {
    pub(crate) fn new(config: MemberConfig) -> Member {
        let (kind, group) = (config.membership.protocol, config.group_id.clone());
        Member {
            channel: GroupChannel::new(&group),
            protocol: RebalanceProtocol::new(
                kind,
                group,
                config.index,
                config.topics.clone(),
                config.is_round_robin,
            ),
            config,
            acquiring: BTreeSet::new(),
            revoked: Vec::new(),
            revoked_ns: 0,
            paused_ns: None,
            started_ns: None,
            has_joined: false,
            commit_due_ns: u64::MAX,
            restart_schedule: RestartSchedule::NEVER,
            is_leaving: false,
            drain_due_ns: None,
            group_offsets: None,
        }
    }

    pub(crate) fn identity(&self) -> &MemberIdentity {
        self.protocol.identity()
    }

    pub(crate) fn new_socket(&mut self) -> Option<&TcpStream> {
        self.channel.new_socket()
    }

    /// Returns the indexes of all subscribed partitions, in the run's numbering across all topics.
    pub(crate) fn subscription(&self, run: &RunContext) -> impl Iterator<Item = usize> {
        run.plan.partitions_in(&self.config.topics)
    }

    /// Schedules the member's restarts, if its group has any, within the time `during`.
    pub(crate) fn schedule_restarts(&mut self, during: Range<u64>) {
        if let Some(restarts) = self.config.restarts {
            self.restart_schedule =
                RestartSchedule::new(restarts.period, self.config.index, self.config.members, during);
        }
    }

    /// Returns whether the member has as many partitions as it will have once all members have joined.
    pub(crate) fn is_ready(&self, positions: &Positions, run: &RunContext) -> bool {
        let owned = positions.iter().len();
        self.is_stable() && self.protocol.is_fair_share(owned, self.config.members, &run.topics)
    }

    fn is_stable(&self) -> bool {
        self.protocol.is_joined() && self.acquiring.is_empty() && self.revoked.is_empty() && !self.is_leaving
    }

    /// When the member restarts next. A restart waits for the end of a rebalance.
    fn restart_due_ns(&self) -> u64 {
        if self.is_stable() && self.channel.is_idle() { self.restart_schedule.due_ns() } else { u64::MAX }
    }

    /// Returns whether the whole group has committed the `ends` offsets. The member's own positions are not enough,
    /// because a partition may be moving between two members.
    pub(crate) fn has_group_reached(&self, ends: &[i64]) -> bool {
        self.group_offsets
            .as_ref()
            .is_some_and(|offsets| offsets.iter().all(|(p, offset)| *offset >= ends[*p]))
    }

    /// Starts watching the group's progress, because the load has ended.
    pub(crate) fn drain(&mut self) {
        self.drain_due_ns.get_or_insert(0);
        self.restart_schedule = RestartSchedule::NEVER;
        self.commit_due_ns = 0;
        self.protocol.heartbeat_now();
    }

    /// Notes that a position has advanced.
    pub(crate) fn on_progress(&mut self, now_ns: u64) {
        if self.config.membership.commit_interval.is_zero() {
            self.commit_due_ns = self.commit_due_ns.min(now_ns);
        } else if self.drain_due_ns.is_some() {
            self.commit_due_ns = self.commit_due_ns.min(now_ns + DRAIN_POLL_NS);
        }
    }

    /// When [`Member::tick`] must be called even without a socket event.
    pub(crate) fn next_due_ns(&self, now_ns: u64) -> u64 {
        if self.channel.is_idle() {
            self.next_request().0.min(self.restart_due_ns())
        } else {
            self.channel.next_due_ns(now_ns)
        }
    }

    /// Handles the coordinator's response and sends the next request that is due.
    pub(crate) fn tick(
        &mut self,
        positions: &mut Positions,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        self.started_ns.get_or_insert(now_ns);
        self.poll(positions, run, tally, now_ns)?;
        if self.restart_due_ns() <= now_ns {
            self.restart(positions, tally, now_ns);
        }

        let (due_ns, request) = self.next_request();
        if !self.channel.is_idle() || due_ns > now_ns {
            return Ok(());
        }
        match request {
            NextRequest::Protocol => {
                let owned =
                    positions.iter().map(|(partition, _)| partition).chain(self.acquiring.iter().copied());
                self.protocol.send(&mut self.channel, run, owned)?;
            }
            NextRequest::Commit => self.commit(positions, run, tally, now_ns)?,
            NextRequest::FetchOffsets => {
                self.channel.send(run, OFFSET_FETCH_BY_NAME, &offset_fetch_request(&self.config.group_id))?;
            }
            NextRequest::Leave => self.protocol.send_leave(&mut self.channel, run)?,
        }
        self.poll(positions, run, tally, now_ns)
    }

    fn restart(&mut self, positions: &mut Positions, tally: &mut RunCounters, now_ns: u64) {
        self.restart_schedule.advance(now_ns);
        if let Some(named) = &mut tally.recorder.named {
            named.restarted(self.config.group_index);
        }

        self.revoke_all(positions, tally, now_ns);
        if self.config.restarts.is_some_and(|restarts| !restarts.commits) {
            self.abandon_revoked(tally, now_ns);
        }
        self.is_leaving = true;
    }

    fn revoke_all(&mut self, positions: &mut Positions, tally: &mut RunCounters, now_ns: u64) {
        if positions.iter().len() > 0 {
            self.paused_ns.get_or_insert(now_ns);
        }
        self.reassign(BTreeSet::new(), positions, tally, now_ns);
    }

    /// Gives up the last commit of the revoked partitions. Their next consumers will read the uncommitted records
    /// again, so those are added back to the lag.
    fn abandon_revoked(&mut self, tally: &mut RunCounters, now_ns: u64) {
        for (partition, position) in self.revoked.drain(..) {
            tally.recorder.correct_lag(
                self.config.group_index,
                partition,
                now_ns,
                position.uncommitted as i64,
            );
        }
    }

    /// The request that is due first, and when.
    fn next_request(&self) -> (u64, NextRequest) {
        if !self.revoked.is_empty() {
            return (0, NextRequest::Commit);
        }
        if self.is_leaving {
            return (0, NextRequest::Leave);
        }

        let offsets_due_ns = if self.acquiring.is_empty() { self.drain_due_ns } else { Some(0) };
        let requests = [
            (self.protocol.due_ns(), NextRequest::Protocol),
            (self.commit_due_ns, NextRequest::Commit),
            (offsets_due_ns.unwrap_or(u64::MAX), NextRequest::FetchOffsets),
        ];
        requests.into_iter().min_by_key(|(due_ns, _)| *due_ns).expect("the array is not empty")
    }

    fn poll(
        &mut self,
        positions: &mut Positions,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let Some((request, frame)) = self.channel.poll(run, now_ns)? else { return Ok(()) };
        let now_ns = clock::now_ns();
        let measuring = tally.recorder.measures(now_ns);
        let code = match request.api {
            ApiKey::OffsetCommit => {
                let code = commit_error(&request.decode(&frame)?);
                self.on_commit(request, code, positions, tally, now_ns);
                code
            }
            ApiKey::OffsetFetch => self.on_offsets(&request.decode(&frame)?, positions, run, tally),
            _ if self.is_leaving => {
                let code = self.protocol.on_leave(request, &frame)?;
                self.is_leaving = code.is_err();
                code
            }
            _ => match self.protocol.receive(request, &frame, &run.topics, measuring, now_ns)? {
                ProtocolEvent::Assigned(target) => {
                    self.reassign(target, positions, tally, now_ns);
                    if !self.revoked.is_empty() {
                        // Record the rebalance with a pause of zero. With KIP-848, a member that only gives up
                        // partitions keeps reading the others.
                        tally.recorder.rebalanced(self.config.group_index, now_ns, now_ns);
                    }
                    ErrorCode::None
                }
                ProtocolEvent::Status(code) => code,
            },
        };
        let changes = self.channel.take_coordinator_changes();
        if measuring || tally.recorder.measures(request.sent_ns) {
            tally.group_stats.coordinator_changes += changes;
        }
        if code.is_err() {
            return self.on_error(request, code, positions, tally, now_ns);
        }
        if self.is_stable() && !self.awaits_partitions(positions, run) {
            self.record_resumed(tally, now_ns);
        }
        Ok(())
    }

    /// Whether the member has joined with KIP-848, but the others have yet to give up its share of the partitions.
    fn awaits_partitions(&self, positions: &Positions, run: &RunContext) -> bool {
        self.config.membership.protocol == GroupProtocol::Consumer
            && self.paused_ns.is_some()
            && positions.iter().len() == 0
            && self.subscription(run).nth(self.config.members - 1).is_some()
    }

    fn on_error(
        &mut self,
        request: SentRequest,
        code: ErrorCode,
        positions: &mut Positions,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        match code {
            ErrorCode::StaleMemberEpoch => {
                self.abandon_revoked(tally, now_ns);
                self.protocol.heartbeat_now();
                self.commit_due_ns = now_ns;
            }
            _ if requires_rejoin(code) => {
                self.abandon_revoked(tally, now_ns);
                self.revoke_all(positions, tally, now_ns);
                let may_commit = request.api == ApiKey::Heartbeat && code == ErrorCode::RebalanceInProgress;
                if !may_commit {
                    self.abandon_revoked(tally, now_ns);
                }
                self.protocol.rejoin(code);
            }
            _ => self.channel.retry(request, code, now_ns)?,
        }
        Ok(())
    }

    /// Stops fetching the partitions outside `target`, and starts acquiring the new ones.
    fn reassign(
        &mut self,
        mut target: BTreeSet<usize>,
        positions: &mut Positions,
        tally: &mut RunCounters,
        now_ns: u64,
    ) {
        self.revoked = positions.revoke_except(|partition| target.contains(&partition));
        self.revoked_ns = now_ns;
        self.revoked.iter().for_each(|(_, position)| tally.checker.revoke(position.session));
        if !self.revoked.is_empty() {
            // Send a heartbeat at once. With KIP-848, a partition's next consumer waits until a heartbeat confirms
            // the revocation.
            self.protocol.heartbeat_now();
        }
        target.retain(|partition| !positions.contains(*partition));
        self.acquiring = target;
    }

    fn commit(
        &mut self,
        positions: &mut Positions,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        self.commit_due_ns = match u64::try_from(self.config.membership.commit_interval.as_nanos()) {
            Ok(interval_ns @ 1..) => now_ns.saturating_add(interval_ns),
            _ => u64::MAX,
        };
        positions.values_mut().for_each(|position| position.committing = position.uncommitted);
        let revoked_at = run.stamp_ns(self.revoked_ns).to_string();
        let kept = positions.iter().map(|(flat, position)| (flat, (position, "")));
        let revoked = self.revoked.iter().map(|(flat, position)| (*flat, (*position, revoked_at.as_str())));
        let by_topic = run.topics.group(kept.chain(revoked), |partition_index, (position, metadata)| {
            tally.checker.commit_sent(position.session);
            offset_commit::Partition {
                partition_index,
                committed_offset: position.offset,
                committed_metadata: Some(metadata.into()),
                ..offset_commit::Partition::default()
            }
        });
        if by_topic.is_empty() {
            return Ok(());
        }
        let by_name = by_topic.into_iter().map(|(topic, partitions)| (run.topics.name(topic), partitions));
        self.channel.send(run, offset_commit::NEWEST_BY_NAME, &self.protocol.identity().commit(by_name))
    }

    fn on_commit(
        &mut self,
        request: SentRequest,
        code: ErrorCode,
        positions: &mut Positions,
        tally: &mut RunCounters,
        now_ns: u64,
    ) {
        let measured = tally.recorder.measures(request.sent_ns);
        if code.is_err() {
            tally.group_stats.commit_errors += u64::from(measured);
            return;
        }
        for position in positions.values_mut() {
            position.uncommitted -= std::mem::take(&mut position.committing);
        }
        if measured {
            sample(&mut tally.group_stats.commit, now_ns - request.sent_ns);
        }
        for (_, position) in positions.iter().chain(self.revoked.drain(..)) {
            tally.checker.commit_acknowledged(position.session);
        }
    }

    /// Handles an OffsetFetch response by starting the newly assigned partitions at their committed offsets.
    fn on_offsets(
        &mut self,
        response: &offset_fetch::Response<'_>,
        positions: &mut Positions,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> ErrorCode {
        let (code, offsets) = committed_offsets(response);
        if let Some(error) =
            offsets.iter().map(|offset| offset.error).chain([code]).find(|code| code.is_err())
        {
            return error;
        }
        let flat = |topic, partition| run.topics.flat(run.topics.find(topic, Uuid::nil())?, partition);
        let valid = offsets.iter().filter(|committed| committed.offset >= 0);
        let committed: BTreeMap<_, _> =
            valid.filter_map(|c| Some((flat(c.topic, c.partition)?, c))).collect();
        let offset_of =
            |partition| committed.get(&partition).map_or(self.config.origin(partition), |c| c.offset);
        if self.drain_due_ns.is_some() {
            self.drain_due_ns = Some(clock::now_ns() + DRAIN_POLL_NS);
            self.group_offsets = Some(self.subscription(run).map(|p| (p, offset_of(p))).collect());
        }
        for partition in std::mem::take(&mut self.acquiring) {
            let (origin, offset) = (self.config.origin(partition), offset_of(partition));
            let session = tally.checker.assign(self.config.reader_group, partition, origin, offset);
            positions.insert(partition, Position::new(session, offset, i64::MAX));
            let revoked_at = committed.get(&partition).and_then(|c| c.metadata?.parse().ok());
            self.paused_ns =
                revoked_at.map(|stamp| run.local_ns(stamp)).into_iter().chain(self.paused_ns).min();
            // Commit at once to overwrite the revocation time in the offset metadata, so that no later consumer
            // measures its pause from that time.
            self.commit_due_ns = 0;
        }
        ErrorCode::None
    }

    fn record_resumed(&mut self, tally: &mut RunCounters, now_ns: u64) {
        if let Some(started_ns) = self.started_ns.filter(|_| !self.has_joined) {
            self.has_joined = true;
            sample(&mut tally.group_stats.join, now_ns - started_ns);

            // After a start delay, measured records wait for the first rebalance too.
            if tally.recorder.measures(started_ns) {
                self.paused_ns.get_or_insert(started_ns);
            }
        }

        if let Some(paused_ns) = self.paused_ns.take()
            && (tally.recorder.measures(paused_ns) || tally.recorder.measures(now_ns))
        {
            sample(&mut tally.group_stats.rebalance_pause, now_ns.saturating_sub(paused_ns));
            tally.recorder.rebalanced(self.config.group_index, paused_ns, now_ns);
        }
    }
}
