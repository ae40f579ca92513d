//! A plan, step by step, until it is done or somebody stops it. Either way nothing is left on its way, and no limit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use base::NodeId;
use client::ClientError;
use client::metadata::NamedPartition;
use client::retry::Retry;
use cluster::controller::balance::{PartitionMove, steps};
use perf::report::units;

use super::survey::ClusterSurvey;
use super::throttle::{Throttle, ThrottledMove};
use crate::cli::cluster::Cluster;
use crate::cli::elect;
use crate::cli::reassign::{OngoingReassignment, ReassignmentTargets, moves, reassign};
use crate::cli::table::counted;

/// How often the cluster is asked what is on its way.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Brokers come and go while replicas move: for so long nobody has to answer.
const PATIENCE: Duration = Duration::from_mins(1);

/// How it ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PlanOutcome {
    Done,
    /// Somebody wished so: what was under way is taken back.
    Stopped,
}

/// Makes the moves.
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
    patiently(cluster, |cluster| throttle.clear(cluster))?;
    end
}

/// One step, to its end.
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
    if until_still(cluster, stop, is_ours)? == PlanOutcome::Stopped {
        return Ok(PlanOutcome::Stopped);
    }
    // Whoever should lead does so now, not when the cluster looks for such the next time.
    let places: Vec<NamedPartition> = wanted.into_keys().collect();
    patiently(cluster, |cluster| elect::prefer(cluster, &places))?;
    Ok(PlanOutcome::Done)
}

/// Waits until none of these is on its way.
pub(super) fn until_still(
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

/// Has partitions stay where they were.
pub(super) fn take_back(cluster: &mut Cluster, wanted: &ReassignmentTargets) -> Result<(), ClientError> {
    patiently(cluster, |cluster| reassign(cluster, wanted))
}

/// Asks again while brokers are out of reach or say that they will answer later.
pub(super) fn patiently<T>(
    cluster: &mut Cluster,
    mut ask: impl FnMut(&mut Cluster) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let retry = Retry::within(PATIENCE).every(LOOK_EVERY);
    loop {
        match ask(cluster) {
            Err(error) if error.is_retriable() && retry.wait() => {}
            result => return result,
        }
        cluster.rest();
        // It connects to whoever answers.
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
