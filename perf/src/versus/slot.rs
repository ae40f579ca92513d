//! Runs one benchmark of a comparison (a *slot*) as a separate `ringlog bench` process. Each run therefore starts
//! with a fresh load generator, and can be reproduced with the command in its report.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::process::Signal;
use serde_json::Value;

use super::suite::Rule;
use crate::bench::certificate::Certificate;
use crate::bench::quantity::{Bytes, DurationArg};
use crate::bench::{Bench, generator_ceiling, workload};
use crate::process::{end_within, last_output_line, signal};

/// Polling interval for the child process and the stop flag.
const LOOK: Duration = Duration::from_millis(100);

/// Time allowed beyond a run's warm-up and measurement before the run is terminated. It covers topic creation,
/// preload and topic deletion.
const OVERTIME: Duration = Duration::from_secs(600);

/// Minimum duration of an adaptive warm-up. It is also the whole warm-up of a load without an adaptive one.
const WARM_UP_MIN: Duration = Duration::from_secs(1);

/// The load and settings of one benchmark run.
#[derive(Debug)]
pub(super) struct Load<'a> {
    pub(super) workload: PathBuf,
    pub(super) flags: &'a [String],
    /// Topic settings.
    pub(super) topic: Vec<(String, String)>,
    pub(super) duration: Duration,
    /// The rule for the adaptive warm-up, or `None` to skip it.
    pub(super) warm: Option<&'a Rule>,
    /// The report of an earlier, converged run of this load on this broker. It serves as the reference for the first
    /// warm-up window.
    pub(super) like: Option<&'a Path>,
    /// Maximum number of bytes to write.
    pub(super) bytes: u64,
    pub(super) address: String,
    /// The broker's certificate, if `address` uses TLS.
    pub(super) certificate: Option<&'a Certificate>,
    pub(super) pid: u32,
    /// The broker's name in the report.
    pub(super) name: String,
    /// Whether the broker flushes records to disk before it acknowledges them.
    pub(super) flushes: bool,
    /// The load generator's CPU, or `None` if it is not pinned.
    pub(super) core: Option<usize>,
    /// The directory for broker data and hardware tests.
    pub(super) data: &'a Path,
    pub(super) broker_cores: &'a str,
}

