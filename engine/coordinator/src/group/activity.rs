//! Ranks groups by their use, so that abandoned groups cannot displace live ones from the lag metrics.

use base::WallMs;

use super::coordinator::Coordinator;

/// How long a group counts as active after its last commit. This is long enough for a lag alert to fire after all its
/// consumers have crashed.
const RECENT_COMMIT_MS: i64 = 60 * 60 * 1000;

/// How much a group is in use, most active first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum GroupActivity {
    /// The group has members.
    HasMembers,
    /// The group has committed offsets within the last hour. This covers consumers that assign their own partitions,
    /// which are never group members.
    RecentCommit,
    /// The group may be abandoned.
    Idle,
}

impl Coordinator {
    /// How much a group is in use.
    #[must_use]
    pub fn activity(&self, name: &str, now: WallMs) -> GroupActivity {
        let since = now.0.saturating_sub(RECENT_COMMIT_MS);
        match self.groups.get(name) {
            Some(group) if !group.is_empty() => GroupActivity::HasMembers,
            Some(group) if group.offsets.values().any(|commit| commit.timestamp > since) => {
                GroupActivity::RecentCommit
            }
            _ => GroupActivity::Idle,
        }
    }
}
