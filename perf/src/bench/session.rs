//! The resources that one or more runs share: the broker, the report folder, CPUs and the metrics endpoint.

use std::cell::Cell;
use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use client::Client;
use client::connection_config::ConnectionConfig;
use client::security::SecurityArgs;
use client::security::secrets::redacted;
use deploy::certificate::Certificate;
use deploy::{BrokerDefinition, Deployment, RunningCluster};
use load::null::KEEP_BYTES_MAX;
use load::plan::Payload;
use load::warm::WarmWindow;
use load::{Outcome, clock, provision};
use report::broker::warm_up::is_cold_jvm;
use report::host::machine;
use report::latency::figures::Rates;
use report::run::data::MachineFingerprint;
use report::{Run, folder};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use text::exit;
use text::quantity::{Bytes, DurationArg};
use text::{calendar, terminal};

use super::cpu_claims::CpuClaims;
use super::distributed::Role;
use super::experiment::DIRTY_MAX;
use super::experiment::warm_up::{self, BrokerWarmUp, WarmUpPlan};
use super::launcher::{ClusterLauncher, LaunchContext};
use super::live_metrics::LiveMetrics;
use super::load_options::LoadOptions;
use super::measurement::{self, Measurement};
use super::profile::Profiler;
use super::resolve::{ResolvedLoad, has_timed_faults, resolve_load};
use super::target::Target;
use super::{BenchArgs, client_config, cluster, describe, disk, faults, run_floors, workload};
use crate::quantity::RatePlan;

/// Maximum size of the file that supplies record values.
const PAYLOAD_FILE_BYTES_MAX: u64 = 64 << 20;

/// A benchmark command, from setup to cleanup.
#[derive(Debug)]
pub(super) struct BenchSession {
    /// The benchmark's arguments. The workload's broker settings have been added to `args.set`.
    args: BenchArgs,
    file: LoadOptions,
    machine: MachineFingerprint,
    run_id: String,
    out: PathBuf,
    stop: Arc<AtomicBool>,
    target: Option<Target>,
    /// The load for which the brokers were last started.
    launched_for: Option<ResolvedLoad>,
    launcher: Option<ClusterLauncher>,
    /// The clients' options for `--brokers`.
    security: SecurityArgs,
    /// The connection settings with which loads are resolved. The deployed cluster has the final ones.
    access: ConnectionConfig,
    /// Why a topic could not be deleted from an external broker.
    left_behind: Option<anyhow::Error>,
    profiler: Option<Profiler>,
    role: Role,
    cpus: Rc<CpuClaims>,
    metrics: Option<LiveMetrics>,
    /// The result of `--warmup-like`. It is read only once, because the report may then be moved out of `--out`.
    warm_reference: Cell<Option<WarmWindow>>,
    _folder_lock: File,
}

impl BenchSession {
    /// Reads the workload and creates the report directory.
    pub(super) fn open(args: &BenchArgs) -> anyhow::Result<BenchSession> {
        raise_open_file_limit();
        let mut args = args.clone();
        ensure!(
            args.ssh.hosts.is_empty() || !args.is_local(),
            exit::UsageError::new("--hosts cannot reach a local broker; add --brokers or --broker-hosts")
        );
        ensure!(
            args.ssh.broker_hosts.is_empty() || !args.null,
            exit::UsageError::new("the null broker runs on this machine; drop --broker-hosts")
        );
        let mut file = workload::of(&args)?;
        cluster::apply_settings(&mut args, &file)?;
        let launcher = ClusterLauncher::new(&args, &mut file)?;
        args.security.properties.retain(|assignment| !client_config::is_load_property(assignment));
        let sets: Vec<String> = file.broker_config.iter().map(ToString::to_string).collect();
        if args.brokers.is_empty() && !args.null {
            if args.is_local() && args.prepared.is_none() {
                super::input_notes::print_for_local_broker();
            }
            args.set.splice(0..0, sets);
        } else if !sets.is_empty() {
            eprintln!(
                "note    broker settings apply only to local brokers and were ignored: {}",
                sets.iter().map(|set| redacted(set)).collect::<Vec<_>>().join(" ")
            );
        }
        let (security, access) = client_security(&args, &file)?;
        let machine = machine::fingerprint(text::default_dirs::split(&args.data)[0]);
        let run_id = calendar::run_id(u64::try_from(clock::wall_ms()).unwrap_or(0), &machine.hardware_id);
        let metrics = args.metrics_listen.as_deref().map(LiveMetrics::listen).transpose()?;
        let out = folder::create(args.out.as_deref(), &run_id)?;
        let folder_lock = folder::lock(&out)?;
        if args.out.is_some() {
            // Check for conflicting files before the load starts, so that the user does not lose a whole run.
            Run::claim_files(&out).map_err(exit::UsageError::because)?;
        }
        let profiler = args.profile.then(|| Profiler::new(&out)).transpose()?;
        Ok(BenchSession {
            role: Role::open(&args, &out)?,
            cpus: Rc::new(CpuClaims::new()),
            metrics,
            warm_reference: Cell::default(),
            _folder_lock: folder_lock,
            args,
            file,
            machine,
            run_id,
            out,
            stop: text::stop::on_signal_or_hangup()?,
            target: None,
            launched_for: None,
            launcher,
            security,
            access,
            left_behind: None,
            profiler,
        })
    }

