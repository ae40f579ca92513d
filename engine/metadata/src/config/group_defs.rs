//! The table of group settings.

use super::def::{Def, Kind, Support, Synonym};

const ASSIGNED_AT_ONCE: Support = Support::NoEffect("group assignments are recomputed immediately");
const STICKY_ONLY: Support = Support::NoEffect("streams groups always use the sticky assignor");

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

/// The definitions of all group settings, sorted by name.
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
    Def::new("errors.deadletterqueue.copy.record.enable", Kind::Bool, Some("false"), "Whether a dead letter includes the key, value and headers of the original record."),
    Def::new("errors.deadletterqueue.topic.name", Kind::Text, Some(""), "The topic that receives the records that a share group rejects or fails to deliver. Empty means none."),
    kept("share.assignment.interval.ms", int(0), Some("1000"), named!("group.share.assignment.interval.ms"), ASSIGNED_AT_ONCE),
    Def::new("share.auto.offset.reset", Kind::Text, Some("latest"), "Where a share group starts in a topic that is new to it: latest, earliest, or by_duration: with an ISO 8601 duration."),
    Def::new("share.delivery.count.limit", int(2), Some("5"), "Maximum number of delivery attempts for a record.")
        .synonyms(named!("group.share.delivery.count.limit")),
    Def::new("share.heartbeat.interval.ms", int(1), Some("5000"), "The heartbeat interval of the share group's members.")
        .synonyms(named!("group.share.heartbeat.interval.ms")),
    Def::new("share.isolation.level", Kind::Choice(&["read_committed", "read_uncommitted"]), Some("read_uncommitted"), "Whether the share group receives records of open and aborted transactions."),
    Def::new("share.partition.max.record.locks", int(100), Some("2000"), "Maximum number of unfinished records that a share group has in flight in one partition.")
        .synonyms(named!("group.share.partition.max.record.locks")),
    Def::new("share.record.lock.duration.ms", int(1000), Some("30000"), "How long a member may hold a record before it is delivered again.")
        .synonyms(named!("group.share.record.lock.duration.ms")),
    Def::new("share.renew.acknowledge.enable", Kind::Bool, Some("true"), "Whether members may renew their record locks."),
    Def::new("share.session.timeout.ms", int(1), Some("45000"), "The session timeout of the share group's members.")
        .synonyms(named!("group.share.session.timeout.ms")),
    kept("streams.assignment.interval.ms", int(0), Some("1000"), named!("group.streams.assignment.interval.ms"), ASSIGNED_AT_ONCE),
    kept("streams.assignor.name", Kind::Text, Some("sticky"), named!("group.streams.assignors"), STICKY_ONLY),
    Def::new("streams.heartbeat.interval.ms", int(1), Some("5000"), "The streams group's heartbeat interval. Must be between group.streams.min.heartbeat.interval.ms and group.streams.max.heartbeat.interval.ms.")
        .synonyms(named!("group.streams.heartbeat.interval.ms")),
    Def::new("streams.initial.rebalance.delay.ms", int(0), Some("3000"), "How long an empty streams group waits for more members before it assigns tasks.")
        .synonyms(named!("group.streams.initial.rebalance.delay.ms")),
    Def::new("streams.num.standby.replicas", int(0), Some("0"), "Standby replicas for each stateful task. At most group.streams.max.standby.replicas.")
        .synonyms(named!("group.streams.num.standby.replicas")),
    Def::new("streams.rack.aware.assignment.tags", Kind::List(&[]), Some(""), "Client tags across which the replicas of a task are spread.")
        .synonyms(named!("group.streams.rack.aware.assignment.tags")),
    Def::new("streams.session.timeout.ms", int(1), Some("45000"), "The streams group's session timeout. Must be between group.streams.min.session.timeout.ms and group.streams.max.session.timeout.ms.")
        .synonyms(named!("group.streams.session.timeout.ms")),
];
