//! The results of a consumer lag computation.

use coordinator::group::GroupActivity;
use coordinator::share::ShareSnapshot;

/// A group's committed offset and lag in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommitLag {
    /// The partition index.
    pub partition: i32,
    /// The offset of the next record that the group reads, or a share group's start offset.
    pub committed: i64,
    /// A share group's state for the partition, which is kept until the lag is computed. Acknowledged and archived
    /// records do not count as lag.
    pub share_state: Option<Box<ShareSnapshot>>,
    /// The number of unread offsets, or `None` if no in-sync replica could be queried.
    pub lag: Option<i64>,
    /// The timestamp of the first unread record in Unix milliseconds, or `None` if there is none or it is unknown.
    pub first_unread_ms: Option<i64>,
}

impl CommitLag {
    /// The age of the first unread record at `now_ms`, if known. It is zero if there is no lag.
    #[must_use]
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        if self.lag? == 0 { Some(0) } else { Some(now_ms.saturating_sub(self.first_unread_ms?).max(0)) }
    }
}

/// A group's committed offsets in one topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicLag {
    /// The group.
    pub group: String,
    /// How active the group is. More active groups take precedence when the report reaches its size limit.
    pub activity: GroupActivity,
    /// The topic.
    pub topic: String,
    /// The committed offsets, in partition order.
    pub commits: Vec<CommitLag>,
}

impl TopicLag {
    /// The total lag of the partitions whose lag is known.
    #[must_use]
    pub fn total(&self) -> i64 {
        self.commits.iter().filter_map(|commit| commit.lag).fold(0, i64::saturating_add)
    }

    /// The number of partitions whose lag is unknown.
    #[must_use]
    pub fn unknown(&self) -> usize {
        self.commits.iter().filter(|commit| commit.lag.is_none()).count()
    }

    /// The greatest known age of an unread record at `now_ms`.
    #[must_use]
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        // Ignore the partitions without lag. Their age of zero would otherwise be reported when the ages of all
        // lagging partitions are unknown.
        let mut lagging = self.commits.iter().filter(|commit| commit.lag != Some(0)).peekable();
        if lagging.peek().is_none() {
            return Some(0);
        }
        lagging.filter_map(|commit| commit.age_ms(now_ms)).max()
    }
}

/// The lag of the groups that one core coordinates.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct GroupLag {
    /// The lag by group and topic.
    pub topics: Vec<TopicLag>,
    /// The number of committed offsets omitted because of the [limits](crate::node::context::limits::LAG_OFFSETS_MAX).
    pub omitted: u64,
    /// How many of the `omitted` offsets belong to groups that have members.
    pub omitted_live: u64,
}
