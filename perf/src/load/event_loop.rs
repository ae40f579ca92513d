//! The loop: one thread, busy, all sockets, from the first connection to the last check.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use wire::ApiKey;

use super::batch_template::Filler;
use super::check::DataCheckCounts;
use super::client::Client;
use super::clock::{now_ns, wall_ms};
use super::consumer::{Consumer, ConsumerAssignment, Role};
use super::cpus::pin;
use super::keys::Keys;
use super::leaders::{Leaders, MetadataRefresh};
use super::outcome::{Outcome, Phase, Progress};
use super::plan::{Acks, Mode, Pace, Plan, StartAt};
use super::poll::{Poll, SocketEvent};
use super::prepare::SetupTimes;
use super::producer::Producer;
use super::random::Random;
use super::run::{RunContext, RunCounters, TransactionProtocol};
use super::setup::{TopicView, await_topic, create_topic_of, producer_identity};
use super::socket::Socket;
use super::transaction::Transactor;
use super::warm::{self, WarmEnd, WarmRule, WarmUp, WarmUpTracker};
use super::{LoadError, clock};

/// How long nothing may move while something is waited for.
const QUIET_MAX: Duration = Duration::from_secs(10);

/// How often the watcher is told.
const WATCH_NS: u64 = 250_000_000;

/// Pauses of a turn that found nothing to do, tens of nanoseconds each.
const IDLE_HINTS: usize = 8;

/// Answers to produce requests are small.
const PRODUCE_ANSWER_BYTES_MAX: usize = 1 << 20;

/// What a fetch answer may hold beyond `fetch.max.bytes`: its first batch comes whole, and every
/// partition has a header.
const FETCH_ANSWER_BYTES_SLACK: usize = 80 << 20;

/// Connections that read everything back after a produce-only run.
const READ_BACK_CONSUMERS: usize = 4;

#[derive(Clone, Copy, Debug)]
enum SocketOwner {
    Producer { index: usize, node: usize },
    Consumer { index: usize, node: usize },
}

pub(super) struct EventLoop<'a> {
    pub(super) run: RunContext,
    pub(super) tally: RunCounters,
    pub(super) producers: Vec<Producer>,
    pub(super) consumers: Vec<Consumer>,
    /// While somebody asks for leaders; and since when some are missing.
    pub(super) scout: Option<MetadataRefresh>,
    pub(super) missing_since_ns: Option<u64>,
    /// When the topic was asked for.
    pub(super) began_ns: u64,
    pub(super) setup: SetupTimes,
    pub(super) max_records_per_s: Option<f64>,
    /// Bytes written before the load.
    pub(super) bytes_before: u64,
    /// Where each partition ended when the load began.
    pub(super) prepared_ends: Vec<i64>,
    poll: Poll,
    owners: Vec<SocketOwner>,
    ready: Vec<SocketEvent>,
    pub(super) stop: &'a AtomicBool,
    watch: &'a mut dyn FnMut(&Progress),
    phase: Phase,
    phase_ns: u64,
    length: Duration,
    told_ns: u64,
    /// When the load ended: nothing planned later was sent.
    ended_ns: u64,
    /// Everything is read from its start once the load is over.
    reads_again: bool,
    /// The readers came to the end of what was acknowledged.
    read_all: bool,
    /// While it warms up by a rule.
    warming: Option<WarmUpTracker>,
    warm_up: Option<WarmUp>,
}

/// Carries out a plan on the calling thread, which it keeps busy and pins if the plan says so.
///
/// # Errors
/// What stands in the way of starting. Once the load runs, what ends it early is part of the outcome.
pub fn run(plan: &Plan, stop: &AtomicBool, watch: &mut dyn FnMut(&Progress)) -> Result<Outcome, LoadError> {
    run_tracking_topic(plan, stop, &AtomicBool::new(false), watch)
}

