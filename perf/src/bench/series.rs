//! Runs a series of benchmarks, each on a fresh broker and an idle disk.

use std::path::Path;

use anyhow::Context;

use super::load_options::LoadOptions;
use super::quantity::DurationArg;
use super::run::exit_code;
use super::session::BenchSession;
use crate::deploy::disk_idle::DiskIdleMonitor;
use crate::report::json::RunReport;
use crate::report::{terminal, units};

/// The next run waits until dirty memory is below this size, the disk is idle and the previous run's space has been
/// freed.
const DIRTY_MAX: u64 = 16 << 20;

/// The runs of one command.
#[derive(Debug)]
pub(super) struct Series {
    watch: DiskIdleMonitor,
    runs: u32,
}

impl Series {
    /// Starts monitoring the disk that holds `data`. `quiet_max` limits the wait for an idle disk between runs.
    pub(super) fn start(data: &Path, quiet_max: DurationArg) -> anyhow::Result<Series> {
        std::fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
        Ok(Series { watch: DiskIdleMonitor::new(data, DIRTY_MAX, quiet_max.0), runs: 0 })
    }

    /// Runs the session's load once and writes the report to a subdirectory of the session's directory. `word` is a
    /// label that is printed after the run's number. Returns the report and the run's exit code.
    pub(super) fn run(
        &mut self,
        session: &mut BenchSession,
        knobs: &LoadOptions,
        word: &str,
    ) -> anyhow::Result<(RunReport, u8)> {
        let waited = self.watch.await_space();
        self.watch.wait(waited);
        self.runs += 1;
        let settled = session.settle(knobs, Some(self.runs as usize))?;
        session.start(&settled)?;
        if self.runs == 1 {
            session.header(&settled);
        }
        let name = format!("{:02}", self.runs);
        let measured = session.measure(knobs, settled, Some(&name));
        session.pause().context("cleanup failed after a run")?;
        let (run, outcome) = measured?;
        terminal::note(&format!("run {name}{word}  {}", line(&run.document)));
        let code = exit_code(&run.document, &outcome);
        Ok((run.document, code))
    }
}

fn line(document: &RunReport) -> String {
    let ms =
        |us: Option<f64>| us.map_or_else(|| "-".to_string(), |us| units::milliseconds((us * 1e3) as u64));
    let latency = document.produce.response_us.or(document.fetch_us);
    let [p50, _, p99, p999, _] = latency.map(|l| l.ladder()).unwrap_or_default().map(ms);
    let moved = document.throughput_read.filter(|_| document.throughput.records == 0);
    format!(
        "{:>7.1} MB/s  p50 {p50:>5}  p99 {p99:>5}  p99.9 {p999:>5} ms  {}",
        moved.unwrap_or(document.throughput).mb_per_s,
        document.verdict.word()
    )
}
