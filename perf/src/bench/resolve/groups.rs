//! Resolves the named consumer groups, whose absent keys take the values of the load options.

use std::time::Duration;

use load::group_plan::{GroupPlan, Restarts};
use load::plan::{FetchLimits, Membership, Plan, QueueSettings};
use report::run::data::Origin;
use text::quantity::{Bytes, DurationArg};

use super::{COMMIT_INTERVAL, MAX_POLL_RECORDS, OptionResolver};
use crate::bench::load_options::GroupProtocolArg;
use crate::bench::named_group::{self, GroupArg};

/// Gives the plan its named groups, if the load has any.
pub(super) fn apply(p: &mut OptionResolver<'_>, plan: &mut Plan) {
    let origin = if p.flags.group.is_empty() { Origin::Workload } else { Origin::Flag };
    for mut arg in named_group::given(p.flags, p.file).iter().cloned() {
        if origin == Origin::Workload {
            arg = p.file.properties.as_deref().into_iter().chain([p.flags]).fold(arg, GroupArg::without);
        }
        let arg = with_load_options(arg, p);
        p.note("group", &arg, origin);
        plan.named_groups.push(group_plan(arg, plan));
    }

    if !plan.named_groups.is_empty() {
        plan.groups = plan.named_groups.len();
        plan.membership = None;
        plan.queue = None;
    }
}

/// Fills in the keys that depend on the protocol, because the report's settings lack the load options that the load's
/// own protocol does not use.
fn with_load_options(arg: GroupArg, p: &OptionResolver<'_>) -> GroupArg {
    fn value<T>(given: Option<(T, Origin)>) -> Option<T> {
        given.map(|(value, _)| value)
    }

    let protocol =
        arg.protocol.or(value(p.given(|k| &k.group_protocol))).unwrap_or(GroupProtocolArg::Classic);
    let commits = protocol.protocol().is_some();
    let is_share = protocol == GroupProtocolArg::Share;
    GroupArg {
        protocol: Some(protocol),
        commit_interval: arg.commit_interval.or(value(p.given(|k| &k.commit_interval))).filter(|_| commits),
        max_poll_records: arg
            .max_poll_records
            .or(value(p.given(|k| &k.max_poll_records)))
            .filter(|_| is_share),
        release_fraction: arg
            .release_fraction
            .or(value(p.given(|k| &k.release_fraction)))
            .filter(|_| is_share),
        processing_time: arg.processing_time.or(value(p.given(|k| &k.processing_time))),
        ..arg
    }
}

fn group_plan(arg: GroupArg, plan: &Plan) -> GroupPlan {
    let time = |time: Option<DurationArg>| time.map_or(Duration::ZERO, |time| time.0);
    let processing_time = time(arg.processing_time);
    let membership = arg.protocol.and_then(GroupProtocolArg::protocol).map(|protocol| Membership {
        protocol,
        commit_interval: arg.commit_interval.map_or(COMMIT_INTERVAL, |interval| interval.0),
        per_topic: false,
    });
    let queue = (arg.protocol == Some(GroupProtocolArg::Share)).then(|| QueueSettings {
        processing_time,
        max_poll_records: arg.max_poll_records.unwrap_or(MAX_POLL_RECORDS),
        release_fraction: arg.release_fraction.map_or(0.0, |fraction| fraction.0),
    });
    let commits = arg.commit_on_restart.unwrap_or(true);

    GroupPlan {
        members: arg.members.unwrap_or(plan.consumers),
        membership,
        queue,
        fetch: fetch_limits(&arg, plan.fetch),
        processing_time,
        start_delay: time(arg.start_delay),
        restarts: arg.restart_every.map(|period| Restarts { period: period.0, commits }),
        topics: arg.topics.unwrap_or_default(),
        name: Some(arg.name),
    }
}

/// Resolves a group's fetch limits. Either size alone keeps the load's other size from undercutting it.
fn fetch_limits(arg: &GroupArg, load: FetchLimits) -> FetchLimits {
    let bytes = |size: Option<Bytes>| size.map(|size| size.0 as usize);
    let max_bytes = bytes(arg.fetch_max_bytes);
    let partition_max_bytes = bytes(arg.max_partition_fetch_bytes);
    FetchLimits {
        max_bytes: max_bytes.unwrap_or(load.max_bytes.max(partition_max_bytes.unwrap_or(0))),
        partition_max_bytes: partition_max_bytes.or(max_bytes).unwrap_or(load.partition_max_bytes),
        min_bytes: bytes(arg.fetch_min_bytes).unwrap_or(load.min_bytes),
        max_wait: arg.fetch_max_wait.map_or(load.max_wait, |wait| wait.0),
    }
}
