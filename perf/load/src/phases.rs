//! Takes one thread through the phases of the load: joining groups, warm-up, measurement window, drain and read-back.
//!
//! All threads of all workers must pass the same sequence of barriers. A decision that affects this sequence may
//! therefore use only the plan and the combined state from earlier barriers.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::LoadError;
use super::backlog_drain::DrainRecorder;
use super::barrier::BarrierState;
use super::budget::ByteBudget;
use super::check::ReadEnd;
use super::clock::now_ns;
use super::consumer::{
    Consumer, ConsumerAssignment, ConsumerGroup, Role, close_fetch_sessions, leave_groups,
};
use super::event_loop::{CHECK_NS, EventLoop, QUIET_MAX};
use super::group::share_member::create_share_group;
use super::plan::{Acks, Mode, Plan, RECORD_LOCK_DURATION, StartAt};
use super::producer::Producer;
use super::progress::Phase;
use super::provision::final_offsets;
use super::read_progress::ReadProgress;
use super::slice_result::SliceResult;
use super::totals::Totals;
use super::warm::{self, WarmEnd, WarmRule};

/// The number of consumers per worker that read all records back after the load. It is fixed, because workers must
/// agree on it without knowing each other's thread counts.
const READ_BACK_CONSUMERS: usize = 4;

/// How long the load waits for balanced group assignments. Kafka needs several heartbeat intervals.
const JOIN_MAX_NS: u64 = 60_000_000_000;

/// How long a thread waits for its own consumers before it compares progress with the other threads.
const ROUND: Duration = Duration::from_millis(250);

/// The delay between the last arrival at the final barrier and the start of the load. It lets every thread or worker
/// learn the start time before that time passes.
const THREAD_LEAD_NS: u64 = 4 * CHECK_NS;
const WORKER_LEAD_NS: u64 = 500_000_000;

pub(super) struct LoadPhases<'a> {
    event_loop: EventLoop<'a>,
    plan: &'a Plan,
    groups: Vec<Rc<ConsumerGroup>>,
    /// The offset of each partition before the run's first record. `prepared_ends` has the offsets at the start of
    /// the load.
    starts: &'a [i64],
    prepared_ends: Vec<i64>,
    /// The number of records that this thread wrote before the load.
    prepared_records: u64,
    budget: ByteBudget<'a>,
    /// When the load ended; nothing scheduled later was sent.
    ended_ns: u64,
    read_end: ReadEnd,
}

