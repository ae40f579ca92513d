//! `ringlog cluster decommission`, which moves all replicas off a broker and unregisters it once it has stopped.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;

use base::NodeId;
use clap::Args;
use cluster::controller::balance::RebalancePlan;
use wire::ErrorCode;
use wire::describe_configs::RESOURCE_BROKER;

use super::execute::{LOOK_EVERY, PlanOutcome, execute, patiently};
use super::rebalance::{clean_up, told};
use super::show::PlanSummary;
use super::survey::{ClusterSurvey, DepartingBroker, survey};
use super::{ReassignmentArgs, voter_handover};
use crate::cluster::Cluster;
use crate::config::change::{ConfigChange, apply};
use crate::config::settings::Resource;
use crate::output::{OutputFormat, print_json};
use crate::table::terminal_columns;

/// The setting that keeps new replicas off a broker (KIP-1066).
pub(super) const CORDONED: &str = "cordoned.log.dirs";

const ABOUT_STOPPING: &str = "\
The broker is cordoned while this command runs, so it gets no new replicas.
Ctrl-C cancels the reassignments in progress and keeps the broker in the
cluster; rerun the command to continue. A broker that is already down is
unregistered as soon as its replicas have been rebuilt on other brokers.";

/// The arguments of `ringlog cluster decommission`.
#[derive(Args, Clone, Debug)]
#[command(after_help = ABOUT_STOPPING)]
pub(crate) struct DecommissionArgs {
    /// ID of the broker to remove
    #[arg(value_name = "ID")]
    node: i32,
    /// Reduce the replication factor of partitions that have more replicas than there are remaining brokers
    #[arg(long)]
    fewer_replicas: bool,
    #[command(flatten)]
    pace: ReassignmentArgs,
}

/// Runs `ringlog cluster decommission` and returns the exit code.
pub(crate) fn run(cluster: &mut Cluster, args: &DecommissionArgs, look: OutputFormat) -> anyhow::Result<u8> {
    let (node, rate) = (args.node, args.pace.throttle);
    let leaving = DepartingBroker { node, fewer_replicas: args.fewer_replicas };
    let stop = cluster.stop_on_signal()?;
    let first = patiently(cluster, |cluster| survey(cluster, Some(leaving)))?;
    if first.members.iter().all(|member| member.node != NodeId(node)) {
        anyhow::ensure!(
            !cluster.dedicated_controllers()?.contains_key(&node),
            "node {node} is a dedicated controller and has no replicas: stop it, then run `ringlog cluster remove {node}`"
        );
        anyhow::bail!("there is no broker {node}");
    }
    let plan = first.plan_decommission();
    check(&first, &plan, node)?;
    let planned = PlanSummary { survey: &first, moves: &plan.moves, rate };
    if !look.is_json() {
        print!("{}", planned.text(terminal_columns()));
    }
    let end = match args.pace.dry_run {
        true => PlanOutcome::Done,
        false => leave(cluster, leaving, rate, &stop)?,
    };
    let executed = !args.pace.dry_run && end == PlanOutcome::Done;
    if look.is_json() {
        let [partitions, bytes, seconds, brokers] = planned.json();
        print_json([("removed", executed.then_some(node).into()), partitions, bytes, seconds, brokers]);
    } else if executed {
        println!("removed broker {node}");
    }
    if args.pace.dry_run {
        eprintln!("dry run: nothing was changed");
    }
    Ok(told(end))
}

/// Cordons, drains and unregisters the broker. If that fails or is interrupted, the broker is uncordoned again.
fn leave(
    cluster: &mut Cluster,
    leaving: DepartingBroker,
    rate: u64,
    stop: &AtomicBool,
) -> anyhow::Result<PlanOutcome> {
    let closed = [ConfigChange::set(CORDONED, "*")];
    cordon(cluster, leaving.node, &closed)?;
    let end = empty(cluster, leaving, rate, stop).and_then(|end| match end {
        PlanOutcome::Done => forget(cluster, leaving, stop),
        PlanOutcome::Stopped => Ok(end),
    });
    if !matches!(end, Ok(PlanOutcome::Done)) {
        cluster
            .despite_interrupt(|cluster| cordon(cluster, leaving.node, &[ConfigChange::delete(CORDONED)]))?;
    }
    end
}

