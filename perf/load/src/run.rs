//! The run context and counters that the producers and consumers of one thread share.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use client::Versions;
use wire::{ApiKey, ErrorCode};

use super::LoadError;
use super::batch_template::Filler;
use super::buffers::Buffers;
use super::check::{Checker, Ledgers, SentSequences};
use super::clock::CommonClock;
use super::group::GroupStats;
use super::keys::Keys;
use super::leaders::Leaders;
use super::named_stats::NamedRecorder;
use super::plan::{Mode, Pace, Plan};
use super::recorder::{Commits, Recorder};
use super::throttle::{ThrottleMeter, Throttling};
use super::topics::{Topics, TopicsView};
use super::totals::{FetchSessionCounts, SetupTimes, ThreadUsage, Totals};
use super::traffic::ThreadTraffic;
use crate::group::ShareStats;

/// Settings and metadata that clients read. Each thread has its own copy.
#[derive(Debug)]
pub(super) struct RunContext {
    pub(super) plan: Plan,
    /// The run ID, which is written into every record value.
    pub(super) id: u32,
    clock: CommonClock,
    /// The current pace. During a preload it is a closed loop, regardless of the plan's pace.
    pub(super) pace: Pace,
    /// This thread stops sending once it has sent this many bytes in total.
    pub(super) bytes_max: u64,
    pub(super) topics: Topics,
    pub(super) produce_version: i16,
    pub(super) fetch_version: i16,
    /// The ListOffsets version to use, or `None` if the broker does not support that API.
    pub(super) offsets_version: Option<i16>,
    /// The ShareFetch version to use, or `None` if the broker does not support share groups.
    pub(super) share_fetch_version: Option<i16>,
    /// The request versions for transactions, or `None` in a run without transactions.
    pub(super) transactions: Option<TransactionProtocol>,
    pub(super) leaders: Leaders,
    pub(super) filler: Filler,
    pub(super) keys: Keys,
    pub(super) traffic: Rc<ThreadTraffic>,
    pub(super) buffers: Buffers,
}

impl RunContext {
    pub(super) fn new(
        plan: &Plan,
        id: u32,
        clock: CommonClock,
        view: &TopicsView,
        versions: &Versions,
    ) -> Result<RunContext, LoadError> {
        if view.leaders.len() != plan.total_partitions() {
            return Err(LoadError::Unexpected { what: "topic metadata with an unexpected partition count" });
        }
        let version = |api| versions.of(api).ok_or(LoadError::NoVersion { api });
        let transactions = plan.transaction.map(|_| TransactionProtocol::choose(versions)).transpose()?;
        Ok(RunContext {
            plan: plan.clone(),
            id,
            clock,
            pace: plan.pace,
            bytes_max: u64::MAX,
            topics: view.topics.clone(),
            produce_version: transactions
                .map_or(version(ApiKey::Produce)?, |protocol| protocol.produce_version),
            fetch_version: version(ApiKey::Fetch)?,
            offsets_version: versions.of(ApiKey::ListOffsets),
            share_fetch_version: versions.of(ApiKey::ShareFetch),
            transactions,
            leaders: Leaders::new(view)?,
            filler: Filler::new(plan),
            keys: Keys::new(plan.keys, plan.key_spread),
            traffic: Rc::default(),
            buffers: Buffers::default(),
        })
    }

    /// Converts a monotonic time to the workers' common clock.
    pub(super) fn stamp_ns(&self, local_ns: u64) -> u64 {
        self.clock.common_ns(local_ns)
    }

    /// The inverse of [`RunContext::stamp_ns`].
    pub(super) fn local_ns(&self, stamp_ns: u64) -> u64 {
        self.clock.local_ns(stamp_ns)
    }

    /// Builds a group ID. It starts with `prefix`, so that one ACL pattern can cover the run's topics and groups. It
    /// includes the run ID, so that deleting this run's groups cannot affect any other group.
    pub(super) fn group_id(&self, prefix: &str, index: usize) -> String {
        match self.plan.named_groups.get(index).and_then(|group| group.name.as_deref()) {
            Some(name) => format!("{prefix}-{:08x}-{name}", self.id),
            None => format!("{prefix}-{:08x}-g{index}", self.id),
        }
    }

    /// Returns a producer's transactional ID. It starts with the topic name, so that the ACLs for the topic and for
    /// the transactional ID can use the same prefix.
    pub(super) fn transactional_id(&self, producer: usize) -> String {
        format!("{}-{producer}", self.plan.topic)
    }
}

/// The request versions to use, which determine the transaction protocol version.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransactionProtocol {
    pub(super) produce_version: i16,
    pub(super) end_version: i16,
    /// The AddPartitionsToTxn version. `None` in protocol version 2 (KIP-890), where a partition is added implicitly
    /// by its first batch.
    pub(super) add_version: Option<i16>,
}

