//! Finds what could distort a benchmark on this host. Nothing found here prevents the benchmark.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::Context;
pub use report::host::health::{HostHealth, warnings_of};
use report::host::machine;
use rustix::fs::{OFlags, fcntl_setfl};
use serde::Deserialize;

use crate::process::last_output_line;

const BLOCK_BYTES: usize = 4 << 10;

/// Enough concurrent writes for 64,000 IOPS on a network volume with a latency of 1 ms.
const WRITERS: usize = 64;

/// The distance between the writers' blocks. The kernel or the volume would merge adjacent writes.
const STRIDE_BYTES: usize = 64 << 10;

/// Writes are counted for one second after this time, in which a volume spends its allowance for short bursts.
const RAMP_UP: Duration = Duration::from_millis(500);

/// The benchmark chooses its own listeners, and knows how much space it needs.
const IGNORED_CONDITIONS: [&str; 2] = ["open port", "free disk space"];

#[derive(Deserialize)]
struct DoctorReport {
    findings: Vec<DoctorFinding>,
}

#[derive(Deserialize)]
struct DoctorFinding {
    condition: String,
    required: String,
    current: String,
    severity: String,
    passed: bool,
    fix: String,
}

/// Checks this host for a broker with its data in `dir`.
pub(super) fn check(dir: &Path) -> HostHealth {
    let (machine, mut warnings) = (machine::fingerprint(dir), Vec::new());
    if machine.mount_point == "/" {
        let device = machine.device;
        warnings
            .push(format!("the data is on the root volume {device}; choose a data disk with --remote-dir"));
    }

    let write_iops =
        measure_iops(dir).map_err(|e| warnings.push(format!("cannot measure the disk's IOPS: {e}"))).ok();
    warnings
        .extend(doctor(dir, write_iops).unwrap_or_else(|e| vec![format!("ringlog doctor failed: {e:#}")]));
    HostHealth { write_iops, warnings }
}

fn measure_iops(dir: &Path) -> io::Result<u64> {
    let bytes = vec![0xa5_u8; WRITERS * STRIDE_BYTES + BLOCK_BYTES];
    let aligned = &bytes[bytes.as_ptr().align_offset(BLOCK_BYTES)..][..WRITERS * STRIDE_BYTES];

    // Allocate the blocks first, so that the measured writes do not wait for the file system's journal.
    let file = &tempfile::tempfile_in(dir)?;
    fcntl_setfl(file, OFlags::DIRECT)?;
    file.write_all_at(aligned, 0)?;
    file.sync_all()?;

    let start = Instant::now() + RAMP_UP;
    let end = start + Duration::from_secs(1);
    let write = move |index: usize| -> io::Result<u64> {
        let mut count = 0;
        while Instant::now() < end {
            file.write_all_at(&aligned[..BLOCK_BYTES], (index * STRIDE_BYTES) as u64)?;
            count += u64::from((start..end).contains(&Instant::now()));
        }
        Ok(count)
    };

    thread::scope(|scope| {
        let spawn = |index| thread::Builder::new().spawn_scoped(scope, move || write(index));
        let writers = (0..WRITERS).map(spawn).collect::<io::Result<Vec<_>>>()?;
        writers.into_iter().map(|writer| writer.join().expect("writing does not panic")).sum()
    })
}

/// Rounds a measurement to its first digit. The usual volume has exactly the 3,000 IOPS that four shards need, and
/// noise must not decide whether it gets a warning.
fn nominal_iops(measured: u64) -> u64 {
    let step = 10_u64.pow(measured.max(1).ilog10());
    ((measured + step / 2) / step * step).max(1)
}

/// Returns the failed checks of `ringlog doctor`, which also judges whether `iops` suffice for this host's shards.
fn doctor(dir: &Path, iops: Option<u64>) -> anyhow::Result<Vec<String>> {
    let output = Command::new(std::env::current_exe()?)
        .args(["doctor", "--json", "--data=."])
        .current_dir(dir)
        // Login scripts may configure another installation, whose bucket must not be probed.
        .env_clear()
        .envs(iops.map(|iops| ("RINGLOG_DISK_MAX_IOPS", nominal_iops(iops).to_string())))
        .output()?;
    let report: DoctorReport = serde_json::from_slice(&output.stdout)
        .with_context(|| last_output_line(&String::from_utf8_lossy(&output.stderr)).to_owned())?;

    let warning = |DoctorFinding { condition, required, current, severity, passed, fix }: DoctorFinding| {
        (!passed && severity != "note" && !IGNORED_CONDITIONS.contains(&condition.as_str()))
            .then(|| format!("{condition}: {current} (required: {required}); {fix}"))
    };
    Ok(report.findings.into_iter().filter_map(warning).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noise_does_not_change_the_nominal_iops() {
        assert_eq!([0, 104, 2_300, 2_940, 3_080].map(nominal_iops), [1, 100, 2_000, 3_000, 3_000]);
    }
}
