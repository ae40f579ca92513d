//! Selects the committed offsets that fit into one lag computation. Active groups displace less active ones.

use std::collections::BTreeMap;

use coordinator::group::GroupActivity;

use super::lag_report::{CommitLag, GroupLag, TopicLag};
use crate::node::context::limits::{GROUP_SERIES_BYTES_MAX, LAG_OFFSETS_MAX};

/// The offsets selected so far.
#[derive(Default)]
pub(super) struct LagSelection {
    topics: BTreeMap<GroupActivity, Vec<TopicLag>>,
    offsets: usize,
    name_bytes: usize,
    omitted: u64,
    omitted_live: u64,
}

impl LagSelection {
    /// Adds an offset. The offsets of one group and topic must be added consecutively.
    pub(super) fn add(&mut self, group: &str, activity: GroupActivity, topic: &str, commit: CommitLag) {
        let topics = self.topics.entry(activity).or_default();
        match topics.last_mut().filter(|last| last.group == group && last.topic == topic) {
            Some(last) => last.commits.push(commit),
            None => {
                self.name_bytes += group.len() + topic.len();
                topics.push(TopicLag {
                    group: group.into(),
                    activity,
                    topic: topic.into(),
                    commits: vec![commit],
                });
            }
        }
        self.offsets += 1;
        while self.offsets > LAG_OFFSETS_MAX || self.name_bytes > GROUP_SERIES_BYTES_MAX {
            self.omit_least_active();
        }
    }

    fn omit_least_active(&mut self) {
        let topics =
            self.topics.values_mut().rfind(|topics| !topics.is_empty()).expect("a limit is exceeded");
        let last = topics.last_mut().expect("the list is not empty");
        last.commits.pop();
        self.offsets -= 1;
        self.omitted += 1;
        self.omitted_live += u64::from(last.activity == GroupActivity::HasMembers);
        if last.commits.is_empty() {
            self.name_bytes -= last.group.len() + last.topic.len();
            topics.pop();
        }
    }

    /// Returns the selected offsets, with the most active groups first. Those groups therefore get the limited number
    /// of disk reads that finding a record's age may need.
    pub(super) fn finish(self) -> GroupLag {
        GroupLag {
            topics: self.topics.into_values().flatten().collect(),
            omitted: self.omitted,
            omitted_live: self.omitted_live,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_groups_displace_abandoned_ones_at_either_limit() {
        let commit =
            || CommitLag { partition: 0, committed: 0, share_state: None, lag: None, first_unread_ms: None };
        for (name_bytes, offsets) in [(1, LAG_OFFSETS_MAX), (GROUP_SERIES_BYTES_MAX - 1, 2)] {
            let (mut selection, abandoned) = (LagSelection::default(), "a".repeat(name_bytes));
            (0..offsets).for_each(|_| selection.add(&abandoned, GroupActivity::Idle, "t", commit()));
            selection.add("recent", GroupActivity::RecentCommit, "t", commit());
            selection.add("live", GroupActivity::HasMembers, "t", commit());
            let report = selection.finish();
            assert!(report.topics[0].group == "live" && report.topics[1].group == "recent");
            assert_eq!((report.omitted, report.omitted_live), (2, 0));
        }
    }
}