impl TransactionProtocol {
    /// Selects protocol version 2 if the cluster supports it, as Java's client does.
    pub(super) fn choose(versions: &Versions) -> Result<TransactionProtocol, LoadError> {
        // The highest request versions that clients use with protocol version 1.
        const PRODUCE: i16 = 11;
        const END: i16 = 4;
        const ADD: i16 = 3;
        let of = |api| versions.of(api).ok_or(LoadError::NoVersion { api });
        let (produce_version, end_version) = (of(ApiKey::Produce)?, of(ApiKey::EndTxn)?);
        if versions.transactions >= 2 && produce_version > PRODUCE && end_version > END {
            return Ok(TransactionProtocol { produce_version, end_version, add_version: None });
        }
        Ok(TransactionProtocol {
            produce_version: produce_version.min(PRODUCE),
            end_version: end_version.min(END),
            add_version: Some(of(ApiKey::AddPartitionsToTxn)?.min(ADD)),
        })
    }

    /// Returns the protocol's number, 1 or 2.
    pub(super) fn number(self) -> u8 {
        if self.add_version.is_some() { 1 } else { 2 }
    }
}

/// The counters of one generator thread.
#[derive(Debug)]
pub(super) struct RunCounters {
    pub(super) recorder: Recorder,
    pub(super) commits: Commits,
    pub(super) group_stats: GroupStats,
    pub(super) share_stats: ShareStats,
    pub(super) fetch_sessions: FetchSessionCounts,
    pub(super) produce_throttle: ThrottleMeter,
    pub(super) fetch_throttle: ThrottleMeter,
    pub(super) checker: Checker,
    pub(super) ledgers: Ledgers,
    pub(super) setup: Option<SetupTimes>,
    pub(super) max_records_per_s: Option<f64>,
    /// The number of records read up to the last progress report. `records_skipped` counts the preloaded records that
    /// no group will read. Both are used to compute the lag in progress reports.
    pub(super) records_consumed: u64,
    pub(super) records_skipped: u64,
    /// Acknowledged end offset of each partition.
    pub(super) ends: Vec<i64>,
    pub(super) records_sent: u64,
    pub(super) bytes_sent: u64,
    /// The size of the measured batches before and after compression.
    pub(super) plain_batch_bytes: u64,
    pub(super) encoded_batch_bytes: u64,
    pub(super) records_acked: u64,
    /// Records that received no response.
    pub(super) unanswered: u64,
    /// Number of rejected records, by error code.
    pub(super) errors: BTreeMap<i16, u64>,
    /// Partitions whose leader rejected a request, as (partition, broker index, time since which a response was due).
    pub(super) strays: Vec<(usize, usize, u64)>,
    /// Brokers that disconnected or timed out, by index, each with the time since which a response was due.
    pub(super) failed_brokers: BTreeMap<usize, u64>,
    /// Brokers that closed an idle connection, by index.
    pub(super) closed_idle: BTreeSet<usize>,
    /// For each partition that lost its leader under load, the longest time that one of its batches waited for a
    /// response, in nanoseconds.
    pub(super) waits: BTreeMap<usize, u64>,
    /// The longest time that a batch waited before its producer gave up on it.
    pub(super) abandoned_wait_ns: u64,
    window: std::ops::Range<u64>,
    /// Number of records scheduled within the measurement window.
    pub(super) records_planned: u64,
    /// The part of `records_planned` that was still unsent at the end of the window although the buffer had space.
    pub(super) records_missed: u64,
    pub(super) wall_ms: i64,
}

impl RunCounters {
    pub(super) fn new(run: &RunContext) -> RunCounters {
        let (run_id, plan) = (run.id, &run.plan);
        let mut recorder = Recorder::new(u64::MAX, u64::MAX, plan.interval);
        recorder.observe_leaders(&run.leaders, 0);
        recorder.named = NamedRecorder::new(plan);
        RunCounters {
            recorder,
            commits: Commits::new(),
            group_stats: GroupStats::default(),
            fetch_sessions: FetchSessionCounts::default(),
            produce_throttle: ThrottleMeter::default(),
            fetch_throttle: ThrottleMeter::default(),
            plain_batch_bytes: 0,
            encoded_batch_bytes: 0,
            share_stats: ShareStats::default(),
            checker: Checker::new(run_id, plan.producers, plan.existing_topic),
            ledgers: Ledgers::default(),
            setup: None,
            max_records_per_s: None,
            records_consumed: 0,
            records_skipped: 0,
            ends: vec![0; plan.total_partitions()],
            records_sent: 0,
            bytes_sent: 0,
            records_acked: 0,
            unanswered: 0,
            errors: BTreeMap::new(),
            strays: Vec::new(),
            failed_brokers: BTreeMap::new(),
            closed_idle: BTreeSet::new(),
            waits: BTreeMap::new(),
            abandoned_wait_ns: 0,
            window: u64::MAX..u64::MAX,
            records_planned: 0,
            records_missed: 0,
            wall_ms: super::clock::wall_ms(),
        }
    }

