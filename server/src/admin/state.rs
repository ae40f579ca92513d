//! The state that the cores share with the admin threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use base::{ClockReport, Instant};
use coordinator::budget::StateBudget;
use engine::node::{LogDir, MembershipFault, PartitionCounts, TieringStatus};
use engine::telemetry::{ClientTelemetry, TelemetrySnapshot};
use metadata::Position;
use storage::shard::{ScrubReport, ShardStats};

use super::clock::ClockAcceptance;
use super::corruption;
use super::readiness::Readiness;
use super::scrape::{ScrapeExchange, ScrapeResponse};
use super::status::service::StatusService;
use crate::runtime::{CloseReason, Core, HistogramSnapshots, RefusalCause, clock};
use crate::watchdog::ShardWatchdog;

/// The maximum number of relaxed topics to list by name. Any others are only counted.
const RELAXED_NAMED_MAX: usize = 1000;

/// A snapshot of the memory budget of one kind of coordinator.
#[derive(Clone, Copy, Default, Debug)]
pub struct BudgetReport {
    /// The estimated memory in use.
    pub used_bytes: u64,
    /// The current limit.
    pub limit_bytes: u64,
    /// The number of refusals since the broker started.
    pub refusals: u64,
}

impl BudgetReport {
    fn of(budget: &StateBudget) -> BudgetReport {
        BudgetReport {
            used_bytes: budget.used() as u64,
            limit_bytes: budget.limit() as u64,
            refusals: budget.refusals(),
        }
    }
}

/// A snapshot of one core's metrics and status.
#[derive(Clone, Default, Debug)]
pub struct CoreReport {
    /// When the snapshot was taken, on the process's monotonic clock.
    pub at: Instant,
    /// The total CPU time of the core's thread, in nanoseconds.
    pub busy_nanos: u64,
    /// The time for which produce requests were held back.
    pub produce_held_nanos: u64,
    /// The name, help text and value of each counter.
    pub counters: Vec<(&'static str, &'static str, u64)>,
    /// The number of closed connections, by reason.
    pub closed: [u64; CloseReason::COUNT],
    /// The number of refused replication entries, by cause.
    pub refusals: [u64; RefusalCause::COUNT],
    /// The name of the I/O backend; `None` until the core has published a report.
    pub io_backend: Option<&'static str>,
    /// The number of open connections.
    pub connections: usize,
    /// The open share sessions of the whole broker. Only core 0 reports them.
    pub share_sessions: usize,
    /// Bytes of receive buffers in use.
    pub receive_bytes: usize,
    /// Bytes of unsent responses, including the records that were copied into them.
    pub response_bytes: usize,
    /// The broker's memory for groups. Only core 0 reports it.
    pub groups: BudgetReport,
    /// The broker's memory for transactional IDs. Only core 0 reports it.
    pub transactions: BudgetReport,
    /// Bytes of record data held by unsent responses.
    pub lease_bytes: usize,
    /// Bytes of waiting fetches, and of the state that is kept between fetches.
    pub fetch_bytes: usize,
    /// Bytes of zero-copy sends that the kernel has not released.
    pub zero_copy_pinned_bytes: usize,
    /// The number of disk operations in flight.
    pub disk_ops: usize,
    /// The number of requests waiting for a commit.
    pub commit_waiters: usize,
    /// The number of messages queued for other cores.
    pub mails_waiting: usize,
    /// The shard's counters and gauges.
    pub shard: ShardStats,
    /// The state of tiered storage.
    pub tiering: TieringStatus,
    /// Partition counts by leadership and replication state.
    pub partitions: PartitionCounts,
    /// The metadata log position at which `partitions` was computed.
    pub metadata: Position,
    /// Whether this broker is the active controller. Only core 0 sets this.
    pub leads_quorum: bool,
    /// Whether this is core 0 of a broker that slows producers down.
    pub slows_producers: bool,
    /// The reason why this node is not a working member of the cluster, if any. Only core 0 reports it.
    pub membership_fault: Option<MembershipFault>,
    /// When the node last had a `membership_fault`.
    pub membership_fault_at: Option<Instant>,
    /// The number of durable topics, which acknowledge records after a flush. Only core 0 sets this.
    pub topics_durable: usize,
    /// The number of relaxed topics, which acknowledge records without waiting for a flush. Only core 0 sets this.
    pub topics_relaxed: usize,
    /// The names of the relaxed topics.
    pub relaxed: Vec<String>,
    /// The number of stored topic and broker settings that are no longer valid. Only core 0 sets this.
    pub settings_ignored: usize,
    /// Whether the core trusts the wall clock.
    pub clock: ClockReport,
    /// The scrubber's progress.
    pub scrub: ScrubReport,
    /// The known corruption, as one JSON object per line.
    pub damage: Arc<str>,
    /// The request latency histograms.
    pub histograms: HistogramSnapshots,
}

