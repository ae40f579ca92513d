//! The interface of *managed* groups, whose assignment the coordinator computes: consumer, share and streams groups.
//!
//! A request is evaluated against a group's durable state and yields a [`Step`]. The coordinator appends the step's
//! records and applies its changes once they are durable. Replay applies the same changes.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{Instant, WallMs};
use metadata::config::GroupSettings;
use metadata::security::Authorizer;
use metadata::{Image, Position};

use super::consumer::Patterns;
use super::limits::{GROUP_ID_BYTES_MAX, MEMBER_ID_BYTES_MAX, METADATA_REFRESH};
use super::request::OffsetCommitRequest;
use super::response::{GroupError, GroupRejection, GroupResponse};
use super::sessions::{Revocation, Sessions};
use super::timers::Timers;
use crate::budget::BudgetCharge;

/// The epoch of a new group's empty assignment. As in Kafka, the first computed assignment has the next epoch.
pub(crate) const INITIAL_EPOCH: i32 = 1;

/// Returns the group epoch that follows `epoch`. The argument is 0 for a group that is being created.
pub(crate) fn next_group_epoch(epoch: i32) -> i32 {
    epoch.max(INITIAL_EPOCH).saturating_add(1)
}

/// A key and a value of `__consumer_offsets`. A tombstone has no value.
pub(crate) type Record = (Vec<u8>, Option<Vec<u8>>);

/// The inputs for computing a group update, other than the group and the request.
pub(crate) struct StepContext<'a> {
    pub(crate) group_id: &'a str,
    pub(crate) image: &'a Image,
    pub(crate) authorizer: Option<&'a Authorizer>,
    pub(crate) patterns: &'a Patterns,
    pub(crate) settings: &'a GroupSettings,
    pub(crate) now: Instant,
    pub(crate) wall: WallMs,
    /// The coordinator has reached its memory limit for members.
    pub(crate) is_full: bool,
    pub(crate) charge: &'a BudgetCharge,
}

impl StepContext<'_> {
    /// Fails if the coordinator has no memory for a new or changed member.
    pub(crate) fn check_capacity(&self) -> Result<(), GroupRejection> {
        if self.is_full {
            let text = "The coordinator has reached its memory limit for group members.".to_owned();
            return Err(GroupRejection::new(GroupError::GroupMaxSizeReached, text));
        }
        if !self.charge.admits_growth(self.group_id, 0) {
            return Err(out_of_memory());
        }
        Ok(())
    }
}

/// The retriable error for a request that does not fit into the broker's memory budget for groups.
pub(crate) fn out_of_memory() -> GroupRejection {
    let text =
        "The broker has reached its memory limit for groups. Delete unused groups, or give it more memory.";
    GroupRejection::new(GroupError::CoordinatorNotAvailable, text.to_owned())
}

/// The update that one request or timeout makes to a group. An update that writes no records takes effect
/// immediately.
#[derive(Debug)]
pub(crate) struct Step<C> {
    /// The changes, in the order in which they are applied.
    ///
    /// A heartbeat that joins writes a record even if it changes nothing. A previous coordinator's log may end with an
    /// uncommitted removal of the member, which takes effect if that broker is elected again. Committing the join rules
    /// that out.
    pub(crate) changes: Vec<C>,
    /// Set if this update compared the group's subscribed topics with the cluster metadata.
    pub(crate) metadata_check: Option<MetadataCheck>,
    /// The member whose session this update renews.
    pub(crate) alive: Option<String>,
    /// The members that this update adds ahead of their queued joins. Their sessions start with the update.
    pub(crate) enrolled: Vec<String>,
    pub(crate) response: Option<GroupResponse>,
}

impl<C> Default for Step<C> {
    fn default() -> Self {
        Step { changes: Vec::new(), metadata_check: None, alive: None, enrolled: Vec::new(), response: None }
    }
}

impl<C> Step<C> {
    pub(super) fn map<D>(self, wrap: impl FnMut(C) -> D) -> Step<D> {
        let Step { changes, metadata_check, alive, enrolled, response } = self;
        Step { changes: changes.into_iter().map(wrap).collect(), metadata_check, alive, enrolled, response }
    }
}

/// When a group last compared its topics with the metadata, and at which metadata position.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MetadataCheck {
    pub(crate) position: Position,
    pub(crate) at: Instant,
}

impl MetadataCheck {
    /// Whether the metadata has changed and the group should compare its topics again.
    pub(crate) fn is_due(self, image: &Image, now: Instant) -> bool {
        image.position() != self.position && (self.at == Instant(0) || now.since(self.at) >= METADATA_REFRESH)
    }
}

