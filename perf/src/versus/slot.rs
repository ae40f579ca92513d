//! Runs one benchmark of a comparison (a *slot*) as a separate `ringlog bench` process. Each run therefore starts
//! with a fresh load generator, and can be reproduced with the command in its report.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use rustix::process::Signal;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde_json::Value;

use crate::deploy::RunningCluster;
use crate::process::{
    SupervisedProcess, end_within, last_output_line, poll_until, signal, tie_to_this_thread,
};
use crate::stop::check_interrupt;

/// Polling interval for the cluster's health and the stop flag. Frequent wake-ups would take CPU time from the run.
const POLL: Duration = Duration::from_millis(100);

/// Time allowed beyond a run's warm-up and measurement before the run is terminated. It covers topic creation,
/// preload and topic deletion.
const OVERTIME: Duration = Duration::from_secs(600);

/// Time for a terminated run to delete its topics before it is killed.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(120);

/// One invocation of `ringlog bench`.
#[derive(Debug)]
pub(super) struct BenchProcess<'a> {
    pub(super) flags: Vec<String>,
    /// The longest that the warm-up and the measurement take together.
    pub(super) duration: Duration,
    /// The only CPU that the process may use.
    pub(super) confined_to: Option<usize>,
    /// The cluster under test, if it is a temporary one.
    pub(super) cluster: Option<&'a RunningCluster>,
    pub(super) stop: &'a AtomicBool,
}

impl BenchProcess<'_> {
    /// Runs the load with `out` as its report directory, and returns its `report.json`. An invalid run is still
    /// returned, but a run without a complete report is an error.
    pub(super) fn run(&self, out: &Path) -> anyhow::Result<Value> {
        check_interrupt(self.stop)?;
        fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let (log, document) = (out.join("bench.log"), out.join("report.json"));
        if document.exists() {
            // Remove an earlier attempt's report, so that it cannot be mistaken for this one's.
            fs::remove_file(&document).with_context(|| format!("cannot remove {}", document.display()))?;
        }
        let mut process = self.spawn(out, File::create(&log)?).context("cannot start the load")?;
        let status = self.wait(&mut process.child).inspect_err(|_| {
            signal(&process.child, self.stop_signal());
            let _ = end_within(&mut process.child, CLEANUP_TIMEOUT);
        })?;
        let text = fs::read_to_string(&document).map_err(|_| {
            let output = fs::read_to_string(&log).unwrap_or_default();
            anyhow!(
                "the benchmark exited with {status} and wrote no report; last output: {}",
                last_output_line(&output)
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

    /// A run must delete its topics from an existing cluster, whereas a temporary cluster is deleted anyway.
    fn stop_signal(&self) -> Signal {
        if self.cluster.is_some() { Signal::KILL } else { Signal::TERM }
    }

    fn spawn(&self, out: &Path, log: File) -> anyhow::Result<SupervisedProcess> {
        let mut command =
            Command::new(std::env::current_exe().context("cannot locate the ringlog executable")?);
        command.arg("bench").args(&self.flags).arg("--out").arg(out);
        // The user's default credentials are meant for one cluster, and must not be sent to both sides.
        command.env_remove(client::security::CONFIG_VARIABLE);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        tie_to_this_thread(&mut command, self.stop_signal());
        let mut spawn = || command.spawn().map(|child| SupervisedProcess { child, started: Instant::now() });
        let Some(cpu) = self.confined_to else { return Ok(spawn()?) };
        // A child inherits the affinity of the thread that starts it.
        let (before, mut only) = (sched_getaffinity(None)?, CpuSet::new());
        ensure!(cpu < CpuSet::MAX_CPU, "there is no CPU {cpu}");
        only.set(cpu);
        sched_setaffinity(None, &only).with_context(|| format!("cannot use CPU {cpu}"))?;
        let child = spawn();
        sched_setaffinity(None, &before)?;
        Ok(child?)
    }

    fn wait(&self, child: &mut Child) -> anyhow::Result<ExitStatus> {
        let status = poll_until(self.duration + OVERTIME, POLL, || {
            check_interrupt(self.stop)?;
            self.cluster.map_or(Ok(()), RunningCluster::check)?;
            anyhow::Ok(child.try_wait()?)
        })?;
        status.context("the benchmark run timed out")
    }
}