/// State shared with the admin endpoint, including each core's latest report.
#[derive(Debug)]
pub struct AdminState {
    cores: Vec<Mutex<CoreReport>>,
    stalled_micros: Vec<AtomicU64>,
    pub(super) scrapes: ScrapeExchange,
    pub(super) status: StatusService,
    pub(super) readiness: Readiness,
    pub(crate) watchdog: Arc<ShardWatchdog>,
    is_serving: AtomicBool,
    clock: ClockAcceptance,
    log_dirs: Vec<LogDir>,
    cluster_id: OnceLock<String>,
    telemetry: OnceLock<Arc<ClientTelemetry>>,
    io_setup: OnceLock<IoSetup>,
}

/// How the cores' I/O was set up at startup.
#[derive(Debug)]
pub(crate) struct IoSetup {
    pub(crate) has_registered_buffers: bool,
    /// Why the broker uses epoll although `server.ring` prefers io_uring.
    pub(crate) fallback_warning: Option<String>,
}

impl AdminState {
    /// Creates the state of a broker that is starting.
    #[must_use]
    pub fn new(cores: usize, log_dirs: Vec<LogDir>) -> AdminState {
        AdminState {
            cores: (0..cores).map(|_| Mutex::default()).collect(),
            stalled_micros: (0..cores).map(|_| AtomicU64::new(0)).collect(),
            scrapes: ScrapeExchange::new(cores),
            status: StatusService::default(),
            readiness: Readiness::default(),
            watchdog: Arc::default(),
            is_serving: AtomicBool::new(false),
            clock: ClockAcceptance::new(cores),
            log_dirs,
            cluster_id: OnceLock::new(),
            telemetry: OnceLock::new(),
            io_setup: OnceLock::new(),
        }
    }

    pub(crate) fn set_io_setup(&self, setup: IoSetup) {
        self.io_setup.get_or_init(|| setup);
    }

    /// `None` until all cores run.
    pub(super) fn io_setup(&self) -> Option<&IoSetup> {
        self.io_setup.get()
    }