impl<'a> LoadPhases<'a> {
    /// Creates the phase driver for an event loop that has completed [`EventLoop::prepare`].
    pub(super) fn new(event_loop: EventLoop<'a>, plan: &'a Plan, starts: &'a [i64]) -> LoadPhases<'a> {
        let budget = ByteBudget::new(plan, &event_loop.signals.bytes_sent, event_loop.tally.bytes_sent);
        let prepared_ends = event_loop.tally.ends.clone();
        LoadPhases {
            prepared_records: event_loop.tally.records_acked,
            event_loop,
            plan,
            groups: ConsumerGroup::all(plan),
            starts,
            prepared_ends,
            budget,
            ended_ns: u64::MAX,
            read_end: ReadEnd::Interrupted,
        }
    }

    pub(super) fn run(&mut self) -> Result<(), LoadError> {
        if !self.plan.mode.produces() {
            // Close the producers. They were needed only for the preload, and a broker would close their idle
            // connections.
            self.event_loop.producers.clear();
        }
        if self.has_share_groups() {
            self.prepare_share_groups()?;
        }
        if self.plan.mode.fetches() {
            let role = if self.plan.mode.produces() { Role::Tail } else { Role::Again };
            self.declare_subscriptions();
            self.add_consumers(role, &self.groups.clone())?;
        }
        let began_ns = self.agree_on_start()?;
        let start_ns = match self.plan.warm_rule {
            Some(rule) => self.warm_up(rule, began_ns)?,
            None => {
                let start_ns = began_ns + self.plan.warm_up.as_nanos() as u64;
                // Without a warm-up, a thread that wakes late reads the first measured records of the other threads
                // while it still waits for the start.
                self.event_loop.tally.open_window(start_ns..start_ns + self.plan.duration.as_nanos() as u64);
                self.begin(began_ns, start_ns, self.plan.warm_up)?;
                start_ns
            }
        };
        self.ended_ns = self.measure(start_ns)?;
        self.drain_producers()?;
        if self.plan.mode.produces() { self.verify() } else { Ok(()) }
    }

    /// Returns whether consumers skip the records written before the load. The one record written to each partition
    /// during setup is normally read and checked. A preload is read only if it is meant as a consumer backlog.
    fn skips_prepared(&self) -> bool {
        let has_preload = self.plan.preload_bytes > 0 || self.event_loop.tally.max_records_per_s.is_some();
        has_preload && self.plan.start_at == StartAt::End
    }

    fn has_share_groups(&self) -> bool {
        self.groups.iter().any(|group| group.settings.queue.is_some())
    }

    /// Tells the data check which groups read only some topics.
    fn declare_subscriptions(&mut self) {
        for (index, group) in self.groups.iter().enumerate() {
            if group.topics.len() < self.plan.topics {
                self.event_loop.tally.checker.subscribe(index, self.plan.partitions_in(&group.topics));
            }
        }
    }

    /// Creates the share groups with their start offsets. The first thread does this while all others wait, because
    /// start offsets can be set only on empty groups.
    fn prepare_share_groups(&mut self) -> Result<(), LoadError> {
        if self.event_loop.slice.owns(0) && !self.event_loop.stopped() {
            let starts = if self.skips_prepared() { &self.prepared_ends } else { self.starts };
            for (index, group) in self.groups.iter().enumerate() {
                if group.settings.queue.is_some() {
                    create_share_group(&self.event_loop.run, index, &group.topics, starts)?;
                }
            }
        }
        self.event_loop.barrier(BarrierState::default()).map(drop)
    }

    /// Starts this thread's share of the consumers in `groups`.
    fn add_consumers(&mut self, role: Role, groups: &[Rc<ConsumerGroup>]) -> Result<(), LoadError> {
        let skips_prepared = role == Role::Tail && self.skips_prepared();
        let (plan, EventLoop { run, tally, consumers, slice, .. }) = (self.plan, &mut self.event_loop);
        if skips_prepared {
            tally.skip_written();
        }
        let from = if skips_prepared { &self.prepared_ends } else { self.starts };
        let until = role.reads_preload().then_some(&self.prepared_ends[..]);
        let one_way = if role == Role::ReadBack { Duration::ZERO } else { plan.rtt / 2 };

        // Number the consumers after the producers, so that a small number of clients is still spread over all
        // threads.
        let mut first = match role {
            Role::Again => 0,
            Role::CatchUpOnce => plan.producers + plan.total_consumers(),
            Role::Tail | Role::CatchUp | Role::ReadBack => plan.producers,
        };
        for (group_index, group) in groups.iter().enumerate() {
            for index in (0..group.settings.members).filter(|index| slice.owns(first + index)) {
                let assignment = ConsumerAssignment {
                    role,
                    group,
                    group_index,
                    index,
                    from,
                    skips_prepared,
                    until,
                    one_way,
                };
                consumers.push(Consumer::new(assignment, run, tally));
            }
            first += group.settings.members;
        }
        self.event_loop.connect_consumers()
    }

    /// Waits until the consumers of all threads and workers have their partitions, and returns the common start time
    /// of the load.
    fn agree_on_start(&mut self) -> Result<u64, LoadError> {
        let is_ready = |this: &EventLoop<'_>| {
            this.connecting.is_empty() && this.consumers.iter().all(|consumer| consumer.is_ready(&this.run))
        };
        let mut first_ns = None;
        let sum = loop {
            let consumers_pending = !self.event_loop.until_quiet(ROUND, is_ready)?;
            let sum =
                self.event_loop.barrier(BarrierState { consumers_pending, ..BarrierState::default() })?;
            if sum.incomplete && !sum.stopped {
                return Err(LoadError::workers_missing(&sum.absent_workers));
            }
            if sum.stopped
                || !sum.consumers_pending
                || sum.time_ns > *first_ns.get_or_insert(sum.time_ns) + JOIN_MAX_NS
            {
                break sum;
            }
        };
        let lead_ns = if self.plan.slice().count > 1 { WORKER_LEAD_NS } else { THREAD_LEAD_NS };
        Ok(self.event_loop.run.local_ns((sum.time_ns + lead_ns).max(self.plan.earliest_start_ns())))
    }

