//! Commits the items of a wide request as several metadata changes.
//!
//! Core 0 decides a change without yielding, and the change must fit into one append to the metadata log. Between two
//! steps, other clients and the controller get their turn.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use cluster::controller::{ControllerContext, ControllerError, Decision};
use metadata::storage::FRAME_BYTES_MAX;
use metadata::{MetadataRecord, encode_records};
use wire::ErrorCode;

use crate::node::client::errors::{self, ApiError};
use crate::node::context::catalog::Catalog;
use crate::node::context::limits::{CHANGE_COST_MAX, TOPICS_PER_CHANGE_MAX};
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// The most encoded records in one step. The rest of the append is left for the replicas' log directories, which are
/// assigned after the decision.
const STEP_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;

/// The records of one step, and a result for each of its items.
pub(crate) type StepDecision<T> = (Vec<MetadataRecord>, Vec<Result<T, ApiError>>);

/// Returns the cost of changing one topic and that many of its partitions.
pub(crate) fn topic_cost(partitions: usize) -> usize {
    partitions.clamp(CHANGE_COST_MAX / TOPICS_PER_CHANGE_MAX, CHANGE_COST_MAX)
}

/// Refuses all items that share a key. The controller would not notice duplicates in different steps.
pub(crate) fn refuse_duplicates<I, K: Ord>(
    items: &mut [Result<I, ApiError>],
    kind: &str,
    key: impl Fn(&I) -> Option<K>,
) {
    let mut first_positions = BTreeMap::new();
    let mut duplicates = Vec::new();
    for (position, item) in items.iter().enumerate() {
        let Some(key) = item.as_ref().ok().and_then(&key) else { continue };
        let first = *first_positions.entry(key).or_insert(position);
        if first != position {
            duplicates.extend([first, position]);
        }
    }

    for position in duplicates {
        items[position] = Err((ErrorCode::InvalidRequest, format!("duplicate {kind} in the request")));
    }
}

/// Converts the controller's results to Kafka's errors.
pub(crate) fn to_outcomes<T>(replies: Vec<Result<T, ControllerError>>) -> Vec<Result<T, ApiError>> {
    let to_error = |refusal: ControllerError| (errors::from_rejection(&refusal), refusal.message);
    replies.into_iter().map(|reply| reply.map_err(to_error)).collect()
}

