//! Builds the rows for `--workload` and `--vary`, and chooses the figures that suit a load.

use std::path::Path;

use anyhow::ensure;
use load::plan::{Mode, Pace, Plan};

use super::args::texts;
use super::suite::{Row, Suite};
use crate::bench::experiment::Parameter;
use crate::deploy::BrokerDefinition;

const DRAIN_FIGURES: [&str; 9] = [
    "drain",
    "drain-time",
    "drained",
    "drain-disk",
    "p50-before",
    "p50-during",
    "p99-before",
    "p99-during",
    "held",
];

/// Replaces the suite's rows with up to two for each workload: against the flushing peer, and against the peer's
/// default mode if that does not flush. Ringlog flushes in both.
pub(super) fn replace_rows(
    suite: &mut Suite,
    workloads: &[String],
    peer: &BrokerDefinition,
) -> anyhow::Result<()> {
    // A user's lab need not define the figures that `figures` chooses.
    let built_in: Suite = toml::from_str(include_str!("../../versus.toml"))?;
    for (name, figure) in built_in.figure {
        suite.figure.entry(name).or_insert(figure);
    }
    let modes = [
        ("flushed", "both flushed", peer.mode("flushed")),
        ("default", "only Ringlog flushed", peer.mode.first().filter(|mode| !mode.flushed)),
    ];
    suite.row.clear();
    for workload in workloads {
        let stem = Path::new(workload).file_stem().unwrap_or_default().to_string_lossy();
        for (suffix, durability, mode) in modes {
            let Some(mode) = mode else { continue };
            // The name becomes a directory and part of links.
            let name = format!("{}-{suffix}", stem.replace(|c: char| !c.is_alphanumeric() && c != '-', "_"));
            ensure!(
                suite.row.iter().all(|row| row.name != name),
                "two workloads are named {stem}; rename one"
            );
            suite.row.push(Row {
                name,
                title: format!("{stem}, {durability}"),
                workload: workload.clone(),
                ours: "flushed".to_string(),
                theirs: Some(mode.name.clone()),
                warm: true,
                is_user_workload: true,
                ..Row::default()
            });
        }
    }
    Ok(())
}

/// Makes both systems flush, or neither, in the row of a workload.
pub(super) fn set_durability(row: &mut Row, flushed: bool) {
    let (suffix, mode, durability) = if flushed {
        ("flushed", "flushed", "both flushed")
    } else {
        ("relaxed", "unflushed", "neither flushed")
    };
    row.name = format!("{}-{suffix}", row.name.rsplit_once('-').unwrap_or_default().0);
    row.title = format!("{}, {durability}", row.title.rsplit_once(", ").unwrap_or_default().0);
    (row.ours, row.theirs) = (mode.to_owned(), Some(mode.to_owned()));
}

/// Adds the value of `--vary` to a row's name and title.
pub(super) fn name_after_value(row: &mut Row) {
    let Some((parameter, name, value)) = &row.varied else { return };
    // The name becomes a directory and part of links.
    let is_plain = *parameter != Parameter::Binary && value.chars().all(|c| c.is_ascii_alphanumeric());
    let suffix = if is_plain { value.clone() } else { format!("{:08x}", crc32c::crc32c(value.as_bytes())) };
    row.name = format!("{}-{suffix}", row.name);
    row.title = format!("{}, {name}={value}", row.title);
    // Goals are defined for the unchanged row.
    row.goal.clear();
}

/// Returns the figures for a load, with the headline first: latency at a fixed rate, and otherwise throughput.
pub(super) fn figures(plan: &Plan) -> Vec<String> {
    let mut figures = match plan.pace {
        _ if !plan.mode.produces() => return texts(["read", "cpu-read"]),
        _ if plan.drains_backlog() => return texts(DRAIN_FIGURES),
        Pace::Open { .. } => vec!["p99", "p50", "p999", "held"],
        _ if plan.mode == Mode::Both => vec!["throughput", "read", "p50", "p99"],
        _ => vec!["throughput", "p50", "p99"],
    };
    figures.extend((plan.mode == Mode::Both).then_some("end-to-end"));
    figures.push("cpu");
    texts(figures)
}
