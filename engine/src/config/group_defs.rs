//! The table of group settings.

use super::def::{Def, Kind, Support, Synonym};

const ASSIGNED_AT_ONCE: Support = Support::NoEffect("group assignments are recomputed immediately");
const SHARE_GROUPS: Support = Support::NoEffect("share groups are not supported");
const STREAMS_GROUPS: Support = Support::NoEffect("streams groups are not supported");

const fn kept(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    synonyms: &'static [Synonym],
    why: Support,
) -> Def {
    Def::new(name, kind, default, "").synonyms(synonyms).support(why)
}

const fn int(least: i32) -> Kind {
    Kind::Int(least, i32::MAX)
}

macro_rules! named {
    ($name:literal) => {
        &[Synonym { name: $name, scale: 1 }]
    };
}

/// Every setting of a group, by name.
#[rustfmt::skip]
pub static DEFS: &[Def] = &[
    Def::new(
        "consumer.assignment.interval.ms",
        int(0),
        Some("1000"),
        "Minimum time between two assignments in the consumer group protocol (KIP-848).",
    )
    .synonyms(named!("group.consumer.assignment.interval.ms"))
    .support(ASSIGNED_AT_ONCE),
    Def::new(
        "consumer.heartbeat.interval.ms",
        int(1),
        Some("5000"),
        "The group's heartbeat interval in the consumer group protocol (KIP-848). Must be between \
         group.consumer.min.heartbeat.interval.ms and group.consumer.max.heartbeat.interval.ms.",
    )
    .synonyms(named!("group.consumer.heartbeat.interval.ms")),
    Def::new(
        "consumer.session.timeout.ms",
        int(1),
        Some("45000"),
        "The group's session timeout in the consumer group protocol (KIP-848). Must be between \
         group.consumer.min.session.timeout.ms and group.consumer.max.session.timeout.ms.",
    )
    .synonyms(named!("group.consumer.session.timeout.ms")),
    kept("errors.deadletterqueue.copy.record.enable", Kind::Bool, Some("false"), &[], SHARE_GROUPS),
    kept("errors.deadletterqueue.topic.name", Kind::Text, Some(""), &[], SHARE_GROUPS),
    kept("share.assignment.interval.ms", int(0), Some("1000"), named!("group.share.assignment.interval.ms"), SHARE_GROUPS),
    kept("share.auto.offset.reset", Kind::Text, Some("latest"), &[], SHARE_GROUPS),
    kept("share.delivery.count.limit", int(2), Some("5"), named!("group.share.delivery.count.limit"), SHARE_GROUPS),
    kept("share.heartbeat.interval.ms", int(1), Some("5000"), named!("group.share.heartbeat.interval.ms"), SHARE_GROUPS),
    kept("share.isolation.level", Kind::Choice(&["read_committed", "read_uncommitted"]), Some("read_uncommitted"), &[], SHARE_GROUPS),
    kept("share.partition.max.record.locks", int(100), Some("2000"), named!("group.share.partition.max.record.locks"), SHARE_GROUPS),
    kept("share.record.lock.duration.ms", int(1000), Some("30000"), named!("group.share.record.lock.duration.ms"), SHARE_GROUPS),
    kept("share.renew.acknowledge.enable", Kind::Bool, Some("true"), &[], SHARE_GROUPS),
    kept("share.session.timeout.ms", int(1), Some("45000"), named!("group.share.session.timeout.ms"), SHARE_GROUPS),
    kept("streams.assignment.interval.ms", int(0), Some("1000"), named!("group.streams.assignment.interval.ms"), STREAMS_GROUPS),
    kept("streams.assignor.name", Kind::Text, Some("sticky"), named!("group.streams.assignors"), STREAMS_GROUPS),
    kept("streams.heartbeat.interval.ms", int(1), Some("5000"), named!("group.streams.heartbeat.interval.ms"), STREAMS_GROUPS),
    kept("streams.initial.rebalance.delay.ms", int(0), Some("3000"), named!("group.streams.initial.rebalance.delay.ms"), STREAMS_GROUPS),
    kept("streams.num.standby.replicas", int(0), Some("0"), named!("group.streams.num.standby.replicas"), STREAMS_GROUPS),
    kept("streams.rack.aware.assignment.tags", Kind::List(&[]), Some(""), named!("group.streams.rack.aware.assignment.tags"), STREAMS_GROUPS),
    kept("streams.session.timeout.ms", int(1), Some("45000"), named!("group.streams.session.timeout.ms"), STREAMS_GROUPS),
];
