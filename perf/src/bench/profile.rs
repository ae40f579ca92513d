//! Implements `--profile`, which runs Linux `perf` on the broker during the measurement.
//!
//! It samples addresses but not stacks, because stacks need frame pointers or a copy of each stack, and either would
//! distort the results. Even so, a profiled run should not be used in comparisons.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, bail};
use deploy::process::{last_output_line, signal};
use report::broker::profile::{HOT_MAX, HotFunction, Profile};
use rustix::process::Signal;
use text::exit::{PreconditionError, sentence};

/// Samples per second of CPU time. The odd value avoids sampling in lockstep with periodic timers.
const HERTZ: u32 = 97;

/// Name of the profiler's output file in the report directory.
const FILE: &str = "perf.data";

/// A profiler that has not been started yet.
#[derive(Debug)]
pub(super) struct Profiler {
    out: PathBuf,
}

/// A running `perf record` process. It is stopped on drop.
#[derive(Debug)]
pub(super) struct RunningProfiler {
    child: Child,
    out: PathBuf,
}

impl Profiler {
    /// Creates a profiler that writes its output to the directory `out`.
    ///
    /// # Errors
    /// If `perf` is not installed.
    pub(super) fn new(out: &Path) -> anyhow::Result<Profiler> {
        let answers = Command::new("perf").arg("--version").stdin(Stdio::null()).output();
        if !answers.is_ok_and(|output| output.status.success()) {
            bail!(PreconditionError::new(
                "--profile needs the program `perf`; on Debian it is in linux-perf"
            ));
        }
        report::folder::claim(out, FILE).map_err(text::exit::UsageError::because)?;
        Ok(Profiler { out: out.to_path_buf() })
    }

    /// Returns a profiler for the run in `dir`, whose page links to the output. Prints a note on failure.
    pub(super) fn for_run(&self, dir: &Path) -> Option<Profiler> {
        if dir != self.out {
            let claimed = std::fs::create_dir_all(dir).and_then(|()| report::folder::claim(dir, FILE));
            claimed.inspect_err(|e| eprintln!("ringlog: profiling failed: {e}")).ok()?;
        }
        Some(Profiler { out: dir.to_path_buf() })
    }

    /// Starts sampling the given processes. Prints a note and returns `None` if the kernel does not permit it.
    pub(super) fn start(&self, pids: &[u32]) -> Option<RunningProfiler> {
        let pids = pids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let child = Command::new("perf")
            .args(["record", "-q", "-e", "cpu-clock", "-F", &HERTZ.to_string(), "-p", &pids, "-o"])
            .arg(self.out.join(FILE))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        match child {
            Ok(child) => Some(RunningProfiler { child, out: self.out.clone() }),
            Err(e) => {
                eprintln!("ringlog: profiling failed: {e}");
                None
            }
        }
    }
}

impl RunningProfiler {
    /// Stops the profiler and reads its results. Prints a note and returns `None` if there are none.
    pub(super) fn finish(mut self) -> Option<Profile> {
        signal(&self.child, Signal::INT);
        let read = self.child.wait().context("cannot wait for perf").and_then(|_| self.read());
        read.inspect_err(|e| eprintln!("ringlog: profiling failed: {}", sentence(e))).ok()
    }

    fn read(&self) -> anyhow::Result<Profile> {
        let output = Command::new("perf")
            .args(["report", "--stdio", "-q", "--sort", "dso,symbol", "-g", "none", "-t", "\t", "-i"])
            .arg(self.out.join(FILE))
            .stdin(Stdio::null())
            .output()
            .context("cannot run perf report")?;
        let hot = hot(&String::from_utf8_lossy(&output.stdout));
        if hot.is_empty() {
            let said = String::from_utf8_lossy(&output.stderr);
            bail!("perf recorded no samples; last output: {}", last_output_line(&said));
        }
        Ok(Profile { hertz: HERTZ, file: FILE.to_string(), hot })
    }
}

impl Drop for RunningProfiler {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            signal(&self.child, Signal::INT);
            let _ = self.child.wait();
        }
    }
}

/// Parses the output of `perf report -t '\t'`. Each line has a percentage, a module, and `[.] symbol` or `[k]
/// symbol`.
fn hot(report: &str) -> Vec<HotFunction> {
    let line = |line: &str| {
        let mut columns = line.split('\t');
        let share: f64 = columns.next()?.trim().strip_suffix('%')?.parse().ok()?;
        let module = columns.next()?.trim().to_string();
        let symbol = columns.next()?.trim();
        let symbol = symbol.split_once("] ").map_or(symbol, |(_, name)| name).trim().to_string();
        Some(HotFunction { share: share / 100.0, module, symbol })
    };
    report.lines().filter_map(line).take(HOT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_run_has_its_own_profile() {
        let out = tempfile::tempdir().unwrap();
        let run = out.path().join("01");
        let session = Profiler { out: out.path().to_path_buf() };

        assert_eq!(session.for_run(&run).unwrap().out, run);
        assert!(run.is_dir());
    }

    #[test]
    fn perf_report_output_is_parsed() {
        let report = "# comment\n\n    18.35%\t[kernel.kallsyms]\t[k] finish_task_switch.isra.0\n\
                      8.00%\tringlog          \t[.] <glommio::sys::Ring as Common>::submit\nnonsense\n";
        let hot = hot(report);
        assert_eq!(hot.len(), 2, "{hot:?}");
        assert!((hot[0].share - 0.1835).abs() < 1e-9 && hot[0].module == "[kernel.kallsyms]", "{hot:?}");
        assert_eq!(hot[1].symbol, "<glommio::sys::Ring as Common>::submit");
    }
}
