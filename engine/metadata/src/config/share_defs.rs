//! The table of broker settings for share groups.

use super::def::{Def, Kind};

const POSITIVE: Kind = Kind::Int(1, i32::MAX);

#[rustfmt::skip]
pub(super) const DEFS: &[Def] = &[
    Def::new("errors.deadletterqueue.auto.create.topics.enable", Kind::Bool, Some("false"), "Whether the broker creates a share group's missing dead-letter topic."),
    Def::new("errors.deadletterqueue.topic.name.prefix", Kind::Text, Some("dlq."), "Required prefix of dead-letter topic names. Empty permits any name."),
    Def::new("group.share.delivery.count.limit", Kind::Int(2, 10), Some("5"), "Maximum number of delivery attempts for a record in a share group.").fixed(),
    Def::new("group.share.heartbeat.interval.ms", POSITIVE, Some("5000"), "Default heartbeat interval of share group members.").fixed(),
    Def::new("group.share.max.delivery.count.limit", Kind::Int(5, 25), Some("10"), "Highest share.delivery.count.limit that a group may set.").fixed(),
    Def::new("group.share.max.heartbeat.interval.ms", POSITIVE, Some("15000"), "Highest share.heartbeat.interval.ms that a group may set.").fixed(),
    Def::new("group.share.max.partition.max.record.locks", Kind::Int(2_000, 10_000), Some("4000"), "Highest share.partition.max.record.locks that a group may set.").fixed(),
    Def::new("group.share.max.record.lock.duration.ms", Kind::Int(30_000, 3_600_000), Some("60000"), "Highest share.record.lock.duration.ms that a group may set.").fixed(),
    Def::new("group.share.max.session.timeout.ms", POSITIVE, Some("60000"), "Highest share.session.timeout.ms that a group may set.").fixed(),
    Def::new("group.share.max.share.sessions", POSITIVE, Some("2000"), "Maximum number of share sessions on a broker.").fixed(),
    Def::new("group.share.max.size", Kind::Int(1, 1_000), Some("200"), "Maximum number of members in a share group.").fixed(),
    Def::new("group.share.min.delivery.count.limit", Kind::Int(2, 5), Some("2"), "Lowest share.delivery.count.limit that a group may set.").fixed(),
    Def::new("group.share.min.heartbeat.interval.ms", POSITIVE, Some("5000"), "Lowest share.heartbeat.interval.ms that a group may set.").fixed(),
    Def::new("group.share.min.partition.max.record.locks", Kind::Int(100, 2_000), Some("100"), "Lowest share.partition.max.record.locks that a group may set.").fixed(),
    Def::new("group.share.min.record.lock.duration.ms", Kind::Int(1_000, 30_000), Some("15000"), "Lowest share.record.lock.duration.ms that a group may set.").fixed(),
    Def::new("group.share.min.session.timeout.ms", POSITIVE, Some("45000"), "Lowest share.session.timeout.ms that a group may set.").fixed(),
    Def::new("group.share.partition.max.record.locks", Kind::Int(100, 10_000), Some("2000"), "Maximum number of unfinished records that a share group has in flight in one partition.").fixed(),
    Def::new("group.share.record.lock.duration.ms", Kind::Int(1000, 3_600_000), Some("30000"), "How long a share group locks an acquired record.").fixed(),
    Def::new("group.share.session.timeout.ms", POSITIVE, Some("45000"), "Default session timeout of share group members.").fixed(),
];
