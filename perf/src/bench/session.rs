//! One broker under one load or several: started once, measured as often as asked, cleaned up after.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use super::cluster::Killer;
use super::load_options::LoadOptions;
use super::profile::Profiler;
use super::quantity::DurationArg;
use super::resolve::{ResolvedLoad, load_settings, settle};
use super::target::Target;
use super::watch::{BrokerObservations, WatchOptions, watch};
use super::{BenchArgs, cluster, describe, outcome, slo, workload};
use crate::exit;
use crate::load::access::ConnectionConfig;
use crate::load::cpus::usable_cpus;
use crate::load::null::KEEP_BYTES_MAX;
use crate::load::plan::Payload;
use crate::load::warm::WarmWindow;
use crate::load::{self, Outcome, clock};
use crate::report::data::{BrokerFacts, LoadSettings, MachineFingerprint, SCHEMA_VERSION, Verdict};
use crate::report::json::{Produce, RunReport};
use crate::report::{Run, calendar, folder, machine};
use crate::security::SecurityArgs;
use crate::security::certificate::Certificate;
use crate::security::secrets::redacted;

/// Progress that nobody has looked at yet; a watcher that lags misses some.
const PROGRESS_QUEUE: usize = 64;

/// The largest file that fills values.
const PAYLOAD_FILE_BYTES_MAX: u64 = 64 << 20;

/// A bench from its first to its last broker process.
#[derive(Debug)]
pub(super) struct BenchSession {
    /// With the settings of the workload's own broker among `set`.
    args: BenchArgs,
    file: LoadOptions,
    machine: MachineFingerprint,
    run_id: String,
    out: PathBuf,
    stop: Arc<AtomicBool>,
    target: Option<Target>,
    broker: BrokerFacts,
    brokers: Vec<String>,
    access: ConnectionConfig,
    /// What brokers of our own show, with `--tls`.
    certificate: Option<Certificate>,
    /// Why somebody's broker still has a topic of ours.
    left_behind: Option<anyhow::Error>,
    profiler: Option<Profiler>,
}

impl BenchSession {
    /// Reads the workload and makes the report's folder.
    pub(super) fn open(args: &BenchArgs) -> anyhow::Result<BenchSession> {
        let mut args = args.clone();
        let file = workload::of(&args)?;
        let sets: Vec<String> = file.broker_config.iter().map(ToString::to_string).collect();
        if args.brokers.is_empty() && !args.null {
            args.set.splice(0..0, sets);
        } else if !sets.is_empty() {
            eprintln!(
                "note    broker settings apply only to local brokers and were ignored: {}",
                sets.iter().map(|set| redacted(set)).collect::<Vec<_>>().join(" ")
            );
        }
        let (access, certificate) = access(&args, &file)?;
        let machine = machine::fingerprint(&args.data);
        let run_id = calendar::run_id(u64::try_from(clock::wall_ms()).unwrap_or(0), &machine.hardware_id);
        let out = folder::create(args.out.as_deref(), &run_id)?;
        if args.out.is_some() {
            // Checked before the load, so that a conflict does not cost the user a whole run.
            Run::claim_files(&out).map_err(exit::UsageError::because)?;
        }
        let profiler = args.profile.then(|| Profiler::new(&out)).transpose()?;
        let (brokers, broker) = (args.brokers.clone(), BrokerFacts::foreign(""));
        Ok(BenchSession {
            args,
            file,
            machine,
            run_id,
            out,
            stop: crate::stop::on_signal()?,
            target: None,
            broker,
            brokers,
            access,
            certificate,
            left_behind: None,
            profiler,
        })
    }

    /// Settles one load on a topic of its own; `step` tells the topics of one session apart.
    pub(super) fn settle(&self, knobs: &LoadOptions, step: Option<usize>) -> anyhow::Result<ResolvedLoad> {
        let step = step.map(|n| format!("-{n}")).unwrap_or_default();
        // Two runs may begin in the same second.
        let topic = format!("ringlog-bench-{}-{}{step}", self.run_id, std::process::id());
        let mut settled = settle(knobs, &self.file, topic);
        let plan = &mut settled.plan;
        if self.args.null {
            // What it keeps is bounded and has no disk: nothing is read that came long ago.
            (plan.read_back, plan.catch_up) = (false, 0);
            plan.preload_bytes =
                if plan.mode.produces() { 0 } else { plan.preload_bytes.min(KEEP_BYTES_MAX / 2) };
            if knobs.bytes.is_none() && self.file.bytes.is_none() {
                plan.bytes_max = u64::MAX;
            }
        }
        plan.read_back &= !self.args.no_read_back;
        let second = || usable_cpus().get(1).copied().filter(|_| !self.args.unpinned);
        plan.core = self.args.load_core.or_else(second);
        plan.brokers.clone_from(&self.brokers);
        plan.access = self.access.clone();
        if let Some(file) = &settled.payload_file {
            plan.payload = payload(file)?;
        }
        if let (Some(file), Some(rule)) = (&settled.warm_like, &mut plan.warm_rule) {
            rule.before = Some(measured_before(file)?);
        }
        plan.check().map_err(exit::UsageError::because)?;
        cluster::check(&settled, &self.args)?;
        Ok(settled)
    }

