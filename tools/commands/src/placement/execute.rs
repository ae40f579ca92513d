//! Executes a reassignment plan step by step, until the plan completes or is interrupted. In both cases, no
//! reassignment is left in progress and no throttle is left in place.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use base::NodeId;
use client::ClientError;
use client::metadata::NamedPartition;
use client::retry::Retry;
use cluster::controller::balance::{PartitionMove, steps};
use text::units;

use super::survey::ClusterSurvey;
use super::throttle::{Throttle, ThrottledMove};
use crate::cluster::Cluster;
use crate::elect;
use crate::reassign::{OngoingReassignment, ReassignmentTargets, moves, reassign};
use crate::table::counted;

/// The polling interval for reassignments in progress.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long to retry while brokers are unavailable, since they can restart during a reassignment.
const PATIENCE: Duration = Duration::from_mins(1);

/// How the execution of a plan ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PlanOutcome {
    Done,
    /// The user interrupted the plan, and its reassignments in progress were cancelled.
    Stopped,
}

/// Executes the planned moves.
pub(super) fn execute(
    cluster: &mut Cluster,
    survey: &ClusterSurvey,
    planned: &[PartitionMove],
    rate: u64,
    stop: &AtomicBool,
) -> anyhow::Result<PlanOutcome> {
    let (mut throttle, mut end) = (Throttle::of(rate), Ok(PlanOutcome::Done));
    let steps = steps(&survey.holdings, planned);
    for (number, step) in (1..).zip(&steps) {
        let bytes = units::bytes(step.iter().map(|one| one.bytes).sum());
        eprintln!("step {number} of {}: {}, {bytes}", steps.len(), counted(step.len(), "partition"));
        end = take(cluster, survey, step, &mut throttle, stop);
        if !matches!(end, Ok(PlanOutcome::Done)) {
            let back = step.iter().map(|one| (survey.places[one.input_index].clone(), None)).collect();
            take_back(cluster, &back)?;
            break;
        }
    }
    cluster.despite_interrupt(|cluster| patiently(cluster, |cluster| throttle.clear(cluster)))?;
    end
}

/// Executes one step of the plan and waits for it to complete.
fn take(
    cluster: &mut Cluster,
    survey: &ClusterSurvey,
    step: &[PartitionMove],
    throttle: &mut Throttle,
    stop: &AtomicBool,
) -> anyhow::Result<PlanOutcome> {
    let copies: Vec<ThrottledMove<'_>> =
        step.iter().filter(|one| one.bytes > 0).map(|one| copied(survey, one)).collect();
    patiently(cluster, |cluster| throttle.limit(cluster, &copies))?;
    let wanted: ReassignmentTargets = step
        .iter()
        .map(|one| (survey.places[one.input_index].clone(), Some(numbers(&one.replicas))))
        .collect();
    patiently(cluster, |cluster| reassign(cluster, &wanted))?;
    let is_ours = |place: &NamedPartition| wanted.contains_key(place);
    if wait_for_reassignments(cluster, stop, is_ours)? == PlanOutcome::Stopped {
        return Ok(PlanOutcome::Stopped);
    }
    // Elect the preferred leaders now, instead of waiting for the cluster's next leader rebalance.
    let places: Vec<NamedPartition> = wanted.into_keys().collect();
    patiently(cluster, |cluster| elect::prefer(cluster, &places))?;
    Ok(PlanOutcome::Done)
}

/// Waits until no partition that matches `is_meant` is being reassigned.
pub(super) fn wait_for_reassignments(
    cluster: &mut Cluster,
    stop: &AtomicBool,
    is_meant: impl Fn(&NamedPartition) -> bool,
) -> anyhow::Result<PlanOutcome> {
    loop {
        if stop.load(Ordering::Relaxed) {
            return Ok(PlanOutcome::Stopped);
        }
        let under_way: HashMap<NamedPartition, OngoingReassignment> = patiently(cluster, moves)?;
        if !under_way.keys().any(&is_meant) {
            return Ok(PlanOutcome::Done);
        }
        sleep(LOOK_EVERY);
    }
}

/// Cancels reassignments, so that the partitions keep their original replicas.
pub(super) fn take_back(cluster: &mut Cluster, wanted: &ReassignmentTargets) -> Result<(), ClientError> {
    cluster.despite_interrupt(|cluster| patiently(cluster, |cluster| reassign(cluster, wanted)))
}

/// Retries `ask` while brokers are unreachable or return retriable errors, until the command is interrupted.
pub(super) fn patiently<T>(
    cluster: &mut Cluster,
    mut ask: impl FnMut(&mut Cluster) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let retry = Retry::within(PATIENCE).every(LOOK_EVERY);
    loop {
        match ask(cluster) {
            Err(error) if error.is_retriable() && cluster.is_interrupted() => {
                return Err(ClientError::Interrupted);
            }
            Err(error) if error.is_retriable() && retry.wait() => {}
            result => return result,
        }
        cluster.rest();
        // This metadata request reconnects to any reachable broker.
        let _ = cluster.topics(Some(&[]));
    }
}

fn copied<'a>(survey: &'a ClusterSurvey, one: &PartitionMove) -> ThrottledMove<'a> {
    let ((topic, partition), holding) = (&survey.places[one.input_index], &survey.holdings[one.input_index]);
    let to = one.replicas.iter().copied().filter(|node| !holding.replicas.contains(node));
    ThrottledMove {
        topic,
        partition: *partition,
        from: numbers(&holding.replicas),
        to: to.map(|node| node.0).collect(),
    }
}

pub(super) fn numbers(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
