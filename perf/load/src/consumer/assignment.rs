//! Decides which partitions a consumer reads, or which group it joins.

use std::rc::Rc;
use std::time::Duration;

use crate::check::{Checker, ReaderGroup};
use crate::group::member::{Member, MemberConfig};
use crate::group::positions::{Position, Positions};
use crate::group_plan::GroupPlan;
use crate::plan::Plan;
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

/// The settings and topics that the consumers of a group share.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) settings: GroupPlan,
    /// The indexes of the subscribed topics, in ascending order.
    pub(crate) topics: Rc<[usize]>,
}

impl ConsumerGroup {
    fn new(plan: &Plan, settings: GroupPlan) -> Rc<ConsumerGroup> {
        let topics = (0..plan.topics).filter(|topic| plan.subscribes(&settings, *topic)).collect();
        Rc::new(ConsumerGroup { settings, topics })
    }

    /// The groups of the plan, by index.
    pub(crate) fn all(plan: &Plan) -> Vec<Rc<ConsumerGroup>> {
        if plan.named_groups.is_empty() {
            return vec![ConsumerGroup::new(plan, plan.unnamed_group()); plan.groups];
        }
        plan.named_groups.iter().map(|group| ConsumerGroup::new(plan, group.clone())).collect()
    }

    /// An extra group that reads all topics at full speed, with manually assigned partitions.
    pub(crate) fn plain(plan: &Plan, members: usize) -> Rc<ConsumerGroup> {
        let settings = GroupPlan {
            members,
            membership: None,
            queue: None,
            processing_time: Duration::ZERO,
            ..plan.unnamed_group()
        };
        ConsumerGroup::new(plan, settings)
    }
}

/// A consumer's role, group and start offsets in the workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerAssignment<'a> {
    pub(crate) role: Role,
    pub(crate) group: &'a Rc<ConsumerGroup>,
    /// The index of the consumer's group among the groups with the same role.
    pub(crate) group_index: usize,
    /// The consumer's index in its group, which counts the consumers of all workers.
    pub(crate) index: usize,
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
            Role::Tail => ReaderGroup::Tail { index: self.group_index, skips_prepared: self.skips_prepared },
            Role::Again | Role::CatchUp | Role::CatchUpOnce => ReaderGroup::Repeat(self.group_index),
            Role::ReadBack => ReaderGroup::ReadBack,
        }
    }

    /// Returns the consumer's partitions and start offsets when partitions are assigned manually, without a group.
    pub(super) fn positions(&self, run: &RunContext, checker: &mut Checker) -> Positions {
        let members = self.group.settings.members;
        let partitions: Vec<usize> = if self.group.topics.len() == run.plan.topics {
            run.plan.assigned_to(self.index, members).collect()
        } else {
            run.plan.partitions_in(&self.group.topics).skip(self.index).step_by(members).collect()
        };

        let mut positions = Positions::default();
        for partition in partitions {
            let (offset, until) = (self.from[partition], self.until.map_or(i64::MAX, |ends| ends[partition]));
            if offset < until {
                let session = checker.assign(self.reader_group(), partition, offset, offset);
                positions.insert(partition, Position::new(session, offset, until));
            }
        }
        positions
    }

    /// The group member, if the consumer joins a real consumer group.
    pub(super) fn member(&self, run: &RunContext) -> Option<Member> {
        let plan = &run.plan;
        let settings = &self.group.settings;
        let membership = settings.membership?;
        let (prefix, topics, members): (_, Rc<[usize]>, _) = if membership.per_topic {
            let topics = plan.topics_of(self.index, settings.members);
            let members = (settings.members - self.index % plan.topics).div_ceil(plan.topics);
            (run.topics.name(topics.start), topics.collect(), members)
        } else {
            (plan.topic.as_str(), Rc::clone(&self.group.topics), settings.members)
        };

        let starts = plan.partitions_in(&topics).map(|partition| (partition, self.from[partition]));
        let origins = starts.filter(|(_, offset)| *offset > 0).collect();
        Some(Member::new(MemberConfig {
            membership,
            group_id: run.group_id(prefix, self.group_index),
            group_index: self.group_index,
            reader_group: self.reader_group(),
            index: self.index,
            members,
            is_round_robin: plan.profiles.is_some() && topics.len() > 1 && !membership.per_topic,
            topics,
            restarts: settings.restarts,
            origins,
        }))
    }
}
