//! LeaveGroup.

use super::classic::Group;
use super::context::GroupContext;
use super::request::LeavingMember;
use super::response::{GroupError, LeaveResult};

impl Group {
    /// Handles LeaveGroup, and returns a result for each member.
    pub(super) fn leave(
        &mut self,
        members: Vec<LeavingMember>,
        desk: &mut GroupContext<'_>,
    ) -> Vec<LeaveResult> {
        members
            .into_iter()
            .map(|leaver| {
                let result = self.leave_one(&leaver, desk);
                LeaveResult { member: leaver.member, instance: leaver.instance, result }
            })
            .collect()
    }

    fn leave_one(&mut self, leaver: &LeavingMember, desk: &mut GroupContext<'_>) -> Result<(), GroupError> {
        let id = match &leaver.instance {
            None => leaver.member.clone(),
            Some(instance) => {
                let id = self.statics.get(instance).ok_or(GroupError::UnknownMemberId)?;
                if !leaver.member.is_empty() && leaver.member != *id {
                    return Err(GroupError::FencedInstanceId);
                }
                id.clone()
            }
        };
        if self.take_pending(&id, desk) {
            self.complete_if_all_joined(desk);
            return Ok(());
        }
        if !self.members.contains_key(&id) {
            return Err(GroupError::UnknownMemberId);
        }
        self.expel(&id, desk);
        Ok(())
    }
}