impl Load<'_> {
    fn arguments(&self) -> Vec<String> {
        let mut all: Vec<String> = vec!["bench".into()];
        let mut flag = |name: &str, value: String| all.extend([format!("--{name}"), value]);
        flag("workload", self.workload.display().to_string());
        flag("brokers", self.address.clone());
        // Do not poll admin endpoints, because that would add work for only one of the two brokers.
        flag("broker-admin", "none".to_string());
        flag("broker-pid", self.pid.to_string());
        flag("broker-name", self.name.clone());
        flag("broker-cores", self.broker_cores.to_string());
        flag("data", self.data.display().to_string());
        flag("duration", DurationArg(self.duration).to_string());
        flag("disk-budget", Bytes(self.bytes).to_string());
        match self.warm {
            Some(rule) => {
                flag("warmup", DurationArg(WARM_UP_MIN).to_string());
                flag("warmup-tolerance", rule.tolerance.to_string());
                flag("warmup-window", rule.window.to_string());
                flag("warmup-max", rule.warm_max.to_string());
                if let Some(report) = self.like {
                    flag("warmup-like", report.display().to_string());
                }
            }
            None => flag("warmup", "0s".to_string()),
        }
        for (name, value) in &self.topic {
            flag("topic-config", format!("{name}={value}"));
        }
        if let Some(certificate) = self.certificate {
            flag("command-property", certificate.trust());
        }
        if !self.determines_idempotence() {
            // `--brokers` enables idempotence by default, but these brokers are local, so disable it as in a local
            // run.
            flag("idempotence", "false".to_string());
        }
        match self.core {
            Some(core) => all.extend(["--load-core".to_string(), core.to_string()]),
            None => all.push("--unpinned".to_string()),
        }
        if self.flushes {
            all.push("--broker-flushes".to_string());
        }
        all.extend(["--no-read-back".to_string(), "--json".to_string()]);
        all.extend(self.flags.iter().cloned());
        all
    }

    fn determines_idempotence(&self) -> bool {
        // Ignore an unreadable workload here, because the `ringlog bench` child process reports it.
        let file = workload::read(&self.workload).unwrap_or_default();
        file.idempotence.is_some()
            || file.transactional.is_some()
            || self
                .flags
                .iter()
                .any(|flag| flag.starts_with("--idempotence") || flag.starts_with("--transactional"))
    }

    /// Measures the generator's maximum throughput for this load in MB/s, against a null broker.
    pub(super) fn ceiling(&self) -> anyhow::Result<f64> {
        generator_ceiling(&Bench::parse(self.arguments())?.args)
    }

    /// Runs the load with `out` as its report directory, and returns its `report.json`. An invalid run is still
    /// returned, but a run without a report is an error.
    pub(super) fn run(&self, out: &Path, stop: &AtomicBool) -> anyhow::Result<Value> {
        std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let (log, document) = (File::create(out.join("bench.log"))?, out.join("report.json"));
        if document.exists() {
            // Remove an earlier attempt's report, so that it cannot be mistaken for this one's.
            std::fs::remove_file(&document)
                .with_context(|| format!("cannot remove {}", document.display()))?;
        }
        let mut child = std::process::Command::new(
            std::env::current_exe().context("cannot locate the ringlog executable")?,
        )
        .args(self.arguments())
        .arg("--out")
        .arg(out)
        // Hide the user's client configuration, because it is meant for the user's own cluster and not for these
        // local brokers.
        .env_remove(client::security::CONFIG_VARIABLE)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .context("cannot start the load")?;
        let warm = self.warm.map_or(Duration::ZERO, |rule| rule.warm_max.0);
        let deadline = Instant::now() + self.duration + warm + OVERTIME;
        let mut told = false;
        let status = loop {
            if let Some(status) = end_within(&mut child, LOOK)? {
                break status;
            }
            if !told && (stop.load(Ordering::Relaxed) || Instant::now() > deadline) {
                // SIGTERM makes the benchmark shut down gracefully, like Ctrl-C.
                told = true;
                signal(&child, Signal::TERM);
            }
        };
        if stop.load(Ordering::Relaxed) {
            bail!(super::run::Interrupted);
        }
        if told {
            bail!("the benchmark run timed out");
        }
        let text = std::fs::read_to_string(&document).map_err(|_| {
            let said = std::fs::read_to_string(out.join("bench.log")).unwrap_or_default();
            anyhow::anyhow!(
                "the benchmark exited with {status} and wrote no report; last output: {}",
                last_output_line(&said)
            )
        })?;
        let report: Value = serde_json::from_str(&text).context("cannot read the load's report")?;
        // A failed data check counts as a result even if the run ended early.
        if report["partial"] == true && report["verdict"] != "data_check_failed" {
            let reasons = report["validity"]["reasons"].as_array().and_then(|all| all.last()?.as_str());
            bail!("the benchmark run ended early: {}", reasons.unwrap_or("it was interrupted"));
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_command_line_is_accepted_by_bench() {
        let rule = Rule {
            window: DurationArg(Duration::from_secs(5)),
            tolerance: 0.05,
            warm_max: DurationArg(Duration::from_secs(90)),
            quiet_max: DurationArg(Duration::from_secs(1)),
            dirty_max: Bytes(1),
            goals_against: String::new(),
            slot_bytes: Bytes(1 << 30),
        };
        let load = Load {
            workload: PathBuf::from("w.toml"),
            flags: &["--consumers".to_string(), "1".to_string()],
            topic: vec![("flush.messages".to_string(), "1".to_string())],
            duration: Duration::from_millis(1500),
            warm: Some(&rule),
            like: Some(Path::new("earlier/report.json")),
            bytes: 3 << 30,
            address: "127.0.0.1:9".to_string(),
            certificate: None,
            pid: 7,
            name: "Some Broker 1.0".to_string(),
            flushes: true,
            core: Some(1),
            data: Path::new("d"),
            broker_cores: "0",
        };
        let parsed = |load: &Load<'_>| Bench::parse(load.arguments()).expect("it parses");
        let bench = parsed(&load);
        assert_eq!((bench.args.load_core, bench.args.unpinned), (Some(1), false));
        assert_eq!(bench.args.knobs.warmup_like.as_deref(), Some("earlier/report.json"));
        assert_eq!(bench.args.knobs.idempotence, Some(false));
        let free = parsed(&Load { workload: "transactions".into(), core: None, flags: &[], ..load });
        assert_eq!(free.args.knobs.idempotence, None);
        assert_eq!((free.args.load_core, free.args.unpinned), (None, true));
        assert_eq!(bench.args.broker_pid, [7]);
        assert_eq!(bench.args.knobs.duration, Some(DurationArg(Duration::from_millis(1500))));
        assert_eq!(bench.args.knobs.warmup_max, Some(DurationArg(Duration::from_secs(90))));
    }
}