    /// Starts measuring the records that are scheduled within `window`.
    pub(super) fn open_window(&mut self, window: std::ops::Range<u64>) {
        self.recorder.open_window(window.clone());
        self.produce_throttle.open_window(window.clone());
        self.fetch_throttle.open_window(window.clone());
        self.window = window;
    }

    /// Returns a counter that grows whenever a record is sent, acknowledged or read.
    pub(super) fn records_moved(&self) -> u64 {
        self.records_sent + self.records_acked + self.checker.records_read()
    }

    pub(super) fn totals(&self, run: &RunContext, usage: ThreadUsage) -> Totals {
        let failed_over = (0..self.ends.len()).filter(|partition| run.leaders.were_missed(*partition, 1));
        let started = self.window.start != u64::MAX;
        let named = &run.plan.named_groups;
        let has_members =
            run.plan.membership.is_some() || named.iter().any(|group| group.membership.is_some());
        let has_queues = run.plan.queue.is_some() || named.iter().any(|group| group.queue.is_some());

        Totals {
            records_sent: self.records_sent,
            records_acked: self.records_acked,
            unanswered: self.unanswered,
            errors: self.errors.clone(),
            records_planned: self.records_planned,
            records_missed: self.records_missed,
            send_delay: self.recorder.send_delays.samples.clone(),
            started_unix_ms: started.then(|| (run.stamp_ns(self.window.start) / 1_000_000) as i64),
            transactions: run.transactions.map(|protocol| (protocol.number(), self.commits.clone())),
            groups: has_members.then(|| self.group_stats.clone()),
            share_groups: has_queues.then_some(self.share_stats),
            fetch_sessions: self.fetch_sessions,
            was_throttled_earlier: self.produce_throttle.was_throttled_earlier,
            throttling: Throttling {
                produce: self.produce_throttle.total(),
                fetch: self.fetch_throttle.total(),
            },
            plain_batch_bytes: self.plain_batch_bytes,
            encoded_batch_bytes: self.encoded_batch_bytes,
            failovers: failed_over
                .map(|partition| (partition, self.waits.get(&partition).copied().unwrap_or(0)))
                .collect(),
            abandoned_wait_ns: self.abandoned_wait_ns,
            threads: vec![usage],
            setup: self.setup,
            max_records_per_s: self.max_records_per_s,
            breakdown: self.recorder.breakdown().without_partitions(),
            named: None,
            events: self.recorder.events(super::clock::now_ns()),
            drain: self.recorder.drain.as_ref().map(|drain| drain.stats.clone()),
            start_backlog: (run.plan.mode == Mode::Both).then(|| self.start_backlog(run.plan.groups)),
        }
    }

    fn start_backlog(&self, groups: usize) -> i64 {
        if let Some(named) = &self.recorder.named {
            return named.start_backlog;
        }
        self.recorder.before_window().backlog_growth(groups) - self.records_skipped as i64 * groups as i64
    }

    /// Leaves the records written so far out of the lag, because no group will read them.
    pub(super) fn skip_written(&mut self) {
        self.records_skipped = self.records_acked;
        if let Some(named) = &mut self.recorder.named {
            named.skip_written();
        }
    }

    pub(super) fn ledger(&mut self, partition: usize, producer: usize) -> &mut SentSequences {
        self.ledgers.stream(partition, producer)
    }

    /// Returns the start time of the measurement.
    pub(super) fn window_start_ns(&self) -> u64 {
        self.window.start
    }

    pub(super) fn planned(&mut self, due_ns: u64) {
        self.records_planned += u64::from(self.window.contains(&due_ns));
    }

    /// Records that a batch for a leaderless partition waited `ns` before it got a response or was abandoned.
    pub(super) fn waited(&mut self, partition: usize, ns: u64) {
        let longest = self.waits.entry(partition).or_default();
        *longest = ns.max(*longest);
    }

    /// Makes the event loop find new leaders for all partitions of a broker whose response has been outstanding since
    /// `since_ns`.
    pub(super) fn lose_broker(&mut self, node: usize, since_ns: u64) {
        let earliest_ns = self.failed_brokers.entry(node).or_insert(since_ns);
        *earliest_ns = since_ns.min(*earliest_ns);
    }

    /// Counts a retry of a transactional request.
    pub(super) fn retried(&mut self, now_ns: u64) {
        self.commits.retries += u64::from(self.recorder.measures(now_ns));
    }

    pub(super) fn refused(&mut self, error: ErrorCode, records: u64) {
        *self.errors.entry(error.code()).or_default() += records;
    }
}
