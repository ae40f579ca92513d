//! Implements `--floors`, which measures the relevant hardware limits (*floors*) immediately before and after a run.
//! It also measures the generator's maximum throughput (its *ceiling*) for the same load.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context;
use client::connection_config::ConnectionConfig;
use load::cpus::usable_cpus;
use load::floors::budget::Budget;
use load::floors::cores::Cores;
use load::interval::Counts;
use load::null::{KEEP_BYTES_MAX, NullBroker, Options};
use load::plan::{Acks, KeySpread, Pace, Plan};
use report::host::floors::rounded;
use report::run::data::{Floors, FloorsSource, GENERATOR_SHARE_MAX};
use report::run::document::RunReport;
use text::exit::UsageError;

use super::{BenchArgs, disk};
use crate::floors::{self, FloorSession};

/// How often the hardware limits are measured: once before the run and once after it.
const PASSES: u64 = 2;

/// Warm-up before measuring the generator's maximum throughput.
const CEILING_WARM_UP: Duration = Duration::from_millis(500);

/// Duration of the measurement of the generator's maximum throughput.
const CEILING_WINDOW: Duration = Duration::from_secs(2);

/// Time for the broker to finish its background work before the hardware limits are measured after the run.
const SETTLE: Duration = Duration::from_secs(2);

/// The hardware limits (floors) that a run is compared with. `--floors` selects whether they are loaded from a
/// file or measured.
#[derive(Debug)]
pub(super) enum RunFloors {
    /// No floors were requested.
    Nothing,
    /// Limits loaded from a file.
    File(Floors),
    /// Limits measured before and after this run.
    Measured { session: Box<FloorSession>, ceiling_mb_per_s: Option<f64> },
}

/// Returns the CPUs of the broker and the generator in this run.
pub(super) fn cores(args: &BenchArgs, plan: &Plan, broker_cpus: &[usize]) -> Cores {
    let first = |list: &String| deploy::topology::parse_cpus(list).first().copied();
    let server = args.broker_cores.as_ref().and_then(first).or(broker_cpus.first().copied());
    Cores { server, client: plan.core() }
}

/// Returns the null broker's options for `plan`.
pub(super) fn null_options(plan: &Plan, cores: Cores) -> Options {
    Options {
        keep: plan.mode.fetches(),
        core: cores.server,
        spin: cores.has_separate_cpus(),
        extra_threads: plan.threads - 1,
    }
}

impl RunFloors {
    /// Measures the hardware limits and the generator's maximum throughput, before the broker starts.
    pub(super) fn before(args: &BenchArgs, plan: &Plan, broker_cpus: &[usize]) -> anyhow::Result<RunFloors> {
        let Some(from) = &args.floors else { return Ok(RunFloors::Nothing) };
        if let Some(file) = from {
            let text = std::fs::read_to_string(file)
                .with_context(|| format!("cannot read floors file {}", file.display()))?;
            let floors: Floors = serde_json::from_str(&text)
                .with_context(|| format!("invalid floors file {}", file.display()))?;
            return Ok(RunFloors::File(Floors { source: FloorsSource::File, ..floors }));
        }
        let usable = usable_cpus();
        let cores = cores(args, plan, if broker_cpus.is_empty() { &usable } else { broker_cpus });
        let (specs, budget) = (floors::for_load(plan), Budget::around_a_run());
        let [data] = text::default_dirs::split(&args.data)[..] else {
            return Err(UsageError::new("--floors measures one disk: give --data a single directory").into());
        };
        std::fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
        disk::check(data, floors::disk_bytes(&specs, budget, PASSES))?;
        let session = FloorSession::prepare(data, specs, cores, budget)
            .with_context(|| format!("cannot prepare direct I/O in {}", data.display()))?;
        let mut session = Box::new(session);
        session.pass(&mut |label| eprintln!("floor   {label}")).context("cannot measure the floors")?;
        let ceiling_mb_per_s = if args.null { None } else { Some(generator_ceiling(plan, cores)?) };
        Ok(RunFloors::Measured { session, ceiling_mb_per_s })
    }