    /// Opens a second session that shares this session's CPUs and metrics endpoint. Runs of the two sessions
    /// alternate.
    pub(super) fn open_alternate(&self, args: BenchArgs) -> anyhow::Result<BenchSession> {
        let session = BenchSession::open(&BenchArgs { metrics_listen: None, ..args })?;
        Ok(BenchSession { cpus: Rc::clone(&self.cpus), metrics: self.metrics.clone(), ..session })
    }

    /// Resolves and validates one load, and reserves CPUs for it. `step` makes its topic name unique within the
    /// session.
    pub(super) fn resolve_load(
        &self,
        load_options: &LoadOptions,
        step: Option<usize>,
    ) -> anyhow::Result<ResolvedLoad> {
        self.resolve_workload(load_options, &self.file, step)
    }

    /// Like [`BenchSession::resolve_load`], for another workload than the session's.
    pub(super) fn resolve_workload(
        &self,
        load_options: &LoadOptions,
        file: &LoadOptions,
        step: Option<usize>,
    ) -> anyhow::Result<ResolvedLoad> {
        if step.is_some() && self.role.is_worker() {
            anyhow::bail!(exit::UsageError::new("--worker runs a single load; use --hosts for this command"));
        }
        let step = step.map(|n| format!("-{n}")).unwrap_or_default();
        // Include the PID, because two runs may start in the same second.
        let topic = format!("ringlog-bench-{}-{}{step}", self.run_id, std::process::id());
        let mut resolved_load = resolve_load(load_options, file, topic);
        let plan = &mut resolved_load.plan;
        if self.args.null {
            // Disable the read-back, catch-up consumers and groups, because the null broker keeps only recent records
            // and has no group coordinator.
            (plan.read_back, plan.catch_up) = (false, 0);
            plan.preload_remote = false;
            if plan.remove_group_settings() {
                terminal::note("note    consumers do not join groups or commit on the null broker");
            }
            plan.preload_bytes =
                if plan.mode.produces() { 0 } else { plan.preload_bytes.min(KEEP_BYTES_MAX / 2) };
        }
        plan.read_back &= !self.args.no_read_back;
        plan.brokers.clone_from(&self.args.brokers);
        plan.access = self.access.clone();
        if let Some(file) = &resolved_load.payload_file {
            plan.payload = payload(file)?;
        }
        if let (Some(file), Some(rule)) = (&resolved_load.warm_like, &mut plan.warm_rule) {
            rule.before = Some(self.warm_reference.get().map_or_else(|| measured_before(file), Ok)?);
            self.warm_reference.set(rule.before);
        }
        self.role.adjust(&mut resolved_load)?;
        resolved_load.plan.check().map_err(exit::UsageError::because)?;
        cluster::check(&resolved_load, &self.args)?;
        ensure!(
            !resolved_load.faults.has_built_in()
                || self.definition().is_none_or(|it| it.start.stop_within.is_none()),
            exit::UsageError::new(
                "--fault cannot signal a broker that runs behind a command such as `docker run`"
            )
        );
        let is_jvm = self.definition().is_some_and(|it| it.start.java.is_some());
        resolved_load.faults.check_rolling_restarts(resolved_load.plan.duration, is_jvm)?;

        if resolved_load.plan.existing_topic {
            let plan = &mut resolved_load.plan;
            let mut client = Client::connect_any(&plan.brokers, &plan.access)?;
            plan.partitions = provision::existing_partitions(&mut client, &plan.topic_names())?;
        }
        if !self.role.is_coordinator() {
            self.place_generator(&mut resolved_load);
        }
        Ok(resolved_load)
    }