/// Like [`run`], and sets `created_topic` once the broker has confirmed that this run created the topic. Only then may the
/// caller delete it.
pub fn run_tracking_topic(
    plan: &Plan,
    stop: &AtomicBool,
    created_topic: &AtomicBool,
    watch: &mut dyn FnMut(&Progress),
) -> Result<Outcome, LoadError> {
    plan.check()?;
    pin(plan.core);
    let mut client = Client::connect_any(&plan.brokers, &plan.access)?;
    let began_ns = now_ns();
    let since_ms = || (now_ns() - began_ns) as f64 / 1e6;
    let partitions = plan.partitions as i32;
    let on_created = || created_topic.store(true, Ordering::Relaxed);
    create_topic_of(&mut client, &plan.topic, partitions, plan.replication, &plan.topic_configs, on_created)?;
    let created_ms = since_ms();
    let view = await_topic(&mut client, &plan.topic, Some(partitions))?;
    let setup = SetupTimes { created_ms, led_ms: since_ms(), touched_ms: 0.0 };
    let mut drive = EventLoop::new(plan, view, &client, stop, watch)?;
    (drive.began_ns, drive.setup) = (began_ns, setup);
    drive.connect_producers(&mut client)?;
    let mut failure = drive.prepare().err();
    let window = match failure {
        None => drive.measure(),
        Some(_) => Err((now_ns(), None)),
    };
    let (started_ns, interrupted) = match window {
        Ok(started) => (started, drive.stopped()),
        Err((at, e)) => {
            failure = failure.or(e);
            (at, false)
        }
    };
    Ok(drive.finish(started_ns, interrupted, failure))
}

/// A connection to a broker that leads something.
fn connect(run: &RunContext, node: usize, frame_bytes_max: usize) -> Result<Socket, LoadError> {
    Ok(Socket::connect(run.leaders.address(node), &run.plan.access, frame_bytes_max)?)
}