    /// Waits for `began_ns` and for the other threads of this process, and enters the warm-up.
    fn begin(&mut self, began_ns: u64, window_ns: u64, length: Duration) -> Result<(), LoadError> {
        self.start_schedules(began_ns, window_ns);
        let scheduled_threads = &self.event_loop.signals.scheduled_threads;
        scheduled_threads.fetch_add(1, Ordering::Relaxed);
        self.event_loop.run_until(began_ns)?;

        // A thread that is still at the barrier has no measurement window, and would not measure the records it reads.
        while scheduled_threads.load(Ordering::Relaxed) < self.plan.threads && !self.event_loop.stopped() {
            self.event_loop.turn(u64::MAX)?;
        }

        self.event_loop.consumers.iter_mut().for_each(Consumer::start);
        self.event_loop.enter(Phase::WarmUp, began_ns, length);
        Ok(())
    }

    fn start_schedules(&mut self, start_ns: u64, window_ns: u64) {
        let EventLoop { producers, run, tally, .. } = &mut self.event_loop;
        producers.iter_mut().for_each(|producer| producer.start(run, tally, start_ns, window_ns));
    }

    fn update_budget(&mut self) {
        self.event_loop.run.bytes_max = self.budget.update(self.event_loop.tally.bytes_sent);
    }

    /// Runs the adaptive warm-up until the results are stable or a limit is reached, and returns the time at which it
    /// ended. The send schedules restart at that time, so that the measurement does not inherit overdue records.
    fn warm_up(&mut self, rule: WarmRule, began_ns: u64) -> Result<u64, LoadError> {
        self.begin(began_ns, u64::MAX, rule.max)?;
        self.event_loop.send_until(u64::MAX);
        let warm_end = &self.event_loop.signals.warm_end;
        let mut now = now_ns();
        let start_ns = loop {
            self.update_budget();
            let reason = match warm_end.get() {
                Some((_, at_ns)) => break *at_ns,
                None if self.event_loop.stopped() => WarmEnd::Stopped,
                None if Duration::from_nanos(now.saturating_sub(began_ns)) >= rule.max => WarmEnd::Time,
                None if self.budget.has_spent(warm::BYTES_SHARE) => WarmEnd::Bytes,
                None => {
                    now = self.event_loop.turn(u64::MAX)?;
                    continue;
                }
            };
            warm_end.get_or_init(|| (reason, now));
        };
        // Start the new schedules no earlier than `now`. The old schedules already covered the time that this thread
        // took to notice the end of the warm-up.
        self.start_schedules(start_ns.max(now), start_ns);
        Ok(start_ns)
    }

    /// Runs until the end of the measurement window that starts at `start_ns`, and returns the time at which the load
    /// ended.
    fn measure(&mut self, start_ns: u64) -> Result<u64, LoadError> {
        let plan = self.plan;
        let end_ns = start_ns + plan.duration.as_nanos() as u64;
        let mut catch_up_ns = (plan.catch_up > 0).then(|| start_ns + plan.catch_up_after.as_nanos() as u64);

        self.event_loop.tally.recorder.drain = catch_up_ns
            .filter(|_| plan.catch_up_once)
            .map(|at_ns| DrainRecorder::new(at_ns, self.prepared_records));
        self.event_loop.tally.open_window(start_ns..end_ns);
        self.event_loop.consumers.iter_mut().for_each(|consumer| consumer.schedule(start_ns..end_ns));
        self.event_loop.send_until(end_ns);
        self.update_budget();

        loop {
            let warming = self.event_loop.phase() == Phase::WarmUp;
            let now = self.event_loop.turn(if warming { start_ns } else { end_ns })?;
            self.update_budget();
            if warming && now >= start_ns {
                self.event_loop.enter(Phase::Measure, start_ns, plan.duration);
            }

            if catch_up_ns.take_if(|at_ns| now >= *at_ns).is_some() {
                let role = if plan.catch_up_once { Role::CatchUpOnce } else { Role::CatchUp };
                self.add_consumers(role, &[ConsumerGroup::plain(plan, plan.catch_up)])?;
            }
            if now < end_ns {
                self.check_backlog(now);
            }

            // Stop early once the byte limit has been sent. Waiting with nothing left to send would be measured as
            // low throughput.
            if now >= end_ns || self.event_loop.stopped() || self.is_budget_sent(now) {
                return Ok(now.min(end_ns));
            }
        }
    }

