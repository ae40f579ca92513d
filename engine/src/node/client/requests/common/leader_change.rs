//! Commits a requested change that may replace leaders. Each item waits until its partition is
//! [drained](cluster::controller::DrainReports), and fails with its leader in place if the request times out first.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::{ControllerContext, Decision, DrainReports};
use wire::ErrorCode;

use super::partition_lookup;
use super::stepped_change::{StepDecision, change_in_steps, to_outcomes};
use crate::node::client::errors::ApiError;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// Returns one result per item. `partition_of` names an item's topic and partition.
pub(crate) async fn change_leaders<R: Runtime, I: Clone + Send + Sync + 'static>(
    core: &Rc<Core<R>>,
    timeout: ChangeTimeout,
    requested: Vec<Result<I, ApiError>>,
    partition_of: fn(&I) -> (&str, i32),
    decide: impl Fn(ControllerContext<'_>, &[I]) -> Decision<()> + Clone + Send + 'static,
) -> Vec<Result<(), ApiError>> {
    let began = core.monotonic();
    let cores = core.node.cores;
    let mut outcomes = Vec::with_capacity(requested.len());
    let mut pending = Vec::new();
    for (position, item) in requested.into_iter().enumerate() {
        outcomes.push(item.map(|valid| pending.push((position, valid))));
    }

    let mut reports = Arc::new(DrainReports::default());
    let mut time_left = timeout;
    loop {
        let decide = decide.clone();
        let step = move |catalog: &Catalog, items: &[I]| {
            let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
            postpone_undrained(catalog, &reports, decide(context, items), items.iter().map(partition_of))
        };
        let items = pending.iter().map(|(_, item)| Ok(item.clone())).collect();
        let results = change_in_steps(core, time_left, items, |_| 1, step).await;

        let mut undrained = Vec::new();
        for ((position, item), result) in std::mem::take(&mut pending).into_iter().zip(results) {
            match result {
                Ok(Some(key)) => {
                    undrained.push(key);
                    pending.push((position, item));
                }
                other => outcomes[position] = other.map(drop),
            }
        }
        if pending.is_empty() {
            return outcomes;
        }

        let drain = move |core: Rc<Core<R>>| core.liveness().clone().drain_on_request(undrained);
        reports = Arc::new(core.call(CoreId(0), drain).await);

        // A commit that began at the last moment would time out with an unknown outcome.
        let elapsed = core.monotonic().since(began);
        let has_margin = |left: &ChangeTimeout| left.duration() > timeout.duration() / 10;
        let Some(left) = timeout.left_after(elapsed).filter(has_margin) else { break };
        time_left = left;
    }

    for (position, _) in pending {
        let message = "the leader was kept, because its successor still lacks records that were acknowledged with \
                       acks=1; check the replicas with `ringlog partition describe`, and try again";
        outcomes[position] = Err((ErrorCode::RequestTimedOut, message.to_owned()));
    }
    outcomes
}

/// Removes the records that could lose acknowledged records. The result of such an item is the partition to drain.
fn postpone_undrained<'a>(
    catalog: &Catalog,
    reports: &DrainReports,
    Decision { mut records, replies }: Decision<()>,
    partitions: impl Iterator<Item = (&'a str, i32)>,
) -> StepDecision<Option<PartitionKey>> {
    let mut undrained = BTreeSet::new();
    records.retain(|record| {
        let key = reports.undrained(catalog.image(), record);
        undrained.extend(key);
        key.is_none()
    });

    let results = to_outcomes(replies).into_iter().zip(partitions).map(|(outcome, (topic, index))| {
        outcome?;
        let key = partition_lookup::find(catalog, topic, index).ok().map(|(key, _)| key);
        Ok(key.filter(|key| undrained.contains(key)))
    });
    (records, results.collect())
}
