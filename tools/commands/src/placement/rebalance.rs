//! `ringlog cluster rebalance`, which spreads data, replicas and leaders evenly across brokers, disks and racks.

use std::sync::atomic::AtomicBool;

use clap::Args;
use text::exit;

use super::ReassignmentArgs;
use super::execute::{PlanOutcome, execute, patiently, take_back, wait_for_reassignments};
use super::show::PlanSummary;
use super::survey::survey;
use super::throttle;
use crate::cluster::Cluster;
use crate::output::{OutputFormat, print_json};
use crate::reassign::moves;
use crate::table::{counted, terminal_columns};

const ABOUT_STOPPING: &str = "\
Ctrl-C cancels the reassignments in progress and removes this run's throttles.
Rerun the command to continue. If a run was killed, the next run waits for its
reassignments to finish and removes the throttles that it left behind.";

/// The arguments of `ringlog cluster rebalance`.
#[derive(Args, Clone, Debug)]
#[command(after_help = ABOUT_STOPPING)]
pub(crate) struct RebalanceArgs {
    #[command(flatten)]
    pace: ReassignmentArgs,
    /// Cancel all reassignments and remove the topic and cluster-wide replication throttles, including those of other
    /// tools
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
}

/// Runs `ringlog cluster rebalance` and returns the exit code.
pub(crate) fn run(cluster: &mut Cluster, args: &RebalanceArgs, look: OutputFormat) -> anyhow::Result<u8> {
    if args.cancel {
        return cancel(cluster, look);
    }
    let stop = cluster.stop_on_signal()?;
    spread(cluster, args.pace, look, &stop)
}

/// Computes a rebalance plan, prints it and executes it. Returns the exit code.
pub(super) fn spread(
    cluster: &mut Cluster,
    pace: ReassignmentArgs,
    look: OutputFormat,
    stop: &AtomicBool,
) -> anyhow::Result<u8> {
    let ReassignmentArgs { throttle: rate, dry_run } = pace;
    if !dry_run && clean_up(cluster, stop)? == PlanOutcome::Stopped {
        return Ok(exit::INTERRUPTED);
    }
    let survey = patiently(cluster, |cluster| survey(cluster, None))?;
    let plan = survey.plan_rebalance();
    let planned = PlanSummary { survey: &survey, moves: &plan.moves, rate };
    if !look.is_json() {
        print!("{}", planned.text(terminal_columns()));
    }
    let end = if dry_run { PlanOutcome::Done } else { execute(cluster, &survey, &plan.moves, rate, stop)? };
    if look.is_json() {
        let [partitions, bytes, seconds, brokers] = planned.json();
        let executed = !dry_run && end == PlanOutcome::Done;
        print_json([("executed", executed.into()), partitions, bytes, seconds, brokers]);
    }
    if dry_run {
        eprintln!("dry run: nothing was changed");
    }
    Ok(told(end))
}

/// Returns the exit code for `end`, and prints a message if the plan was interrupted.
pub(super) fn told(end: PlanOutcome) -> u8 {
    match end {
        PlanOutcome::Done => 0,
        PlanOutcome::Stopped => {
            eprintln!("interrupted: this run's unfinished reassignments were cancelled; rerun to continue");
            exit::INTERRUPTED
        }
    }
}

/// Waits for reassignments that were already in progress, and removes any throttles that a killed run left behind.
pub(super) fn clean_up(cluster: &mut Cluster, stop: &AtomicBool) -> anyhow::Result<PlanOutcome> {
    let under_way = patiently(cluster, moves)?.len();
    if under_way > 0 {
        eprintln!(
            "waiting for {} already being reassigned; see `ringlog partition describe`, or cancel \
             with `ringlog cluster rebalance --cancel`",
            counted(under_way, "partition")
        );
        if wait_for_reassignments(cluster, stop, |_| true)? == PlanOutcome::Stopped {
            return Ok(PlanOutcome::Stopped);
        }
    }
    if patiently(cluster, throttle::remove_leftovers)? {
        eprintln!("removed the replication throttles of an interrupted run");
    }
    Ok(PlanOutcome::Done)
}

fn cancel(cluster: &mut Cluster, look: OutputFormat) -> anyhow::Result<u8> {
    let under_way = patiently(cluster, moves)?.into_keys();
    let back: crate::reassign::ReassignmentTargets = under_way.map(|place| (place, None)).collect();
    if !back.is_empty() {
        take_back(cluster, &back)?;
    }
    let throttles_removed = patiently(cluster, throttle::remove_all)?;
    if throttles_removed {
        eprintln!("removed the replication throttles");
    }
    match look {
        OutputFormat::Json => {
            let names = back.keys().map(|(topic, partition)| format!("{topic}/{partition}"));
            let names: Vec<_> = names.collect();
            print_json([("cancelled", names.into()), ("throttles_removed", throttles_removed.into())]);
        }
        OutputFormat::Text => println!("cancelled the reassignment of {}", counted(back.len(), "partition")),
    }
    Ok(0)
}