    fn place_generator(&self, resolved_load: &mut ResolvedLoad) {
        let plan = &mut resolved_load.plan;
        if resolved_load.threads_auto {
            plan.threads = self.cpus.auto_threads(&self.args, resolved_load.nodes, plan.useful_threads());
        }
        let cpus = self.cpus.place(&self.args, resolved_load.nodes, plan.threads).generator;
        // Leave the threads unpinned if there are too few CPUs, because the kernel then balances them better than a
        // fixed assignment.
        plan.cpus = if cpus.len() == plan.threads { cpus } else { Vec::new() };
    }

    /// Returns the CPUs reserved for local brokers.
    pub(super) fn broker_cpus(&self, resolved_load: &ResolvedLoad) -> Vec<usize> {
        if !self.args.is_local() {
            return Vec::new();
        }
        self.cpus.place(&self.args, resolved_load.nodes, resolved_load.plan.threads).brokers
    }

    /// Sets the duration and the warm-up, unless flags, the workload or the times of its faults specify them.
    pub(super) fn default_times(&self, load_options: &mut LoadOptions, window: Duration, warm_up: Duration) {
        let window = super::named_group::default_duration(load_options, &self.file, window);
        if !has_timed_faults(load_options, &self.file) {
            load_options.duration =
                load_options.duration.or(self.file.duration).or(Some(DurationArg(window)));
        }
        load_options.warmup = load_options.warmup.or(self.file.warmup).or(Some(DurationArg(warm_up)));
    }

    /// Returns the rate plan of the workload.
    pub(super) fn rate_plan(&self) -> Option<&RatePlan> {
        self.file.rate_plan.as_ref()
    }

    /// Starts local or temporary brokers, if any, and warms them up. `load` is the largest load of the session.
    pub(super) fn start(&mut self, load: &ResolvedLoad) -> anyhow::Result<()> {
        self.launch(load)?;

        let loads = std::slice::from_ref(load);
        let warm_up = self.warm_up(loads, loads, warm_up::TOLERANCE);
        warm_up.map(drop).context("the brokers' warm-up did not finish")
    }

    /// Starts or discovers the brokers, without a warm-up.
    pub(super) fn launch(&mut self, load: &ResolvedLoad) -> anyhow::Result<()> {
        faults::check_figures(load, &[])?;
        self.launched_for = Some(load.clone());

        let cpus = &self.broker_cpus(load);
        let Self { args, run_id, out, stop, .. } = self;

        let target = match &mut self.launcher {
            Some(launcher) => launcher.start(&LaunchContext { args, load, cpus, run_id, out, stop })?,
            None if args.null => {
                Target::null(run_floors::null_options(&load.plan, run_floors::cores(args, &load.plan, cpus)))?
            }
            None => Target::existing(args, self.security.clone(), stop)?,
        };

        // The workers on `--hosts` need the certificate of a temporary cluster, and the binary that came with it.
        if let Some(binary) = self.deployment().and_then(Deployment::worker_binary) {
            self.args.worker_binary = Some(binary);
            self.args.security = target.cluster.security.clone();
        }
        self.target = Some(target);
        Ok(())
    }

    fn target(&self) -> &Target {
        self.target.as_ref().expect("the session was started")
    }

    /// Returns the shortest and longest warm-up after each start of the brokers.
    pub(super) fn broker_warm_up(&self) -> RangeInclusive<Duration> {
        match (self.args.broker_warmup, &self.launcher) {
            (Some(time), _) => time.0..=time.0,
            (None, Some(launcher)) => launcher.definition.warm.time(),
            (None, None) => Duration::ZERO..=Duration::ZERO,
        }
    }

    /// Warms up the brokers that [`BenchSession::launch`] has started, as [`WarmUpPlan::run`] describes.
    pub(super) fn warm_up(
        &mut self,
        loads: &[ResolvedLoad],
        rehearsed: &[ResolvedLoad],
        tolerance: f64,
    ) -> anyhow::Result<BrokerWarmUp> {
        let definition = self.definition();
        let plan = WarmUpPlan {
            broker: &self.target().facts.name,
            jvm: definition.filter(|definition| definition.warm.at_least.is_some()),
            time: self.broker_warm_up(),
            tolerance,
            workers: self.args.ssh.hosts.len(),
        };

        let mut number = 0;
        let steps = plan.run(loads, rehearsed, |options| {
            number += 1;
            self.run_unmeasured(options, format!("ringlog-warm-up-{number}"))
        })?;

        let is_cold = definition
            .is_some_and(|definition| is_cold_jvm(&definition.start.command, &steps.mb_per_s, steps.is_warm));
        let facts = &mut self.target.as_mut().expect("the session was started").facts;
        facts.cold_jvm = is_cold;
        if is_cold {
            let name = &facts.name;
            terminal::note(&format!("note    {name} may still be warming up; use a longer --broker-warmup"));
        }
        Ok(steps)
    }

