//! `ringlog bench self-check`: verifies that the benchmark measures latency correctly.
//!
//! The check pauses a local broker with SIGSTOP during a fixed-rate, open-loop run. The measured percentiles must
//! match those that `arithmetic` calculates from the run's duration and the length of the pause. For comparison, the
//! output also shows two flawed methods: averaging percentiles, and measuring from the actual send.

mod arithmetic;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use arithmetic::{Row, TOLERANCE, elsewhere_max_us, theoretical_latency};
use deploy::topology::separate_cpu;
use deploy::{BrokerDefinition, BrokerPackage, ClusterSpec, Deployment};
use hdrhistogram::Histogram;
use load::cpus::usable_cpus;
use load::interval::LatencyKind;
use load::plan::{Arrivals, Mode};
use load::{Outcome, Phase};
use rustix::process::{Pid, Signal, kill_process};
use text::exit;
use text::quantity::{Bytes, DurationArg, SizeRange};
use text::{default_dirs, units};

use super::load_options::LoadOptions;
use super::{disk, resolve};
use crate::exit_code;

/// Interval length, matching that of tools that average percentiles.
const INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for the broker to pause after SIGSTOP.
const STANDSTILL_MAX: Duration = Duration::from_secs(5);

/// The percentiles to check.
const PERCENTILES: [(&str, f64); 2] = [("p99", 0.99), ("p99.9", 0.999)];

/// Record size. It is small because the check measures latency, not throughput.
const RECORD_BYTES: u64 = 100;

/// The batch size. It is large enough for all records scheduled during the pause, so that the producer catches up
/// immediately.
const BATCH_BYTES: u64 = 512 << 10;

/// Arguments of `ringlog bench self-check`.
#[derive(clap::Args, Clone, Debug)]
pub struct SelfCheckArgs {
    /// Records per second, evenly spaced
    #[arg(long, value_name = "N", default_value_t = 10_000.0)]
    pub rate: f64,
    /// How long to measure
    #[arg(long, value_name = "TIME", default_value = "30s")]
    pub duration: DurationArg,
    /// How long to pause the broker
    #[arg(long, value_name = "TIME", default_value = "1s")]
    pub stop: DurationArg,
    /// Directory for the broker's temporary data [default: same as `ringlog bench`]
    #[arg(long, value_name = "DIR", default_value_os_t = default_dirs::data(), hide_default_value = true)]
    pub data: PathBuf,
    /// Print JSON instead of the table
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, serde::Serialize)]
struct SelfCheckResult {
    records_per_s: f64,
    window_s: f64,
    /// Actual length of the pause in seconds, from when the broker stopped until SIGCONT.
    stop_s: f64,
    samples: u64,
    rows: Vec<Row>,
    /// The highest response time.
    max_us: f64,
    /// The highest response time outside the pause, which indicates the machine's noise.
    elsewhere_max_us: f64,
    /// Whether every row is within the tolerance.
    holds: bool,
}

/// Pauses a broker under load and checks that the measured latencies match the theory.
///
/// # Errors
/// If the run cannot be carried out.
pub fn run(args: &SelfCheckArgs) -> anyhow::Result<u8> {
    let (window, stop) = (args.duration.0, args.stop.0);
    for (name, q) in PERCENTILES {
        if theoretical_latency(q, window, stop).is_none() {
            let least = window.mul_f64(1.0 - q);
            let reason = format!(
                "--stop {stop:?} is too short to affect {name} in a run of {window:?}; it must exceed \
                     {least:?}"
            );
            return Err(exit::UsageError::new(reason).into());
        }
    }
    if stop > window / 3 {
        return Err(exit::UsageError::new("--stop must be at most a third of --duration").into());
    }
    let (outcome, stopped) = observe(args)?;
    if let Some(failure) = &outcome.failure {
        eprintln!("ringlog: the run failed: {failure}");
        return Ok(exit_code::of_load(failure));
    }
    if outcome.interrupted {
        return Ok(exit::INTERRUPTED);
    }
    let rows: Vec<Row> = PERCENTILES
        .into_iter()
        .filter_map(|(name, q)| {
            Some(Row::of((name, q), &outcome.measured, theoretical_latency(q, window, stopped)?))
        })
        .collect();
    let response = outcome.measured.latency.of(LatencyKind::Response);
    let proof = SelfCheckResult {
        records_per_s: args.rate,
        window_s: window.as_secs_f64(),
        stop_s: stopped.as_secs_f64(),
        samples: response.map_or(0, Histogram::len),
        max_us: response.map_or(0, Histogram::max) as f64 / 1e3,
        elsewhere_max_us: elsewhere_max_us(&outcome.measured),
        holds: rows.len() == PERCENTILES.len() && rows.iter().all(Row::holds),
        rows,
    };
    if args.json {
        println!("{}", serde_json::to_string_pretty(&proof)?);
    } else {
        print(&proof);
    }
    Ok(if proof.holds { 0 } else { exit::FAILED })
}