/// Moves all replicas off the broker, including any that were assigned to it in the meantime.
fn empty(
    cluster: &mut Cluster,
    leaving: DepartingBroker,
    rate: u64,
    stop: &AtomicBool,
) -> anyhow::Result<PlanOutcome> {
    loop {
        if clean_up(cluster, stop)? == PlanOutcome::Stopped {
            return Ok(PlanOutcome::Stopped);
        }
        let survey = patiently(cluster, |cluster| survey(cluster, Some(leaving)))?;
        let plan = survey.plan_decommission();
        check(&survey, &plan, leaving.node)?;
        let end = execute(cluster, &survey, &plan.moves, rate, stop)?;
        if end == PlanOutcome::Stopped || plan.before.leaving == 0 {
            return Ok(end);
        }
    }
}

/// Waits until the broker has stopped, and unregisters it.
fn forget(cluster: &mut Cluster, leaving: DepartingBroker, stop: &AtomicBool) -> anyhow::Result<PlanOutcome> {
    let node = leaving.node;
    if cluster.members.contains_key(&node)
        && voter_handover::hand_over(cluster, node, stop)? == PlanOutcome::Stopped
    {
        return Ok(PlanOutcome::Stopped);
    }
    let mut is_told = false;
    loop {
        if stop.load(Ordering::Relaxed) {
            return Ok(PlanOutcome::Stopped);
        }
        patiently(cluster, |cluster| cluster.topics(Some(&[])).map(drop))?;
        if !cluster.members.contains_key(&node) {
            break;
        }
        if !is_told {
            eprintln!("broker {node} has no replicas left: stop it now to finish decommissioning");
            is_told = true;
        }
        sleep(LOOK_EVERY);
    }
    patiently(cluster, |cluster| cluster.unregister(node))?;
    Ok(PlanOutcome::Done)
}

/// Cordons or uncordons a broker. Does nothing if the broker is down or does not support the setting.
pub(super) fn cordon(cluster: &mut Cluster, node: i32, changes: &[ConfigChange]) -> anyhow::Result<()> {
    let broker = Resource { kind: RESOURCE_BROKER, name: node.to_string() };
    // Retry, because a starting broker is listed in the metadata shortly before it accepts connections.
    let altered = patiently(cluster, |cluster| {
        if cluster.members.contains_key(&node) { apply(cluster, &broker, changes, false) } else { Ok(()) }
    });
    match altered {
        Err(client::ClientError::Refused {
            code: ErrorCode::InvalidConfig | ErrorCode::InvalidRequest,
            ..
        }) => Ok(()),
        done => Ok(done?),
    }
}

/// Fails if the broker has a replica that no other broker can take.
fn check(survey: &ClusterSurvey, plan: &RebalancePlan, node: i32) -> anyhow::Result<()> {
    let name = |at: &usize| format!("{}/{}", survey.places[*at].0, survey.places[*at].1);
    if let Some(first) = plan.stuck.first() {
        let topics: BTreeSet<&str> = plan.stuck.iter().map(|at| survey.places[*at].0.as_str()).collect();
        anyhow::bail!(
            "no other broker can take {} ({} affected in total, in topics {}): add a broker, free \
             disk space, or reduce the replication factor with --fewer-replicas",
            name(first),
            plan.stuck.len(),
            topics.into_iter().collect::<Vec<_>>().join(", ")
        );
    }
    let leaderless =
        survey.leaderless.iter().find(|at| survey.holdings[**at].replicas.contains(&NodeId(node)));
    match leaderless {
        Some(at) => anyhow::bail!(
            "{} has no leader, so it cannot be reassigned; see `ringlog cluster status`",
            name(at)
        ),
        None => Ok(()),
    }
}