    /// Runs a step of the warm-up on a new `topic`, and returns its throughput in MB/s.
    fn run_unmeasured(&self, mut options: LoadOptions, topic: String) -> anyhow::Result<f64> {
        let target = self.target();
        let mut bytes_max = warm_up::STEP_BYTES_MAX;
        if let Some(deployment) = self.deployment() {
            let free = deployment.await_idle_disks(DIRTY_MAX, Duration::ZERO, &self.stop)?.free_bytes;
            let copies = options.replication_factor.unwrap_or(1).unsigned_abs().max(1);
            bytes_max = bytes_max.min(disk::usable_bytes(free) / u64::from(copies));
        }
        options.bytes = Some(Bytes(bytes_max));

        let mut load = resolve_load(&options, &LoadOptions::default(), topic);
        target.aim(&mut load.plan);
        load.plan.read_back = false;
        if !self.role.is_coordinator() {
            self.place_generator(&mut load);
        }

        let owns_topics = AtomicBool::new(false);
        let outcome = target.supervise(&self.args, &self.stop, |stop| {
            self.role.drive(&self.args, &load, stop, &owns_topics, &mut drop)
        });
        target.check(&self.args)?;
        text::stop::check_interrupt(&self.stop)?;
        if owns_topics.load(Ordering::Relaxed) {
            target.delete_topics(&load.plan)?;
        }

        let Outcome { failure, measured, .. } = outcome?;
        failure.map_or(Ok(()), Err)?;
        Ok(Rates::of(0, measured.counts.bytes_in, measured.wall).mb_per_s)
    }

    fn definition(&self) -> Option<&BrokerDefinition> {
        self.launcher.as_ref().map(|launcher| &launcher.definition)
    }

    fn deployment(&self) -> Option<&Deployment> {
        self.launcher.as_ref()?.deployment()
    }

    /// Returns the temporary cluster, if it is running.
    pub(super) fn running(&self) -> Option<&RunningCluster> {
        self.target.as_ref()?.running.as_ref()
    }

    pub(super) fn args(&self) -> &BenchArgs {
        &self.args
    }

    /// Lets the session run loads again after a failure has stopped it.
    pub(super) fn clear_stop(&self) {
        self.stop.store(false, Ordering::Relaxed);
    }

    /// Describes the run on standard error.
    pub(super) fn header(&self, resolved_load: &ResolvedLoad) {
        describe::header(resolved_load, &self.machine, &self.target().facts);
        for note in super::input_notes::of_unused_flags(&self.args.load_options, &resolved_load.plan) {
            terminal::note(&format!("note    {note}"));
        }

        let busy: Vec<String> = self.cpus.busy().iter().map(usize::to_string).collect();
        if !busy.is_empty() {
            terminal::note(&format!(
                "note    another benchmark is using CPU {} and may affect the results",
                busy.join(",")
            ));
        }
        if resolved_load.plan.cpus.is_empty() && !self.args.unpinned && !self.role.is_coordinator() {
            terminal::note("note    too few CPUs are free, so the load generator is not pinned");
        }
        if let Some(metrics) = &self.metrics {
            eprintln!("metrics http://{}/metrics", metrics.address);
        }
    }

    /// Returns the report directory.
    pub(super) fn out(&self) -> &Path {
        &self.out
    }

    pub(super) fn run_id(&self) -> &str {
        &self.run_id
    }

    /// Runs `resolved_load`, writes its report and deletes the topics that the load created. `name` selects a
    /// subfolder for one of several runs. If the deletion fails, [`BenchSession::stop`] returns the error.
    pub(super) fn measure(
        &mut self,
        load_options: &LoadOptions,
        resolved_load: ResolvedLoad,
        name: Option<&str>,
    ) -> anyhow::Result<(Run, Outcome)> {
        let (run_id, dir) = match name {
            Some(name) => (format!("{}-{name}", self.run_id), self.out.join(name)),
            None => (self.run_id.clone(), self.out.clone()),
        };
        self.measure_into(
            &BenchArgs { load_options: load_options.clone(), ..self.args.clone() },
            resolved_load,
            &run_id,
            &dir,
        )
    }