    /// Sets window and warm-up where neither flags nor the workload do.
    pub(super) fn default_times(&self, knobs: &mut LoadOptions, window: Duration, warm_up: Duration) {
        knobs.duration = knobs.duration.or(self.file.duration).or(Some(DurationArg(window)));
        knobs.warmup = knobs.warmup.or(self.file.warmup).or(Some(DurationArg(warm_up)));
    }

    /// Starts the broker, if it is ours; `settled` is the largest load that it will get.
    pub(super) fn start(&mut self, settled: &ResolvedLoad) -> anyhow::Result<()> {
        let target = Target::start(&self.args, settled, self.certificate.as_ref(), &self.run_id, &self.out)?;
        self.brokers = target.addresses(&self.args);
        self.broker = target.facts(&self.brokers.join(","));
        self.target = Some(target);
        Ok(())
    }

    /// Says what is about to happen, on standard error.
    pub(super) fn header(&self, settled: &ResolvedLoad) {
        describe::header(settled, &self.machine, &self.broker);
    }

    /// Where the report goes.
    pub(super) fn out(&self) -> &Path {
        &self.out
    }

    /// The name of the session.
    pub(super) fn run_id(&self) -> &str {
        &self.run_id
    }

    /// Carries out one load and deletes its topic if the load created it. A topic that cannot be deleted is told by
    /// [`BenchSession::stop`]: the figures are none the worse for it.
    pub(super) fn measure(
        &mut self,
        mut settled: ResolvedLoad,
        run_id: String,
    ) -> anyhow::Result<(Run, Outcome)> {
        let mut target = self.target.take().expect("the session was started");
        settled.plan.brokers.clone_from(&self.brokers);
        let mut killer = Killer { plan: &settled.plan, done: None };
        let created_topic = Arc::new(AtomicBool::new(false));
        let driven =
            self.drive(&settled, &mut target, created_topic.clone(), settled.kill_one.then_some(&mut killer));
        let killed = killer.done.flatten();
        let durability = target.durability(&settled.plan);
        if created_topic.load(Ordering::Relaxed)
            && let Err(error) = target.delete_topic(&settled.plan)
        {
            self.left_behind = Some(error);
        }
        self.target = Some(target);
        let (outcome, seen) = driven?;
        settled.plan.pace = outcome.pace;
        let plan = &settled.plan;
        let mut validity = outcome::validity(&outcome, plan, seen.others);
        if settled.kill_one && killed.is_none() && !outcome.interrupted {
            validity.reasons.push(
                "no broker was killed: the run ended too early, or no partition leader was found".to_string(),
            );
        }
        let document = RunReport {
            schema_version: SCHEMA_VERSION,
            run_id,
            tool_version: env!("CARGO_PKG_VERSION").to_string(),
            workload: settled.name.clone(),
            started_unix_ms: u64::try_from(outcome.started_unix_ms).unwrap_or(0),
            duration_s: plan.duration.as_secs_f64(),
            warm_up_s: outcome.warm_up.as_ref().map_or(plan.warm_up, |w| w.length).as_secs_f64(),
            warm_up: outcome::warm_up(&outcome, plan),
            partial: outcome.interrupted || outcome.failure.is_some(),
            verdict: Verdict::Valid,
            command_line: describe::command_line(&settled, &self.args),
            settings: describe::settings(&settled, &self.args),
            load: LoadSettings { max_records_per_s: outcome.max_records_per_s, ..load_settings(plan) },
            machine: self.machine.clone(),
            durability: durability.into(),
            broker: BrokerFacts {
                cpu_seconds: seen.cpu_seconds,
                rss_bytes_max: seen.rss_bytes_max,
                pool_bytes: seen.pool_bytes,
                stages: seen.stages,
                ..self.broker.clone()
            },
            throughput: outcome::produced(&outcome),
            throughput_read: outcome::consumed(&outcome, plan),
            catch_up: outcome::caught_up(&outcome, plan),
            setup: outcome.setup,
            slo: Vec::new(),
            produce: Produce::default(),
            end_to_end_us: None,
            fetch_us: None,
            check: outcome::data_check(&outcome),
            validity,
            cluster: cluster::facts(&settled, &self.broker, self.machine.cores),
            failover: outcome::failover(&outcome, killed),
            transactions: outcome::transactions(&outcome, plan),
            floors: None,
            share_of_floor: Vec::new(),
            profile: seen.profile,
            disk: seen.disk.map(|disk| disk.beside(outcome.measured.counts.bytes_in)),
            intervals: Vec::new(),
        };
        let (latency, intervals) = (outcome.measured.latency.clone(), outcome.measured.intervals.clone());
        let mut run = Run { document, latency, intervals }.concluded();
        run.document.slo = slo::judge(&settled.slos, &run.document);
        Ok((run, outcome))
    }