/// How a change affects the existence of its group and members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeKind<'a> {
    /// The change writes a value, and creates the group if necessary. Any such change can create the group, because
    /// compaction may have removed the group's earlier records.
    Write,
    /// The change is a tombstone, or is not written to the log. It is ignored if the group does not exist.
    Amend,
    /// Like `Amend`, and also ends this member's session.
    RemoveMember(&'a str),
    /// The last tombstone of a group.
    RemoveGroup,
}

/// A change to a consumer, share or streams group.
pub(crate) trait ManagedChange {
    type Group: ManagedGroup + Default;

    fn kind(&self) -> ChangeKind<'_>;

    /// The record that stores the change, or `None` if it is kept only in memory.
    fn to_record(&self, group: &str) -> Option<Record>;

    fn apply_to(self, group: &mut Self::Group);
}

/// The operations that the coordinator needs from consumer, share and streams groups.
pub(crate) trait ManagedGroup {
    /// Kafka's name for the group type, which is also its protocol type.
    fn group_type(&self) -> &'static str;

    /// Kafka's name for the group's state.
    fn state(&self) -> &'static str;

    fn has_members(&self) -> bool;

    fn member_ids(&self) -> Vec<String>;

    /// Returns the group's memory use, which counts towards the coordinator's memory limit for members. This method
    /// must take constant time.
    fn member_bytes(&self) -> usize;

    /// Returns the topics that the group's members subscribe to. The committed offsets of these topics do not expire
    /// and cannot be deleted.
    fn subscribed(&self) -> BTreeSet<String>;

    fn sessions(&self) -> &Sessions;

    fn sessions_mut(&mut self) -> &mut Sessions;

    fn metadata_check_mut(&mut self) -> &mut MetadataCheck;

    /// A member's session timeout, or `None` if it is not a member.
    fn session_timeout(&self, group: &str, member: &str, settings: &GroupSettings) -> Option<Duration>;

    /// Returns the revocation of partitions or tasks that `member` has yet to confirm, if any.
    fn revocation(&self, member: &str) -> Option<Revocation>;

    /// Validates an offset commit that names a member or an epoch.
    fn check_commit(&self, request: &OffsetCommitRequest, image: &Image) -> Result<(), GroupError>;

    /// Validates an offset fetch that names a member or an epoch.
    fn check_member_epoch(&self, member: &str, epoch: i32) -> Result<(), GroupError>;

    /// Makes the replayed state consistent. Returns whether it had to change anything.
    fn repair(&mut self) -> bool;

    /// Asserts the invariants.
    fn assert_consistent(&self);

    /// Renews a member's session, and starts its revocation timeout if it has to revoke anything.
    fn keep_alive(
        &mut self,
        group: &str,
        member: &str,
        settings: &GroupSettings,
        now: Instant,
        timers: &mut Timers,
    ) {
        let Some(timeout) = self.session_timeout(group, member, settings) else { return };
        let revocation = self.revocation(member);
        self.sessions_mut().renew(group, member, now.after(timeout), timers);
        self.sessions_mut().time_revocation(group, member, revocation, now, timers);
    }

    /// Starts a new session for every member.
    fn start_sessions(&mut self, group: &str, settings: &GroupSettings, now: Instant, timers: &mut Timers) {
        self.member_ids().iter().for_each(|id| self.keep_alive(group, id, settings, now, timers));
    }

    /// Whether a member has exceeded its revocation timeout.
    fn is_revocation_overdue(&self, member: &str, now: Instant) -> bool {
        self.revocation(member).is_some_and(|pending| self.sessions().is_overdue(member, pending, now))
    }
}

/// Validates the group ID and member ID of a heartbeat.
pub(crate) fn check_ids(group: &str, member: &str) -> Result<(), GroupRejection> {
    let (error, text) = if group.trim().is_empty() {
        (GroupError::InvalidRequest, "GroupId can't be empty.")
    } else if group.len() > GROUP_ID_BYTES_MAX {
        (GroupError::InvalidGroupId, "GroupId is too long.")
    } else if member.trim().is_empty() {
        (GroupError::InvalidRequest, "MemberId can't be empty.")
    } else if member.len() > MEMBER_ID_BYTES_MAX {
        (GroupError::InvalidRequest, "MemberId is too long.")
    } else {
        return Ok(());
    };
    Err(GroupRejection::new(error, text.to_owned()))
}