    /// Like [`BenchSession::measure`], with the run's own arguments and directory.
    pub(super) fn measure_into(
        &mut self,
        args: &BenchArgs,
        mut resolved_load: ResolvedLoad,
        run_id: &str,
        dir: &Path,
    ) -> anyhow::Result<(Run, Outcome)> {
        self.prepare_cluster(&resolved_load)?;
        let target = self.target();
        target.aim(&mut resolved_load.plan);

        let owns_topics = AtomicBool::new(false);
        let load = Measurement {
            args,
            resolved_load: &resolved_load,
            role: &self.role,
            machine: &self.machine,
            target,
            profiler: self.profiler.as_ref(),
            metrics: self.metrics.as_ref(),
            stop: &self.stop,
            owns_topics: &owns_topics,
            run_id,
            dir,
        };
        // Write the report before cleaning up, because cleanup can outlast the grace period between SIGTERM and
        // SIGKILL.
        let measured = load.run().and_then(|(run, outcome)| {
            measurement::save(&self.role, &run, &outcome, dir).map(|()| (run, outcome))
        });
        target.check(&self.args)?;

        if owns_topics.load(Ordering::Relaxed)
            && let Err(error) = target.delete_topics(&resolved_load.plan)
        {
            self.left_behind = Some(error);
        }
        measured
    }

    /// Replaces a cluster that has had faults. A repair would leave unbalanced leaders and a cold JVM.
    fn prepare_cluster(&mut self, load: &ResolvedLoad) -> anyhow::Result<()> {
        if !self.target().is_fit_for(&load.faults) {
            self.pause()?;
            let largest = self.launched_for.clone().expect("the session was started");
            self.start(&largest)?;
        }
        self.target.as_mut().expect("the session was started").prepare_for(&load.faults, &self.stop)
    }

    /// Stops local brokers and deletes their data. The session can be started again.
    pub(super) fn pause(&mut self) -> anyhow::Result<()> {
        self.target.take().map_or(Ok(()), Target::stop)
    }

    /// Ends the session: stops local brokers and deletes their data.
    ///
    /// # Errors
    /// A broker did not stop cleanly, or a topic could not be deleted.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        let stopped = self.pause().and(self.left_behind.take().map_or(Ok(()), Err));
        self.stop.store(true, Ordering::Relaxed);
        stopped
    }
}

/// Raises the open file limit. Every producer and consumer needs a socket for each broker, and the usual soft limit
/// is only 1,024.
fn raise_open_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // Ignore a failure, because the run may fit within the current limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Returns the clients' TLS and SASL options, and the connection settings that result from them.
fn client_security(args: &BenchArgs, file: &LoadOptions) -> anyhow::Result<(SecurityArgs, ConnectionConfig)> {
    let tls = args.load_options.tls.or(file.tls);
    let mut security = args.security.clone();
    let mut stand_in = None;

    if args.brokers.is_empty() {
        if security.is_given() {
            eprintln!(
                "note    connection settings in --command-config and -X apply only to --brokers; use --tls for a local broker"
            );
        }

        // A load is checked and described before its brokers have a certificate, and the machine may trust no CA.
        stand_in = (tls == Some(true)).then(Certificate::new).transpose()?;
        security = SecurityArgs::default();
    } else {
        security.properties.extend(tls.map(|tls| format!("tls.enabled={tls}")));
    }

    security.properties.extend(stand_in.iter().map(Certificate::trust));
    let access = security.read().map_err(exit::UsageError::because)?.access;
    Ok((security, access))
}

fn payload(file: &Path) -> anyhow::Result<Payload> {
    let refuse = |what: String| exit::UsageError::new(format!("payload file {}: {what}", file.display()));
    let length = std::fs::metadata(file).map_err(|e| refuse(e.to_string()))?.len();
    if !(1..=PAYLOAD_FILE_BYTES_MAX).contains(&length) {
        return Err(
            refuse(format!("its size is {length} bytes; expected 1 to {PAYLOAD_FILE_BYTES_MAX}")).into()
        );
    }
    Ok(Payload::Bytes(std::fs::read(file).map_err(|e| refuse(e.to_string()))?.into()))
}

/// Reads the results of an earlier report, as the reference for the warm-up (`--warmup-like`).
fn measured_before(file: &Path) -> anyhow::Result<WarmWindow> {
    let refuse = |what: String| exit::UsageError::new(format!("--warmup-like {}: {what}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|e| refuse(e.to_string()))?;
    let report = report::upgrade::parse_run(text.as_bytes()).map_err(|e| refuse(e.to_string()))?;
    Ok(warm_up::measured_window(&report).map_err(|e| refuse(e.to_string()))?)
}