    /// Ends the backlog drain once the catch-up consumers of all threads have finished their pass.
    fn check_backlog(&mut self, now_ns: u64) {
        let EventLoop { tally, consumers, signals, .. } = &mut self.event_loop;
        if let Some(drain) = &mut tally.recorder.drain
            && drain.is_running(now_ns)
            && !consumers.iter().any(|consumer| consumer.has_backlog(&self.prepared_ends))
        {
            drain.on_drained(now_ns, &signals.drained_threads, self.plan.threads);
        }
    }

    /// Returns whether the run's byte limit has been reached and those bytes have been sent. Records count against
    /// the limit when they are buffered, which can be long before a slow broker accepts them.
    fn is_budget_sent(&self, now_ns: u64) -> bool {
        let has_backlog = |producer: &Producer| producer.way.buffer.has_backlog(now_ns);
        self.event_loop.signals.worker_budget_spent.load(Ordering::Relaxed)
            || (self.budget.has_spent(1.0) && !self.event_loop.producers.iter().any(has_backlog))
    }

    fn is_budget_spent(&self) -> bool {
        self.budget.has_spent(1.0) || self.event_loop.signals.worker_budget_spent.load(Ordering::Relaxed)
    }

    fn drain_producers(&mut self) -> Result<(), LoadError> {
        let (event_loop, end_ns) = (&mut self.event_loop, self.ended_ns);
        event_loop.enter(Phase::Drain, now_ns(), Duration::ZERO);
        event_loop.tally.recorder.end_at(end_ns);
        event_loop.send_until(end_ns);
        if !self.plan.mode.produces() || self.plan.catch_up > 0 {
            event_loop.consumers.iter_mut().for_each(Consumer::drain);
        }
        let is_drained = event_loop.until_quiet(self.plan.answers_max, |this| this.is_drained(end_ns))?;
        event_loop.require_a_broker(if is_drained { self.plan.answers_max } else { Duration::ZERO })?;

        // A producer that lags gives up the rest of its schedule and commits what it has sent.
        event_loop.send_until(0);
        if !event_loop.until_quiet(self.plan.answers_max, |this| {
            !this.producers.iter().any(Producer::is_in_transaction)
        })? {
            return Err(LoadError::Uncommitted);
        }
        self.abandon_producers();
        self.update_budget();
        Ok(())
    }

    fn abandon_producers(&mut self) {
        let (now, EventLoop { producers, run, tally, .. }) = (now_ns(), &mut self.event_loop);
        for producer in producers.drain(..) {
            producer.abandon(run, tally, now, self.ended_ns.min(now));
        }
        self.event_loop.wake_all();
    }

    /// Waits until the producers of all threads and workers have finished, and then lets the consumers read up to the
    /// last record.
    fn verify(&mut self) -> Result<(), LoadError> {
        let produced = self.event_loop.barrier(BarrierState {
            ends: self.event_loop.tally.ends.clone(),
            records_sent: self.event_loop.tally.records_sent,
            leader_changed: self.event_loop.run.leaders.changed() > 0,
            budget_spent: self.is_budget_spent(),
            ..BarrierState::default()
        })?;
        self.event_loop.consumers.iter_mut().for_each(Consumer::drain);
        let mut groups = if self.plan.mode == Mode::Produce { 0 } else { self.plan.groups };
        // Also read everything back after a leader change, because records that were read earlier may have been
        // truncated since.
        let is_wanted = (groups == 0 || produced.leader_changed) && self.plan.read_back;
        if (is_wanted || self.plan.has_unread_topic()) && !produced.stopped {
            self.event_loop.enter(Phase::ReadBack, now_ns(), Duration::ZERO);
            let consumers = READ_BACK_CONSUMERS * self.plan.slice().count;
            let consumers =
                if self.plan.worker.is_some() { consumers } else { consumers.max(self.plan.threads) };
            let group = ConsumerGroup::plain(self.plan, consumers.min(self.plan.total_partitions()));
            self.add_consumers(Role::ReadBack, &[group])?;
            groups += 1;
        }
        // With acks=0 the end offsets are unknown, so wait for a number of records instead.
        let expected = if self.plan.acks == Acks::None { produced.records_sent * groups as u64 } else { 0 };
        self.read_end = self.await_consumers(expected)?;
        Ok(())
    }

