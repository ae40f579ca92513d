//! Decides which partitions a consumer reads, or which group it joins.

use std::time::Duration;

use crate::check::{Checker, ReaderGroup};
use crate::group::member::{Member, MemberConfig};
use crate::group::positions::{Position, Positions};
use crate::run::RunContext;

/// A consumer's purpose, which determines what it measures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// Reads while the producers run, and measures throughput and end-to-end latency.
    Tail,
    /// Repeatedly reads the records written before the load, and measures throughput and fetch latency.
    Again,
    /// Repeatedly reads the records written before the load while the producers run. Its throughput is reported
    /// separately.
    CatchUp,
    /// Like `CatchUp`, but stops after one pass.
    CatchUpOnce,
    /// Reads all records once the load has ended, only for the data check.
    ReadBack,
}

impl Role {
    pub(crate) fn catches_up(self) -> bool {
        matches!(self, Role::CatchUp | Role::CatchUpOnce)
    }

    /// Whether the consumer reads only the records that were written before the load.
    pub(crate) fn reads_preload(self) -> bool {
        self == Role::Again || self.catches_up()
    }
}

/// A consumer's role, group and start offsets in the workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerAssignment<'a> {
    pub(crate) role: Role,
    /// The index of the consumer's group among the groups with the same role.
    pub(crate) group: usize,
    /// The consumer's index in its group. This index and the group size `of` count the consumers of all workers.
    pub(crate) index: usize,
    pub(crate) of: usize,
    /// The start offset of each partition.
    pub(crate) from: &'a [i64],
    /// Whether `from` is after the records that were written before the load.
    pub(crate) skips_prepared: bool,
    /// For a consumer that reads the same records repeatedly, the offset in each partition at which it returns to
    /// `from`.
    pub(crate) until: Option<&'a [i64]>,
    /// Simulated network latency in each direction.
    pub(crate) one_way: Duration,
}

impl ConsumerAssignment<'_> {
    pub(super) fn reader_group(&self) -> ReaderGroup {
        match self.role {
            Role::Tail => ReaderGroup::Tail { index: self.group, skips_prepared: self.skips_prepared },
            Role::Again | Role::CatchUp | Role::CatchUpOnce => ReaderGroup::Repeat(self.group),
            Role::ReadBack => ReaderGroup::ReadBack,
        }
    }

    /// Returns the consumer's partitions and start offsets when partitions are assigned manually, without a group.
    pub(super) fn positions(&self, run: &RunContext, checker: &mut Checker) -> Positions {
        let mut positions = Positions::default();
        for partition in run.plan.assigned_to(self.index, self.of) {
            let (offset, until) = (self.from[partition], self.until.map_or(i64::MAX, |ends| ends[partition]));
            if offset < until {
                let session = checker.assign(self.reader_group(), partition, offset, offset);
                positions.insert(partition, Position { session, offset, until });
            }
        }
        positions
    }

    /// The group member, if the plan uses real consumer groups.
    pub(super) fn member(&self, run: &RunContext) -> Option<Member> {
        let plan = &run.plan;
        let membership = plan.membership.filter(|_| self.role == Role::Tail)?;
        let (prefix, topics, members) = if membership.per_topic {
            let topics = plan.topics_of(self.index, self.of);
            (
                run.topics.name(topics.start),
                topics,
                (self.of - self.index % plan.topics).div_ceil(plan.topics),
            )
        } else {
            (plan.topic.as_str(), 0..plan.topics, self.of)
        };
        let partitions = plan.partition_range(topics.clone());
        Some(Member::new(MemberConfig {
            membership,
            group_id: run.group_id(prefix, self.group),
            reader_group: self.reader_group(),
            index: self.index,
            members,
            topics,
            is_round_robin: plan.profiles.is_some() && plan.topics > 1 && !membership.per_topic,
            origins: partitions.map(|p| (p, self.from[p])).filter(|(_, offset)| *offset > 0).collect(),
        }))
    }
}