    /// Drives the load on a thread of its own, while this one watches.
    fn drive(
        &self,
        settled: &ResolvedLoad,
        target: &mut Target,
        created_topic: Arc<AtomicBool>,
        killer: Option<&mut Killer<'_>>,
    ) -> anyhow::Result<(Outcome, BrokerObservations)> {
        let (send, receive) = sync_channel(PROGRESS_QUEUE);
        let (plan, stop) = (settled.plan.clone(), Arc::clone(&self.stop));
        let generator = std::thread::Builder::new().name("load".to_string()).spawn(move || {
            load::run_tracking_topic(&plan, &stop, &created_topic, &mut |progress| {
                let _ = send.try_send(load::Progress {
                    phase: progress.phase,
                    elapsed: progress.elapsed,
                    length: progress.length,
                    since: progress.since,
                    counts: progress.counts,
                    response: progress.response.clone(),
                    lag_records: progress.lag_records,
                });
            })
        })?;
        let profiler = self.profiler.as_ref();
        let wanted = WatchOptions { data: &self.args.data, profiler, quiet: self.args.json, killer };
        let seen = watch(&receive, target, wanted);
        let outcome = generator.join().map_err(|_| anyhow::anyhow!("the generator panicked"))??;
        Ok((outcome, seen))
    }

    /// Stops the broker, if it is ours, and takes its data away; another may be started.
    pub(super) fn pause(&mut self) -> anyhow::Result<()> {
        self.target.take().map_or(Ok(()), Target::stop)
    }

    /// Stops the broker, if it is ours, and takes its data away, for good.
    ///
    /// # Errors
    /// What is left behind of the session.
    pub(super) fn stop(&mut self) -> anyhow::Result<()> {
        let stopped = self.pause().and(self.left_behind.take().map_or(Ok(()), Err));
        // From here on a second signal is the first.
        self.stop.store(true, Ordering::Relaxed);
        stopped
    }
}

/// How the load gets in, and the certificate that brokers of our own need for that.
fn access(args: &BenchArgs, file: &LoadOptions) -> anyhow::Result<(ConnectionConfig, Option<Certificate>)> {
    let tls = args.knobs.tls.or(file.tls);
    if !args.brokers.is_empty() {
        let mut security = args.security.clone();
        security.properties.extend(tls.map(|tls| format!("tls.enabled={tls}")));
        return Ok((security.read()?.access, None));
    }
    if args.security.is_given() {
        eprintln!("note    --command-config and -X apply only to --brokers; use --tls for a local broker");
    }
    let certificate = (tls == Some(true)).then(Certificate::new).transpose()?;
    let properties = certificate.iter().map(Certificate::trust).collect();
    Ok((SecurityArgs { command_config: None, properties }.read()?.access, certificate))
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

/// What a run that is over did in its window.
fn measured_before(file: &Path) -> anyhow::Result<WarmWindow> {
    let refuse = |what: String| exit::UsageError::new(format!("--warmup-like {}: {what}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|e| refuse(e.to_string()))?;
    let report: RunReport = serde_json::from_str(&text).map_err(|e| refuse(e.to_string()))?;
    let (made, read) = (&report.throughput, report.throughput_read.as_ref());
    let length = read.map_or(made.wall_s, |read| read.wall_s.max(made.wall_s));
    Ok(WarmWindow {
        start: Duration::ZERO,
        length: Duration::try_from_secs_f64(length).map_err(|e| refuse(e.to_string()))?,
        records: made.records + read.map_or(0, |read| read.records),
        bytes: made.bytes + read.map_or(0, |read| read.bytes),
        p50_ns: report.produce.response_us.and_then(|us| us.p50).map(|us| (us * 1e3) as u64),
    })
}
