//! Reads the directory of a sweep.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, ensure};

use super::document::{CURVE_SCHEMA_VERSION, CurveDocument, POINTS_MAX};
use super::point::CurvePoint;
use crate::upgrade;
use crate::{Run, run};

/// Maximum size of a `curve.json` file.
const CURVE_BYTES_MAX: u64 = 16 << 20;
/// The longest file name on Linux.
const NAME_BYTES_MAX: usize = 255;

/// Reads the `curve.json` in `dir`.
///
/// # Errors
/// If the file cannot be read. The error is `InvalidData` if the file is too large, is malformed or has another
/// schema version.
pub fn read(dir: &Path) -> io::Result<CurveDocument> {
    let path = dir.join("curve.json");
    let refused =
        |why: String| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", path.display()));
    let bytes = fs::metadata(&path)?.len();
    if bytes > CURVE_BYTES_MAX {
        return Err(refused(format!("the file is too large ({bytes} bytes)")));
    }
    let mut curve = parse(&fs::read(&path)?).map_err(|error| refused(error.to_string()))?;
    upgrade::reassess_curve(&mut curve, |curve, point| read_run(dir, curve, point));
    curve.conclude();
    Ok(curve)
}

fn parse(json: &[u8]) -> anyhow::Result<CurveDocument> {
    let curve: CurveDocument = upgrade::parse(json, upgrade::complete_curve)?;
    ensure!(
        curve.schema_version == CURVE_SCHEMA_VERSION,
        "unsupported schema version {}",
        curve.schema_version
    );
    ensure!(curve.points.len() <= POINTS_MAX, "more than {POINTS_MAX} rates");
    for CurvePoint { run, records_per_s, .. } in &curve.points {
        let is_name = run.len() <= NAME_BYTES_MAX && Path::new(run).file_name() == Some(run.as_ref());
        ensure!(is_name, "run {run:?} is not the name of a subdirectory");
        ensure!(*records_per_s >= 0.0, "run {run:?} has a negative rate");
    }
    Ok(curve)
}

/// Reads the run behind a point of the sweep in `dir`.
///
/// # Errors
/// The run cannot be read, or a later sweep replaced it.
pub fn read_run(dir: &Path, curve: &CurveDocument, point: &CurvePoint) -> anyhow::Result<Run> {
    let dir = dir.join(&point.run);
    Some(run::read(&dir)?)
        .filter(|run| run.document.run_id.starts_with(&curve.run_id))
        .with_context(|| format!("{} belongs to another benchmark", dir.display()))
}