impl<'a> EventLoop<'a> {
    fn new(
        plan: &Plan,
        view: TopicView,
        client: &Client,
        stop: &'a AtomicBool,
        watch: &'a mut dyn FnMut(&Progress),
    ) -> Result<EventLoop<'a>, LoadError> {
        if view.leaders.len() != plan.partitions {
            return Err(LoadError::Unexpected { what: "topic metadata with an unexpected partition count" });
        }
        let version = |api| client.versions().of(api).ok_or(LoadError::NoVersion { api });
        let mut random = Random::new(plan.seed);
        let filler = Filler::new(plan.sizes.max, &plan.payload, &mut random);
        // Runs with one seed send the same load, yet must not take each other's records for theirs.
        let id = (clock::wall_ms() as u64 ^ clock::now_ns().rotate_left(32))
            .wrapping_mul(0x9E37_79B9_7F4A_7C15)
            >> 32;
        let transactions =
            plan.transaction.map(|_| TransactionProtocol::choose(client.versions())).transpose()?;
        let run = RunContext {
            plan: plan.clone(),
            id: id as u32,
            pace: plan.pace,
            bytes_max: plan.bytes_max,
            topic_id: view.id,
            produce_version: transactions
                .map_or(version(ApiKey::Produce)?, |protocol| protocol.produce_version),
            transactions,
            fetch_version: version(ApiKey::Fetch)?,
            offsets_version: client.versions().of(ApiKey::ListOffsets),
            leaders: Leaders::new(&view)?,
            filler,
            keys: Keys::new(plan.keys, plan.key_spread),
        };
        let now = now_ns();
        Ok(EventLoop {
            tally: RunCounters::new(run.id, plan),
            run,
            producers: Vec::new(),
            consumers: Vec::new(),
            scout: None,
            missing_since_ns: None,
            began_ns: now,
            setup: SetupTimes::default(),
            max_records_per_s: None,
            bytes_before: 0,
            prepared_ends: Vec::new(),
            poll: Poll::new()?,
            owners: Vec::new(),
            ready: Vec::new(),
            stop,
            watch,
            phase: Phase::WarmUp,
            phase_ns: now,
            length: Duration::ZERO,
            told_ns: now,
            ended_ns: u64::MAX,
            reads_again: false,
            read_all: false,
            warming: None,
            warm_up: None,
        })
    }

    pub(super) fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn connect_producers(&mut self, client: &mut Client) -> Result<(), LoadError> {
        for index in 0..self.run.plan.producers {
            let transactor = Transactor::connect(index, &self.run)?;
            let needs_id = self.run.plan.idempotence && transactor.is_none();
            let identity = if needs_id { Some(producer_identity(client)?) } else { None };
            self.producers.push(Producer::new(index, &self.run, identity, transactor));
        }
        self.connect_leaders()
    }

    /// Connects clients to every leader that they have no connection to.
    pub(super) fn connect_leaders(&mut self) -> Result<(), LoadError> {
        for node in (0..self.run.leaders.nodes()).filter(|node| !self.run.leaders.led(*node).is_empty()) {
            for (index, producer) in self.producers.iter_mut().enumerate() {
                if !producer.way.is_connected(node) {
                    let socket = connect(&self.run, node, PRODUCE_ANSWER_BYTES_MAX)?;
                    self.poll.add(socket.stream(), self.owners.len())?;
                    self.owners.push(SocketOwner::Producer { index, node });
                    producer.way.connect(node, socket);
                }
            }
            for (index, consumer) in self.consumers.iter_mut().enumerate() {
                if !consumer.is_connected(node) {
                    let frame_bytes_max = self.run.plan.fetch_bytes + FETCH_ANSWER_BYTES_SLACK;
                    let socket = connect(&self.run, node, frame_bytes_max)?;
                    self.poll.add(socket.stream(), self.owners.len())?;
                    self.owners.push(SocketOwner::Consumer { index, node });
                    consumer.connect(node, socket);
                }
            }
        }
        Ok(())
    }

    /// A group of `count` consumers, which begins at `from` (or at the start).
    fn connect_group(&mut self, role: Role, count: usize, from: Option<&[i64]>) -> Result<(), LoadError> {
        let whole = matches!(role, Role::Tail | Role::ReadBack);
        let group = self.tally.open_group(whole);
        if from.is_some() {
            self.tally.groups[group].checker.start_behind(&self.tally.prepared);
        }
        // What is read again and again ends where the load began.
        let until = (!whole).then(|| self.prepared_ends.clone());
        // What is read for the check alone takes the short way.
        let one_way = if role == Role::ReadBack { Duration::ZERO } else { self.run.plan.rtt / 2 };
        for index in 0..count {
            let reading =
                ConsumerAssignment { role, group, index, of: count, from, until: until.as_deref(), one_way };
            self.consumers.push(Consumer::new(reading, &self.run));
        }
        self.reconnect()
    }

    /// The readers that run from the start of the load.
    fn connect_readers(&mut self) -> Result<(), LoadError> {
        let plan = &self.run.plan;
        let (groups, consumers) = (plan.groups, plan.consumers);
        let role = if plan.mode.produces() { Role::Tail } else { Role::Again };
        // First records are few: they are read too, so that the check covers them. What was written besides is not the
        // load's, unless it is there to be caught up with.
        let more = plan.preload_bytes > 0 || self.max_records_per_s.is_some();
        let behind = role == Role::Tail && more && plan.start_at == StartAt::End;
        let from = behind.then(|| self.prepared_ends.clone());
        for _ in 0..groups {
            self.connect_group(role, consumers, from.as_deref())?;
        }
        Ok(())
    }

    /// One turn: what the sockets have, what is due, what the watcher wants to know.
    pub(super) fn turn(&mut self, end_ns: u64) -> Result<u64, LoadError> {
        let mut ready = std::mem::take(&mut self.ready);
        self.poll.now(&mut ready)?;
        for event in &ready {
            match self.owners[event.token] {
                SocketOwner::Producer { index, node } => {
                    let way = &mut self.producers[index].way;
                    if event.readable {
                        way.readable(node, &self.run, &mut self.tally)?;
                    }
                    if event.writable {
                        way.writable(node, &self.run, &mut self.tally, now_ns())?;
                    }
                }
                SocketOwner::Consumer { index, node } => {
                    let consumer = &mut self.consumers[index];
                    if event.readable {
                        consumer.readable(node, &self.run, &mut self.tally)?;
                    }
                    if event.writable {
                        consumer.writable(node, &self.run, &mut self.tally)?;
                    }
                }
            }
        }
        if ready.is_empty() {
            // The broker may run on the other half of this very core: leave it some room, for less than
            // a microsecond.
            (0..IDLE_HINTS).for_each(|_| std::hint::spin_loop());
        }
        self.ready = ready;
        let now = now_ns();
        if !self.run.plan.rtt.is_zero() {
            self.deliver(now)?;
        }
        self.tally.recorder.cut(now);
        for producer in &mut self.producers {
            producer.tick(&self.run, &mut self.tally, now, end_ns)?;
        }
        for consumer in &mut self.consumers {
            consumer.tick(&self.run, &mut self.tally)?;
        }
        if !self.tally.strays.is_empty() || self.missing_since_ns.is_some() {
            self.find_leaders(now)?;
        }
        if now >= self.told_ns + WATCH_NS {
            self.tell(now);
        }
        Ok(now)
    }

    /// Serves the connections on whose longer ways something has come to its end.
    fn deliver(&mut self, now: u64) -> Result<(), LoadError> {
        for node in 0..self.run.leaders.nodes() {
            for producer in self.producers.iter_mut().filter(|producer| producer.way.is_due(node, now)) {
                producer.way.writable(node, &self.run, &mut self.tally, now)?;
                producer.way.readable(node, &self.run, &mut self.tally)?;
            }
            for consumer in self.consumers.iter_mut().filter(|consumer| consumer.is_due(node, now)) {
                consumer.writable(node, &self.run, &mut self.tally)?;
                consumer.readable(node, &self.run, &mut self.tally)?;
            }
        }
        Ok(())
    }

    pub(super) fn enter(&mut self, phase: Phase, now: u64, length: Duration) {
        self.tell(now);
        (self.phase, self.phase_ns, self.length) = (phase, now, length);
        self.tell(now);
    }

    fn tell(&mut self, now: u64) {
        self.tally.wall_ms = wall_ms();
        let (counts, response) = self.tally.recorder.live();
        if let Some(warming) = &mut self.warming {
            warming.take(now, &counts, &response);
        }
        let unread = self.tally.records_acked.saturating_sub(self.tally.findings().read);
        (self.watch)(&Progress {
            phase: self.phase,
            elapsed: Duration::from_nanos(now - self.phase_ns),
            length: self.length,
            since: Duration::from_nanos(now - self.told_ns),
            counts,
            response,
            lag_records: if self.consumers.is_empty() { 0 } else { unread },
        });
        self.told_ns = now;
    }

    /// Warm-up and window; returns when the window began, or when it failed and why.
    fn measure(&mut self) -> Result<u64, (u64, Option<LoadError>)> {
        let plan = self.run.plan.clone();
        if plan.mode.fetches() {
            self.connect_readers().map_err(|e| (now_ns(), Some(e)))?;
        }
        let now = now_ns();
        // Stages wait for the end of a warm-up whose length nobody knows.
        let planned_start = plan.warm_rule.map_or(now + plan.warm_up.as_nanos() as u64, |_| u64::MAX);
        if plan.mode.produces() {
            self.producers.iter_mut().for_each(|p| p.start(&self.run, now, planned_start));
        } else {
            // The preload was theirs. A broker closes connections that are idle for long.
            self.producers.clear();
        }
        self.enter(Phase::WarmUp, now, plan.warm_rule.map_or(plan.warm_up, |rule| rule.max));
        let start = match plan.warm_rule {
            None => planned_start,
            Some(rule) => self.warm_up(rule, now).map_err(|e| (now_ns(), Some(e)))?,
        };
        let end = start + plan.duration.as_nanos() as u64;
        let fail = |e| (now_ns().max(start), Some(e));
        self.tally.open_window(start..end, &plan);
        let mut catch_up_ns = match plan.catch_up {
            0 => u64::MAX,
            _ => start + plan.catch_up_after.as_nanos() as u64,
        };
        let mut last = now;
        while last < end && !self.stopped() {
            last = self.turn(end).map_err(fail)?;
            if self.phase == Phase::WarmUp && last >= start {
                self.enter(Phase::Measure, last, plan.duration);
            }
            if last >= catch_up_ns {
                catch_up_ns = u64::MAX;
                self.connect_group(Role::CatchUp, plan.catch_up, None).map_err(fail)?;
            }
            // Waiting for the end with nothing left to send would be measured as slowness.
            if plan.mode.produces() && self.tally.bytes_sent >= self.run.bytes_max {
                break;
            }
        }
        self.drain(last.min(end)).map_err(fail)?;
        Ok(start)
    }

    /// Loads until two successive windows agree and every partition has taken a record, within the bounds of `rule`;
    /// returns when that was. An open loop starts again there with a fresh plan: what the warm-up fell behind is not
    /// the window's to catch up with.
    fn warm_up(&mut self, rule: WarmRule, began_ns: u64) -> Result<u64, LoadError> {
        let planned_per_s = match self.run.plan.pace {
            Pace::Open { records_per_s, .. } if self.run.plan.mode.produces() => Some(records_per_s),
            _ => None,
        };
        let bytes_max = self.bytes_before
            + (self.run.bytes_max.saturating_sub(self.bytes_before) as f64 * warm::BYTES_SHARE) as u64;
        let producing = self.run.plan.mode.produces();
        // Without answers nobody knows which partitions took a record.
        let answered = producing && self.run.plan.acks != Acks::None;
        self.warming = Some(WarmUpTracker::new(rule, planned_per_s, began_ns));
        let (end, untouched, now) = loop {
            let now = self.turn(u64::MAX)?;
            let warming = self.warming.as_ref().expect("it was set above");
            let untouched =
                || if answered { self.tally.ends.iter().filter(|end| **end == 0).count() } else { 0 };
            let agreed = warming.agrees() && warming.lasted(self.run.plan.warm_up, now) && untouched() == 0;
            let end = match () {
                () if self.stopped() => WarmEnd::Stopped,
                () if agreed => WarmEnd::Agreed,
                () if warming.is_over(now) => WarmEnd::Time,
                () if producing && self.tally.bytes_sent >= bytes_max => WarmEnd::Bytes,
                () => continue,
            };
            break (end, untouched(), now);
        };
        self.tell(now);
        self.warm_up = self.warming.take().map(|warming| warming.finish(end, untouched, now));
        if producing {
            self.producers.iter_mut().for_each(|p| p.start(&self.run, now, now));
        }
        Ok(now)
    }

    /// Lets answers and consumers arrive. Nothing planned after `end_ns` is sent any more.
    fn drain(&mut self, end_ns: u64) -> Result<(), LoadError> {
        self.enter(Phase::Drain, now_ns(), Duration::ZERO);
        self.ended_ns = end_ns;
        self.tally.recorder.end_at(end_ns);
        self.consumers.iter_mut().for_each(Consumer::rest_if_again);
        self.until_quiet(end_ns, self.run.plan.answers_max, |d| {
            d.producers.iter().all(|p| p.is_drained(&d.run, &d.tally, end_ns))
        })?;
        // Who is behind its plan gives up the rest of it, and commits what it has sent.
        let is_committed = |d: &EventLoop<'a>| !d.producers.iter().any(Producer::is_in_transaction);
        if !self.until_quiet(0, self.run.plan.answers_max, is_committed)? {
            return Err(LoadError::Uncommitted);
        }
        self.close_producers(end_ns);
        // Who stops a run wants its report, not to wait for gigabytes.
        let unread = self.run.plan.mode == Mode::Produce;
        // What was read before a leader was lost may be gone since.
        let unsure = self.run.plan.mode.produces() && self.run.leaders.changed() > 0;
        if (unread || unsure) && self.run.plan.read_back && !self.stopped() {
            self.enter(Phase::ReadBack, now_ns(), Duration::ZERO);
            self.reads_again = true;
            self.connect_group(Role::ReadBack, READ_BACK_CONSUMERS.min(self.run.plan.partitions), None)?;
        }
        if self.run.plan.mode.produces() && !self.consumers.is_empty() {
            self.until_quiet(end_ns, Duration::MAX, |d| d.stopped() || d.is_caught_up())?;
            self.read_all = self.is_caught_up();
        }
        Ok(())
    }

    /// Ends the producing side. Answers that are still to come find nobody, and are no answers out of order.
    fn close_producers(&mut self, end_ns: u64) {
        let now = now_ns();
        for producer in self.producers.drain(..) {
            producer.abandon(&self.run, &mut self.tally, now, end_ns);
        }
    }

    fn is_caught_up(&self) -> bool {
        // Without answers nobody knows where the logs end.
        let enough = self.run.plan.acks != Acks::None
            || self.tally.findings().read >= self.tally.records_sent * self.tally.groups.len() as u64;
        enough && self.consumers.iter().all(|c| c.is_caught_up(&self.tally.ends))
    }

    /// Turns until `done`, until nothing has moved for [`QUIET_MAX`], or at most for `limit`; whether it is done.
    pub(super) fn until_quiet(
        &mut self,
        end_ns: u64,
        limit: Duration,
        done: impl Fn(&EventLoop<'a>) -> bool,
    ) -> Result<bool, LoadError> {
        let moved =
            |d: &EventLoop<'a>| (d.tally.records_acked, d.tally.findings().read, d.tally.records_sent);
        let started_ns = now_ns();
        let (mut last, mut last_ns) = (moved(self), started_ns);
        while !done(self) {
            let now = self.turn(end_ns)?;
            if moved(self) != last {
                (last, last_ns) = (moved(self), now);
            }
            let since = |from_ns| Duration::from_nanos(now - from_ns);
            if since(last_ns) > QUIET_MAX || since(started_ns) > limit {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn finish(mut self, started_ns: u64, interrupted: bool, failure: Option<LoadError>) -> Outcome {
        let now = now_ns();
        self.tell(now);
        let checked = !self.consumers.is_empty();
        // The fetch modes stop in the middle of a pass; a run that broke or was stopped may not have read all.
        let stopped = self.stopped() && !self.read_all;
        let whole = self.run.plan.mode.produces() && failure.is_none() && !stopped;
        if whole && !self.read_all {
            self.tally.excuse_no_compaction();
        }
        self.close_producers(self.ended_ns.min(now));
        let groups = self.tally.finish(whole && checked);
        let mut findings = DataCheckCounts::default();
        groups.iter().for_each(|found| findings.add(found));
        let last = groups.last().filter(|_| self.reads_again && whole);
        let failover = self.failover(last.map(|found| found.lost));
        let tally = self.tally;
        Outcome {
            findings,
            failover,
            measured: tally.recorder.finish(self.ended_ns.min(now).max(started_ns)),
            checked,
            transactions: self.run.transactions.map(|protocol| (protocol.number(), tally.commits)),
            records_sent: tally.records_sent,
            records_acked: tally.records_acked,
            unanswered: tally.unanswered,
            errors: tally.errors.into_iter().collect(),
            records_planned: tally.records_planned,
            started_unix_ms: wall_ms() - (now.saturating_sub(started_ns) / 1_000_000) as i64,
            warm_up: self.warm_up,
            setup: self.setup,
            pace: self.run.plan.pace,
            max_records_per_s: self.max_records_per_s,
            interrupted,
            budget_spent: self.run.plan.mode.produces() && tally.bytes_sent >= self.run.bytes_max,
            failure,
        }
    }
}
