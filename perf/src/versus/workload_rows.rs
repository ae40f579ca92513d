//! Builds the rows for `--workload` and `--vary`, and chooses the figures that suit a load.

use std::path::Path;

use anyhow::ensure;
use deploy::BrokerDefinition;
use deploy::topology::parse_cpus;
use load::plan::{Mode, Pace, Plan};
use report::compare::metric::{self, MetricSpec};
use report::judge::deciding_metrics;
use report::versus::document::{Side, SlotDocument};
use text::quantity::DurationArg;
use text::units;

use super::args::{VersusArgs, texts};
use super::durability;
use super::loads::{BrokerLoad, ResolvedRow};
use super::outcome::FAILED;
use super::suite::{Row, Suite};
use crate::bench::experiment::Parameter;

const FAULT_FIGURES: [&str; 6] =
    ["pause", "p99-degraded", "recovery-time", "isr-recovery-time", "lost", "duplicated"];

const DRAIN_FIGURES: [&str; 9] = [
    "drain",
    "p99-during",
    "drain-time",
    "drained",
    "drain-disk",
    "p50-before",
    "p50-during",
    "p99-before",
    "held",
];

/// Replaces the suite's rows with up to two for each workload: against the flushing peer, and against the peer's
/// default mode if that does not flush. Ringlog flushes in both.
pub(super) fn replace_rows(
    suite: &mut Suite,
    workloads: &[String],
    peer: &BrokerDefinition,
) -> anyhow::Result<()> {
    add_built_in_figures(suite)?;
    let modes =
        [("flushed", peer.mode("flushed")), ("default", peer.mode.first().filter(|mode| !mode.flushed))];
    suite.row.clear();
    for workload in workloads {
        let stem = Path::new(workload).file_stem().unwrap_or_default().to_string_lossy();
        for (suffix, mode) in modes {
            let Some(mode) = mode else { continue };
            // The name becomes a directory and part of links.
            let name = format!("{}-{suffix}", stem.replace(|c: char| !c.is_alphanumeric() && c != '-', "_"));
            ensure!(
                suite.row.iter().all(|row| row.name != name),
                "two workloads are named {stem}; rename one"
            );
            suite.row.push(Row {
                name,
                title: format!("{stem}, {}", durability::in_title(Some(true), Some(mode.flushed))),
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

/// Defines the figures that this module chooses, which a user's lab need not define.
pub(super) fn add_built_in_figures(suite: &mut Suite) -> anyhow::Result<()> {
    let built_in: Suite = toml::from_str(include_str!("../../versus.toml"))?;
    for (name, figure) in built_in.figure {
        suite.figure.entry(name).or_insert(figure);
    }
    Ok(())
}

/// Puts the figures of a failure test before those that a suite lists for its row.
pub(super) fn lead_with_fault_figures(row: &mut Row) {
    row.figures.retain(|name| !FAULT_FIGURES.contains(&name.as_str()));
    row.figures = [texts(FAULT_FIGURES), std::mem::take(&mut row.figures)].concat();
}

/// Makes both systems flush, or neither, in the row of a workload.
pub(super) fn set_durability(row: &mut Row, flushed: bool) {
    let (suffix, mode) = if flushed { ("flushed", "flushed") } else { ("relaxed", "unflushed") };
    let durability = durability::in_title(Some(flushed), Some(flushed));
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
}

/// Returns the figures for a load, with the headline first: latency at a fixed rate, and otherwise throughput.
pub(super) fn figures(load: &BrokerLoad) -> Vec<String> {
    let plan = &load.plan;
    let mut figures = match plan.pace {
        _ if load.faults.list.has_timed() => return fault_figures(plan),
        _ if !plan.mode.produces() => return texts(["read", "cpu-read"]),
        _ if plan.drains_backlog() => return texts(DRAIN_FIGURES),
        Pace::Open { .. } => vec!["p99", "p50", "p999", "held", "throughput", "read"],
        _ if plan.mode == Mode::Both => vec!["throughput", "read", "p50", "p99"],
        _ => vec!["throughput", "p50", "p99"],
    };
    figures.extend((plan.mode == Mode::Both).then_some("end-to-end"));
    figures.push("cpu");
    texts(figures)
}

/// Returns the figures of a failure test. In a closed loop, a fault also costs throughput.
fn fault_figures(plan: &Plan) -> Vec<String> {
    let mut figures = texts(FAULT_FIGURES);
    if plan.mode.produces() && !matches!(plan.pace, Pace::Open { .. }) {
        figures.insert(1, "throughput".to_owned());
    }
    figures
}

/// Returns the name and definition of each named group's figures: its latency, and its time in rebalances if it restarts.
pub(super) fn group_figures(plan: &Plan) -> Vec<(String, MetricSpec)> {
    let mut figures = Vec::new();
    for group in &plan.named_groups {
        let name = group.name.as_deref().unwrap_or_default();
        figures.extend(metric::lookup(&format!("{name}.end_to_end_p99")));
        if group.restarts.is_some() {
            figures.extend(metric::lookup(&format!("{name}.rebalance_time")));
        }
    }
    figures
}

/// Returns the figures that a row shows after these runs. A workload's row leads with the figure that decides between
/// them, whereas a suite lists its own.
pub(super) fn shown_figures(row: &Row, slots: &[SlotDocument]) -> Vec<String> {
    let facts = [Side::Ours, Side::Theirs].map(|side| {
        let runs = slots.iter().filter(|slot| slot.side == side && slot.verdict != FAILED);
        runs.map(SlotDocument::facts).collect::<Vec<_>>()
    });
    let mut figures = row.figures.clone();
    let has_figure = |wanted: &str| row.figures.iter().any(|name| name == wanted);
    // A failure test always leads with its pause.
    let has_choice = row.is_user_workload && has_figure("throughput") && !has_figure("pause");
    if !has_choice || facts.iter().all(Vec::is_empty) {
        return figures;
    }

    let headline = match deciding_metrics(&facts)[0] {
        "throughput" => "throughput",
        "throughput_read" => "read",
        // At a rate that both sides reached, throughput reflects only the schedule.
        _ => return figures.into_iter().filter(|name| name != "throughput" && name != "read").collect(),
    };
    let has_value = |name: &str| slots.iter().any(|slot| slot.values.get(name).is_some_and(Option::is_some));
    figures.retain(|name| name != "read" || has_value(name));
    figures.sort_by_key(|name| name != headline);
    figures
}

/// Describes a row's brokers, their CPUs and the producers' linger.
pub(super) fn setup(row: &ResolvedRow, args: &VersusArgs) -> String {
    let brokers = |load: &BrokerLoad| {
        let existing =
            if load.cluster.system == Side::Ours { &args.our_brokers } else { &args.their_brokers };
        let cpus = |list: &str| units::counted(parse_cpus(list).len() as u64, "CPU");
        let place = match &load.cluster.cores {
            _ if !existing.is_empty() => "of an existing cluster".to_string(),
            cores if args.has_local_brokers() => {
                format!("on {}", cpus(&cores.clone().unwrap_or_else(|| args.broker_cores())))
            }
            Some(cores) => format!("on {} each", cpus(cores)),
            None => "with a whole host each".to_string(),
        };
        format!("{} {place}", units::counted(load.cluster.nodes as u64, "broker"))
    };

    let ours = brokers(&row.ours);
    let theirs = row.theirs.as_ref().ok().map(brokers).filter(|theirs| *theirs != ours);
    let sides =
        theirs.map_or_else(|| format!("each system has {ours}"), |theirs| format!("{ours} against {theirs}"));

    let plan = &row.ours.plan;
    if plan.mode.produces() { format!("{sides} · linger {}", DurationArg(plan.linger)) } else { sides }
}

#[cfg(test)]
mod tests {
    use super::super::comparison::ComparisonPlan;
    use super::super::fixture::slot;
    use super::*;

    #[test]
    fn a_workload_leads_with_throughput_once_a_side_misses_the_rate() {
        let plan = ComparisonPlan::parse("kafka --workload typical").unwrap();
        let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0)];
        let held = shown_figures(&plan.rows[0].row, &slots);
        assert!(held[0] == "p99" && !held.contains(&"throughput".to_string()), "{held:?}");

        slots[1].conditions.missed_rate = true;
        assert_eq!(shown_figures(&plan.rows[0].row, &slots)[..2], ["throughput", "p99"]);
    }

    #[test]
    fn a_closed_loop_with_a_fault_shows_throughput_after_the_pause() {
        let line = "kafka --workload typical --fault kill@3s,restart@5s -- --rate 0";
        let plan = ComparisonPlan::parse(line).unwrap();
        let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0)];
        slots.iter_mut().for_each(|slot| slot.conditions.closed_loop = true);

        assert_eq!(shown_figures(&plan.rows[0].row, &slots)[..2], ["pause", "throughput"]);
    }

    #[test]
    fn the_setup_names_brokers_cpus_and_linger() {
        let plan = ComparisonPlan::parse("kafka --broker-cores 2-5 -- --linger 7ms").unwrap();
        assert_eq!(setup(&plan.rows[0], &plan.args), "each system has 1 broker on 4 CPUs · linger 7ms");
        assert_eq!(plan.rows[0].ours.run.options.threads, "auto".parse().ok());
    }

    #[test]
    fn a_suite_row_with_a_fault_leads_with_the_pause() {
        let plan = ComparisonPlan::parse("kafka --quick --fault kill@3s,restart@5s").unwrap();
        let figures = &plan.rows[0].row.figures;
        assert!(figures[0] == "pause" && figures.len() > FAULT_FIGURES.len(), "{figures:?}");
    }
}