    /// Waits until all consumers are at the end offsets and have read `expected` records, or none makes progress.
    fn await_consumers(&mut self, expected: u64) -> Result<ReadEnd, LoadError> {
        let is_caught_up =
            |this: &EventLoop<'_>| this.consumers.iter().all(|c| c.is_caught_up(&this.tally.ends));
        // Wait longer with share groups, which may get no records until the locks of a lost session expire.
        let lock_wait = if self.has_share_groups() { RECORD_LOCK_DURATION } else { Duration::ZERO };
        let fetch_wait = self.groups.iter().map(|group| group.settings.fetch.max_wait).max();
        let quiet_max = QUIET_MAX + fetch_wait.unwrap_or_default() + lock_wait;
        let mut progress = ReadProgress::new(quiet_max);

        loop {
            let consumers_pending = !self.event_loop.until_quiet(ROUND, is_caught_up)?;
            let sum = self.event_loop.barrier(BarrierState {
                consumers_pending,
                consumers_throttled: self.event_loop.tally.fetch_throttle.is_throttled(now_ns()),
                records_read: self.event_loop.tally.checker.records_read(),
                ..BarrierState::default()
            })?;

            let end = if !sum.consumers_pending && sum.records_read >= expected {
                ReadEnd::CaughtUp
            } else if sum.stopped {
                ReadEnd::Interrupted
            } else if let Some(end) = progress.observe(&sum) {
                self.event_loop.require_a_broker(Duration::ZERO)?;
                end
            } else {
                self.event_loop.run_until(now_ns() + CHECK_NS)?;
                continue;
            };
            // If a thread or worker missed the barrier, treat the read as incomplete. It may have written beyond the
            // end offsets that are known here.
            return Ok(if sum.incomplete { ReadEnd::Interrupted } else { end });
        }
    }

    /// Reads the log end offsets, which show whether the logs can have reached `retention.bytes`. Only the first
    /// thread of the run does this.
    fn read_end_offsets(&mut self) {
        let EventLoop { run, tally, slice, .. } = &mut self.event_loop;
        if slice.owns(0) && tally.checker.needs_end_offsets() {
            tally.checker.set_end_offsets(final_offsets(self.plan, &run.topics));
        }
    }

    /// Reports the last interval and closes all clients.
    pub(super) fn finish(mut self) -> SliceResult {
        self.abandon_producers();
        let now = now_ns();
        self.event_loop.tally.recorder.close_window(now);
        self.event_loop.report(now);
        self.event_loop.tally.checker.set_time(self.event_loop.run.stamp_ns(now));
        let interrupted = self.event_loop.stop.load(Ordering::Relaxed);
        leave_groups(&self.event_loop.consumers, &self.event_loop.run);
        if !interrupted && self.read_end != ReadEnd::Stalled {
            self.read_end_offsets();
            close_fetch_sessions(&self.event_loop.consumers, &self.event_loop.run);
        }
        let EventLoop { run, tally, meter, .. } = &self.event_loop;
        SliceResult {
            totals: Totals {
                breakdown: tally.recorder.breakdown().with_topics(&run.topics),
                named: tally.recorder.named.as_ref().map(|named| named.stats.clone()),
                ..tally.totals(run, meter.usage())
            },
            evidence: Some(tally.checker.evidence(&tally.ledgers, self.read_end)),
            interrupted,
            budget_spent: self.is_budget_spent(),
            ..SliceResult::new(self.plan)
        }
    }
}