    /// The cluster id, once a core has published its statistics.
    pub(super) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }

    /// The metrics that clients have pushed.
    pub(super) fn client_metrics(&self) -> TelemetrySnapshot {
        self.telemetry.get().map(|telemetry| telemetry.snapshot(clock::monotonic())).unwrap_or_default()
    }

    /// The log directories, the metadata directory first.
    #[must_use]
    pub fn log_dirs(&self) -> &[LogDir] {
        &self.log_dirs
    }

    /// Updates a core's report. The update is skipped if the report is being read, because a core must never block.
    pub fn publish(&self, core: &Core, connections: usize) {
        let Ok(mut report) = self.cores[usize::from(core.id.0)].try_lock() else { return };
        if core.id.0 == 0 {
            self.cluster_id.get_or_init(|| core.cluster_name());
            report.share_sessions = core.node.share_sessions.count();
            report.groups = BudgetReport::of(&core.node.group_budget);
            report.transactions = BudgetReport::of(&core.node.transaction_budget);
            self.telemetry.get_or_init(|| core.node.telemetry.clone());
        }
        report.at = clock::monotonic();
        report.busy_nanos = thread_cpu_nanos();
        report.produce_held_nanos = core.counters.produce_held_nanos.get();
        report.counters.clear();
        report.counters.extend(core.counters.all());
        report.counters.extend(runtime::executor::IoCounter::all());
        let suppressed = core.context.log_limiter.suppressed_total();
        report.counters.push(("log_lines_suppressed", "Log lines dropped by rate limiting.", suppressed));
        report.closed = std::array::from_fn(|i| core.counters.closed[i].get());
        report.refusals = std::array::from_fn(|i| core.counters.replication_refusals[i].get());
        report.connections = connections;
        report.receive_bytes = core.buffers.held();
        report.response_bytes = core.buffers.unsent() + core.copy_budget.held();
        report.lease_bytes = core.leases.held() + core.copy_budget.held();
        report.fetch_bytes = core.fetch_state_bytes();
        report.zero_copy_pinned_bytes = runtime::executor::zero_copy_pinned_bytes();
        report.io_backend = Some(runtime::executor::ring_kind().name());
        report.disk_ops = runtime::ops_in_flight();
        report.commit_waiters = core.purgatory.waiting_for_commit();
        report.mails_waiting = core.context.mailbox.queued();
        report.shard = core.shard.stats();
        report.tiering = core.tiering.status();
        let known = core.catalog().image().position();
        if report.metadata != known {
            (report.partitions, report.metadata) = (core.replicas.partition_counts(), known);
            if core.id.0 == 0 {
                report.name_topics(core);
            }
        }
        report.leads_quorum = core.metadata.leads_quorum();
        report.slows_producers = core.slowdowns().iter().any(|slowdown| slowdown.broker == core.node.id);
        report.membership_fault = core.membership_fault();
        if report.membership_fault.is_some() {
            report.membership_fault_at = Some(report.at);
        }
        report.clock = core.shard.clock().clock_report(clock::now());
        let (evicted, early) = (report.shard.producers_evicted, report.shard.producers_evicted_early);
        report.counters.extend([
            (
                "producers_evicted",
                "Producers whose state in a partition was packed to free memory. Their retries are still detected.",
evicted,
            ),
            (
                "producers_evicted_early",
                "Producers that a replica dropped, oldest first, because it had more than a leader accepts.",
early,
            ),
        ]);
        report.scrub = core.shard.scrubber().scrub_report();
        let damaged = report.shard.corrupt_ranges + report.shard.partitions_quarantined > 0;
        if damaged || !report.damage.is_empty() {
            report.damage = corruption::lines(core).into();
        }
        core.clocks.with(|histograms| report.histograms.copy_from(histograms));
    }

    /// Records a stall, which is a period in which the core did not run its timers.
    pub(super) fn add_stall(&self, core: &Core, stall: Duration) {
        self.stalled_micros[usize::from(core.id.0)].fetch_add(stall.as_micros() as u64, Ordering::Relaxed);
    }

    /// The sum of a core's stalls.
    pub(super) fn stalled(&self, core: usize) -> Duration {
        Duration::from_micros(self.stalled_micros[core].load(Ordering::Relaxed))
    }

    /// The number of a `POST /clock/accept` that this core has not applied yet.
    #[must_use]
    pub fn pending_clock_acceptance(&self, core: &Core) -> Option<u64> {
        self.clock.word(usize::from(core.id.0))
    }

    /// Records that this core has applied the `POST /clock/accept` request numbered `acceptance`, and has published
    /// the result.
    pub fn confirm_clock_acceptance(&self, core: &Core, acceptance: u64) {
        self.clock.mark_applied(usize::from(core.id.0), acceptance);
    }

    /// Asks all cores to accept the current wall clock, and returns whether they all did before the timeout. Any
    /// remaining cores accept it later.
    #[must_use]
    pub fn accept_clock(&self) -> bool {
        self.clock.say()
    }

    /// Records that startup is complete.
    pub fn set_serving(&self) {
        self.is_serving.store(true, Ordering::Release);
    }

    pub(super) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Acquire)
    }

    /// Makes every core publish its report now. Returns the reports, and each core's group lag and log statistics.
    #[must_use]
    pub(super) fn refresh(&self) -> (Vec<CoreReport>, Vec<Arc<ScrapeResponse>>) {
        let responses = self.scrapes.request();
        (self.read(), responses)
    }

    /// Returns each core's latest report.
    #[must_use]
    pub fn read(&self) -> Vec<CoreReport> {
        self.cores.iter().map(|c| c.lock().expect("the lock is never poisoned").clone()).collect()
    }
}

impl CoreReport {
    fn name_topics(&mut self, core: &Core) {
        (self.topics_durable, self.topics_relaxed) = (0, 0);
        self.relaxed.clear();
        self.settings_ignored = core.catalog().ignored_setting_count();
        for entry in core.catalog().topics() {
            if entry.settings.is_relaxed() {
                self.topics_relaxed += 1;
                if self.relaxed.len() < RELAXED_NAMED_MAX {
                    self.relaxed.push(entry.topic.name.clone());
                }
            } else {
                self.topics_durable += 1;
            }
        }
    }
}

/// Returns the user and system CPU time of the current thread.
fn thread_cpu_nanos() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    let part = |value: i64| u64::try_from(value).unwrap_or(0);
    part(time.tv_sec) * 1_000_000_000 + part(time.tv_nsec)
}