/// Runs the load, and returns its outcome and the actual length of the pause.
fn observe(args: &SelfCheckArgs) -> anyhow::Result<(Outcome, Duration)> {
    let load_options = LoadOptions {
        mode: Some(Mode::Produce),
        rate: Some(args.rate),
        arrivals: Some(Arrivals::Fixed),
        duration: Some(args.duration),
        warmup: Some(DurationArg(Duration::from_secs(1))),
        record_size: Some(SizeRange { min: RECORD_BYTES, max: RECORD_BYTES }.into()),
        batch_size: Some(Bytes(BATCH_BYTES)),
        partitions: Some(4),
        producers: Some(4),
        ..LoadOptions::default()
    };
    let mut plan =
        resolve::resolve_load(&load_options, &LoadOptions::default(), "ringlog-self-check".to_string()).plan;
    plan.interval = INTERVAL;
    plan.check().map_err(exit::UsageError::because)?;
    let cpus = usable_cpus();
    plan.cpus = Vec::from_iter(cpus.first().and_then(|broker| separate_cpu(&[*broker])));

    let deployment = Deployment::local(&args.data)?;
    let bytes = args.rate * (plan.warm_up + plan.duration).as_secs_f64() * plan.record_bytes_mean();
    disk::check(default_dirs::split(&args.data)[0], bytes as u64)?;

    let stop = text::stop::on_signal_or_hangup()?;
    let log = tempfile::NamedTempFile::new_in(default_dirs::split(&args.data)[0])
        .context("cannot create the broker's log")?;
    let spec = ClusterSpec {
        nodes: 1,
        logs: vec![log.path().to_path_buf()],
        server_cores: vec![cpus.first().copied().unwrap_or(0).to_string()],
        ..ClusterSpec::default()
    };
    let package = BrokerPackage::fetch(BrokerDefinition::attached_ringlog(None)?, &args.data)?;
    let broker = deployment.start(&package, &spec, &stop)?;
    plan.brokers.clone_from(&broker.addresses);
    let pid = Pid::from_raw(broker.local_pids()[0].cast_signed()).context("invalid broker process ID")?;

    let (begun, begins) = channel();
    let (planned, generator_stop) = (plan.clone(), Arc::clone(&stop));
    let generator = std::thread::Builder::new().name("load".to_string()).spawn(move || {
        let mut begun = Some(begun);
        load::run(&planned, &generator_stop, &mut |progress| {
            if progress.phase == Phase::Measure
                && let Some(begun) = begun.take()
            {
                let _ = begun.send(());
            }
        })
    })?;
    let stopped = match begins.recv() {
        Ok(()) => {
            // Pause mid-run, so that the whole effect falls within the measurement.
            std::thread::sleep(plan.duration / 3);
            Some(pause_process(pid, args.stop.0)?)
        }
        // The generator exited early. Joining it below returns its error.
        Err(_) => None,
    };
    let outcome = generator.join().map_err(|_| anyhow::anyhow!("the generator panicked"))??;
    broker.stop().context("cleanup failed after the run")?;
    Ok((outcome, stopped.unwrap_or_default()))
}

/// Pauses the process for `length`, and returns the actual length of the pause.
fn pause_process(pid: Pid, length: Duration) -> anyhow::Result<Duration> {
    kill_process(pid, Signal::STOP).context("cannot pause the broker")?;
    let asked = Instant::now();
    let stat = format!("/proc/{}/stat", pid.as_raw_nonzero());
    let stands = || std::fs::read_to_string(&stat).is_ok_and(|stat| stat.contains(") T "));
    while !stands() {
        ensure!(asked.elapsed() < STANDSTILL_MAX, "the broker did not pause after SIGSTOP");
        std::hint::spin_loop();
    }
    let begun = Instant::now();
    std::thread::sleep(length);
    let stopped = begun.elapsed();
    kill_process(pid, Signal::CONT).context("cannot resume the broker")?;
    Ok(stopped)
}

fn print(proof: &SelfCheckResult) {
    let ms = |us: f64| units::milliseconds((us * 1e3) as u64);
    println!(
        "pause   {:.3} s within {:.0} s at {} records/s, evenly spaced · {} samples",
        proof.stop_s,
        proof.window_s,
        units::grouped(proof.records_per_s as u64),
        units::grouped(proof.samples)
    );
    println!(
        "{:8}{:>10}{:>12}{:>9}{:>12}{:>13}",
        "(ms)", "expected", "measured", "error", "averaged", "actual send"
    );
    for row in &proof.rows {
        println!(
            "{:8}{:>10}{:>12}{:>8.2}%{:>12}{:>13}",
            row.percentile,
            ms(row.demanded_us),
            ms(row.planned_send_us),
            row.error * 100.0,
            ms(row.averaged_us),
            ms(row.actual_send_us)
        );
    }
    println!(" expected     calculated from the actual pause: pause - (1 - q) x duration");
    println!(" measured     from the scheduled send, with every sample in one histogram");
    println!(" averaged     the mean of per-second percentiles, which hides a single bad second");
    println!(" actual send  from the actual send, which omits the time that records waited to be sent");
    println!(
        " slowest response {} ms, outside the pause {} ms",
        ms(proof.max_us),
        ms(proof.elsewhere_max_us)
    );
    let least = proof.rows.iter().map(|row| row.demanded_us).fold(f64::MAX, f64::min);
    if !proof.holds && proof.elsewhere_max_us > TOLERANCE * least {
        println!(" latency was also high outside the pause; repeat the check on an idle machine");
    }
    let verdict = if proof.holds { "PASSED" } else { "FAILED" };
    println!(" {verdict}: measured values must be within {:.0} % of the expected values", TOLERANCE * 100.0);
}
