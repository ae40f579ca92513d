//! Saves synthetic experiments with their pages, for tests and the `sample_report` example.

use std::io;
use std::path::Path;

use report::compare::capacity::SweepInput;
use report::curve::{self, CurveDocument, CurveKind};
use report::sample::sweep::SampleSystem;
use report::versus::document::VersusReport;
use report::{Run, sample};

use crate::save;

/// Writes a sweep and its runs to `dir`. The sweep is a search if it has an `slo`, which is the path of a percentile
/// and its limit in milliseconds.
///
/// # Errors
/// If a file cannot be written.
pub fn write_sweep(
    system: SampleSystem,
    dir: &Path,
    rates: &[f64],
    slo: Option<(&str, f64)>,
) -> io::Result<SweepInput> {
    let mut document = CurveDocument::new(&sample::run(7).document);
    document.workload_approximations = vec![
        "Values are synthetic, and latency excludes linger time.".to_string(),
        "The replay has a steady rate, without the source's short bursts.".to_string(),
    ];
    for (number, &rate) in (1..).zip(rates) {
        let name = format!("{number:02}");
        let run = match slo {
            Some((path, limit_ms)) => system.limited_run(rate, path, limit_ms),
            None => system.run(rate),
        };
        save::run(&run, &dir.join(&name))?;
        document.points.push(curve::assess(&run, &name, rate, false));
    }
    if slo.is_some() {
        document.kind = CurveKind::Search;
        document.max_records_per_s = Some(system.produce_max);
    }
    document.conclude();
    save::curve(dir, &document, &crate::page::Banner::None)?;
    Ok(SweepInput { dir: dir.to_path_buf(), name: None })
}

/// Writes three sweeps: a search that is limited by latency, a curve that is limited by consumer throughput, and a
/// curve that is limited by producer throughput.
///
/// # Errors
/// If a file cannot be written.
pub fn write_systems(dir: &Path) -> io::Result<Vec<SweepInput>> {
    let system = |produce_max, consume_max, idle_us| SampleSystem { produce_max, consume_max, idle_us };
    Ok(vec![
        write_sweep(
            system(42e3, 1e6, 1_500.0),
            &dir.join("curve"),
            &[21e3, 31.5e3, 36.75e3, 34.125e3],
            Some(("produce.response_us.p95", 10.0)),
        )?,
        write_sweep(system(70e3, 50e3, 700.0), &dir.join("small-disks"), &[5e3, 20e3, 40e3, 60e3], None)?,
        write_sweep(
            system(90e3, 1e6, 300.0),
            &dir.join("large-disks"),
            &[5e3, 20e3, 40e3, 60e3, 80e3, 100e3],
            None,
        )?,
    ])
}

/// Writes the runs of a synthetic scenario to `dir` and returns the report. `run` creates each run from its position
/// and its broker's slowdown factor.
///
/// # Errors
/// If a file cannot be written.
pub fn write_versus(dir: &Path, run: impl FnMut(u64, f64) -> Run) -> io::Result<VersusReport> {
    report::versus::sample::made_of(run, |made, folder| save::run(made, &dir.join(folder)))
}