/// Like [`change_in_steps`], for a decision of the controller.
pub(crate) async fn decide_in_steps<R: Runtime, I: Send + Sync + 'static, T: Send + 'static>(
    core: &Rc<Core<R>>,
    timeout: ChangeTimeout,
    requested: Vec<Result<I, ApiError>>,
    cost: impl Fn(&I) -> usize,
    decide: impl Fn(ControllerContext<'_>, &[I]) -> Decision<T> + Clone + Send + 'static,
) -> Vec<Result<T, ApiError>> {
    let cores = core.node.cores;
    let decide = move |catalog: &Catalog, items: &[I]| {
        let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = decide(context, items);
        (decision.records, to_outcomes(decision.replies))
    };
    change_in_steps(core, timeout, requested, cost, decide).await
}

/// Like [`decide_in_steps`], but commits nothing. Each step sees the earlier ones in a private copy of the metadata, so
/// that limits and name collisions give the results of the real request.
pub(crate) async fn validate_in_steps<R: Runtime, I, T>(
    core: &Rc<Core<R>>,
    timeout: ChangeTimeout,
    requested: Vec<Result<I, ApiError>>,
    cost: impl Fn(&I) -> usize,
    decide: impl Fn(ControllerContext<'_>, &[I]) -> Decision<T>,
) -> Vec<Result<T, ApiError>> {
    let mut items = Vec::new();
    let checks: Vec<_> = requested.into_iter().map(|item| item.map(|valid| items.push(valid))).collect();
    if items.is_empty() {
        return merge(checks, Vec::new());
    }

    let began = core.monotonic();
    let current =
        core.metadata.change_metadata_within(timeout, |catalog| (Vec::new(), catalog.image().clone()));
    let mut image = match current.await {
        Ok(image) => image,
        Err(error) => {
            return merge(checks, items.iter().map(|_| Err(errors::from_control_error(&error))).collect());
        }
    };

    let mut outcomes = Vec::with_capacity(items.len());
    loop {
        let work = core.begin_work();
        let (rest, catalog) = (&items[outcomes.len()..], core.catalog());
        let context = ControllerContext { image: &image, settings: catalog.broker(), cores: core.node.cores };
        let decision = decide(context, &rest[..step_length(rest.iter().map(&cost))]);
        outcomes.extend(to_outcomes(decision.replies));

        if outcomes.len() == items.len() || timeout.left_after(core.monotonic().since(began)).is_none() {
            outcomes.resize_with(items.len(), || Err(not_attempted(ErrorCode::RequestTimedOut)));
            return merge(checks, outcomes);
        }
        for record in &decision.records {
            image.apply(record).expect("the controller decided it for this image");
        }
        core.end_work(work).await;
    }
}

/// Commits the items in order, and returns a result for each. Items that are already errors are passed through.
///
/// `cost` is an item's part of [`CHANGE_COST_MAX`]. All steps share the `timeout`. If it expires or a step fails, no
/// later item is attempted, so an item can rely on the steps before it.
pub(crate) async fn change_in_steps<R: Runtime, I: Send + Sync + 'static, T: Send + 'static>(
    core: &Rc<Core<R>>,
    timeout: ChangeTimeout,
    requested: Vec<Result<I, ApiError>>,
    cost: impl Fn(&I) -> usize,
    decide: impl Fn(&Catalog, &[I]) -> StepDecision<T> + Clone + Send + 'static,
) -> Vec<Result<T, ApiError>> {
    let mut items = Vec::new();
    let checks: Vec<_> = requested.into_iter().map(|item| item.map(|valid| items.push(valid))).collect();
    let items = Arc::new(items);

    let mut outcomes = Vec::with_capacity(items.len());
    let mut count_max = usize::MAX;
    let (began, mut time_left) = (core.monotonic(), Some(timeout));
    while outcomes.len() < items.len() {
        let Some(step_timeout) = time_left else {
            outcomes.resize_with(items.len(), || Err(not_attempted(ErrorCode::RequestTimedOut)));
            break;
        };
        let start = outcomes.len();
        let end = start + step_length(items[start..].iter().take(count_max).map(&cost));

        let (shared, decide) = (items.clone(), decide.clone());
        let step = move |catalog: &Catalog| decide_fitting(&shared[start..end], |step| decide(catalog, step));
        match core.metadata.change_metadata_within(step_timeout, step).await {
            Ok(decided) => {
                // The following items are probably as large, so a much longer step would be decided in vain.
                let was_shortened = decided.len() < end - start;
                count_max = if was_shortened { decided.len() } else { count_max.saturating_mul(2) };
                outcomes.extend(decided);
            }
            Err(error) => {
                let error = errors::from_control_error(&error);
                outcomes.resize_with(end, || Err(error.clone()));
                outcomes.resize_with(items.len(), || Err(not_attempted(error.0)));
            }
        }
        time_left = timeout.left_after(core.monotonic().since(began));
    }

    merge(checks, outcomes)
}

/// Gives each item that passed its check the next outcome.
fn merge<T>(
    checks: Vec<Result<(), ApiError>>,
    outcomes: Vec<Result<T, ApiError>>,
) -> Vec<Result<T, ApiError>> {
    let mut outcomes = outcomes.into_iter();
    let outcome = |check: Result<(), ApiError>| check.and_then(|()| outcomes.next().expect("one per item"));
    checks.into_iter().map(outcome).collect()
}

/// Returns the error for the items after the last step that was attempted.
pub(crate) fn not_attempted(code: ErrorCode) -> ApiError {
    (code, "not attempted, because the preceding items failed or used up the request's timeout".to_owned())
}

/// Returns how many items form the next step, which is at least one.
fn step_length(costs: impl Iterator<Item = usize>) -> usize {
    let mut total = 0;
    let fitting = costs.take_while(|&cost| {
        total += cost.max(1);
        total <= CHANGE_COST_MAX
    });
    fitting.count().max(1)
}

/// Decides a prefix of `items` whose records fit into one step.
fn decide_fitting<I, T>(mut items: &[I], decide: impl Fn(&[I]) -> StepDecision<T>) -> StepDecision<T> {
    loop {
        let (records, outcomes) = decide(items);
        assert_eq!(outcomes.len(), items.len(), "a decision has one result per item");

        if items.len() == 1 || encode_records(&records).len() <= STEP_BYTES_MAX {
            return (records, outcomes);
        }
        items = &items[..items.len() / 2];
    }
}