    /// Measures the hardware limits again while the broker is idle, and adds the results from before and after the
    /// run to the report.
    pub(super) fn after(self, args: &BenchArgs, report: &mut RunReport) -> anyhow::Result<()> {
        let floors = match self {
            RunFloors::Nothing => return Ok(()),
            RunFloors::File(floors) => floors,
            RunFloors::Measured { mut session, ceiling_mb_per_s } => {
                std::thread::sleep(SETTLE);
                let mut tell = |label: &str| eprintln!("floor   {label}");
                session.pass(&mut tell).context("cannot measure the floors after the run")?;
                // With `--rate-of-max`, the actual rate is known only after the run.
                if let (Some(_), Some(rate)) =
                    (report.load.max_records_per_s, report.load.arrivals.records_per_s())
                {
                    let late = floors::at_rate(rate, report.load.record_bytes as usize);
                    session
                        .add(late, PASSES, &mut tell)
                        .context("cannot measure the latency floor at the run's rate")?;
                }
                if let Some(ceiling) = ceiling_mb_per_s.filter(|ceiling| *ceiling > 0.0) {
                    let moved = report.throughput_read.filter(|_| report.throughput.records == 0);
                    let share = rounded(moved.unwrap_or(report.throughput).mb_per_s / ceiling);
                    report.validity.generator_ceiling_mb_per_s = Some(rounded(ceiling));
                    report.validity.generator_ceiling_share = Some(share);
                    report.validity.generator_bound = share >= GENERATOR_SHARE_MAX && !args.share_of_limit;
                }
                session.finish(FloorsSource::AroundTheRun)
            }
        };
        report.share_of_floor = floors::shares(report, &floors);
        report.floors = Some(floors);
        Ok(())
    }
}

/// Measures the generator's maximum throughput for `plan` in MB/s, against a null broker. It always uses a closed
/// loop, even if the plan has a fixed rate.
pub(crate) fn generator_ceiling(plan: &Plan, cores: Cores) -> anyhow::Result<f64> {
    let null = NullBroker::launch(null_options(plan, cores)).context("cannot start the null broker")?;
    let plan = Plan {
        brokers: vec![null.address()],
        access: ConnectionConfig::default(),
        topic_configs: Vec::new(),
        pace: Pace::Closed,
        acks: if plan.acks == Acks::None { Acks::Leader } else { plan.acks },
        warm_up: CEILING_WARM_UP,
        warm_rule: None,
        transaction: None,
        membership: None,
        queue: None,
        named_groups: Vec::new(),
        existing_topic: false,
        worker: None,
        stages: Vec::new(),
        batch_records: 1,
        key_spread: KeySpread::Uniform,
        catch_up: 0,
        duration: CEILING_WINDOW,
        interval: CEILING_WINDOW,
        bytes_max: u64::MAX,
        preload_bytes: if plan.mode.produces() { 0 } else { plan.preload_bytes.min(KEEP_BYTES_MAX / 2) },
        preload_remote: false,
        read_back: false,
        ..plan.clone()
    };
    eprintln!("ceiling measuring the load generator's maximum against a null broker");
    let generator = std::thread::Builder::new()
        .name("load".to_string())
        .spawn(move || (load::run(&plan, &AtomicBool::new(false), &mut |_| {}), plan.mode))?;
    let (outcome, mode) = generator.join().map_err(|_| anyhow::anyhow!("the generator panicked"))?;
    let measured = outcome.context("cannot measure the generator's ceiling")?.measured;
    let Counts { bytes_in, bytes_out, .. } = measured.counts;
    let bytes = if mode.produces() { bytes_in } else { bytes_out };
    Ok(bytes as f64 / measured.wall.as_secs_f64().max(1e-9) / 1e6)
}
