//! The consumer groups of a plan. A plan either names its groups, or has identical groups that read all topics.

use std::time::Duration;

use super::plan::{FetchLimits, Membership, Plan, QueueSettings};

/// The maximum number of named groups, and of named topics. Each costs a histogram in every generator thread.
pub const NAMED_MAX: usize = 64;

/// The shortest time between two restarts in a group.
pub const RESTART_PERIOD_MIN: Duration = Duration::from_secs(1);

/// Periodic restarts of a group's members, one at a time and in turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restarts {
    /// The time between two restarts in the group.
    pub period: Duration,
    /// Whether a member commits before it leaves. Otherwise the records since its last commit are redelivered.
    pub commits: bool,
}

/// The settings of one consumer group.
#[derive(Clone, PartialEq, Debug)]
pub struct GroupPlan {
    /// A named group has its own row in the report.
    pub name: Option<String>,
    /// The names of the topic profiles that the group reads. Empty for all topics.
    pub topics: Vec<String>,
    /// The number of consumers over all workers.
    pub members: usize,
    /// Set if the members join a consumer group.
    pub membership: Option<Membership>,
    /// Set if the members join a share group.
    pub queue: Option<QueueSettings>,
    /// The members' fetch sizes and wait time.
    pub fetch: FetchLimits,
    /// The time that a member spends on each record, without using the CPU.
    pub processing_time: Duration,
    /// If not zero, the members start this long after the measurement begins.
    pub start_delay: Duration,
    /// Set if members restart during the measurement.
    pub restarts: Option<Restarts>,
}

impl GroupPlan {
    /// Whether the group reads as fast as the brokers deliver, so that any lag is the brokers' doing.
    #[must_use]
    pub fn is_steady(&self) -> bool {
        self.processing_time.is_zero() && self.start_delay.is_zero() && self.restarts.is_none()
    }

    /// The protocol, as a value of `--group-protocol`.
    #[must_use]
    pub fn protocol(&self) -> String {
        match (self.membership, self.queue) {
            (Some(membership), _) => membership.protocol.to_string(),
            (None, Some(_)) => "share".to_owned(),
            (None, None) => "none".to_owned(),
        }
    }
}

impl Plan {
    /// The settings of the groups of a plan that names none. Catch-up and read-back consumers use them too.
    #[must_use]
    pub fn unnamed_group(&self) -> GroupPlan {
        GroupPlan {
            name: None,
            topics: Vec::new(),
            members: self.consumers,
            membership: self.membership,
            queue: self.queue,
            fetch: self.fetch,
            processing_time: self.queue.map_or(Duration::ZERO, |queue| queue.processing_time),
            start_delay: Duration::ZERO,
            restarts: None,
        }
    }

    /// The number of consumers in all groups.
    #[must_use]
    pub fn total_consumers(&self) -> usize {
        if self.named_groups.is_empty() {
            return self.groups.saturating_mul(self.consumers);
        }
        self.named_groups.iter().map(|group| group.members).fold(0, usize::saturating_add)
    }

    /// Whether the run's own consumer figures include this group. They leave out groups that lag by design, unless
    /// all groups do.
    #[must_use]
    pub fn is_in_totals(&self, group: &GroupPlan) -> bool {
        group.is_steady() || !self.named_groups.iter().any(GroupPlan::is_steady)
    }

    /// The number of groups for which [`Plan::is_in_totals`] holds.
    #[must_use]
    pub fn groups_in_totals(&self) -> usize {
        if self.named_groups.is_empty() {
            return self.groups;
        }
        self.named_groups.iter().filter(|group| self.is_in_totals(group)).count()
    }

    /// The name that the profile of a topic gives it.
    #[must_use]
    pub fn profile_name(&self, topic: usize) -> Option<&str> {
        self.profiles.as_ref()?.topics().get(topic)?.name.as_deref()
    }

    /// The index and name of each named topic.
    pub fn named_topics(&self) -> impl Iterator<Item = (usize, &str)> {
        let topics = self.profiles.iter().flat_map(|profiles| profiles.topics()).enumerate();
        topics.filter_map(|(index, topic)| Some((index, topic.name.as_deref()?)))
    }

    /// The names of the groups and topics that have their own rows in the report.
    pub fn row_names(&self) -> impl Iterator<Item = &str> {
        let groups = self.named_groups.iter().filter_map(|group| group.name.as_deref());
        groups.chain(self.named_topics().map(|(_, name)| name))
    }

    /// Whether a group reads the topic with this index.
    #[must_use]
    pub fn subscribes(&self, group: &GroupPlan, topic: usize) -> bool {
        let name = self.profile_name(topic);
        group.topics.is_empty() || group.topics.iter().any(|wanted| Some(wanted.as_str()) == name)
    }

    /// Whether the named groups leave a topic unread, so that the data check must read it after the load.
    pub(super) fn has_unread_topic(&self) -> bool {
        let is_read = |topic| self.named_groups.iter().any(|group| self.subscribes(group, topic));
        !self.named_groups.is_empty() && !(0..self.topics).all(is_read)
    }

    /// Replaces the groups by consumers that read all topics at full speed and need no coordinator. Returns whether
    /// that changed the plan.
    pub fn remove_group_settings(&mut self) -> bool {
        let had_settings = self.membership.is_some() || self.queue.is_some() || !self.named_groups.is_empty();
        self.membership = None;
        self.queue = None;
        self.named_groups.clear();
        had_settings
    }
}
