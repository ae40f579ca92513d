//! Test client methods for committing and fetching group offsets.

use wire::{ErrorCode, Message, Reader, find_coordinator, offset_commit, offset_fetch};

use super::{Client, Gone};

impl Client {
    /// Commits an offset for partition 0 of a topic, without joining the group.
    pub(crate) fn commit(&mut self, group: &str, topic: &str, offset: i64) -> ErrorCode {
        self.try_commit(group, ("", -1), topic, offset).expect("an answer")
    }

    /// Commits an offset for partition 0 of a topic, as the member with the given ID and generation.
    pub(crate) fn try_commit(
        &mut self,
        group_id: &str,
        (member_id, generation_id_or_member_epoch): (&str, i32),
        topic: &str,
        committed_offset: i64,
    ) -> Result<ErrorCode, Gone> {
        let partitions = vec![offset_commit::Partition { committed_offset, ..Default::default() }];
        let topics = vec![offset_commit::Topic { name: topic, partitions, ..Default::default() }];
        let request = offset_commit::Request {
            group_id,
            generation_id_or_member_epoch,
            member_id,
            topics,
            ..Default::default()
        };
        let body = self.try_call(8, &request)?;
        let answer = offset_commit::Response::decode(8, &mut Reader::new(body)).expect("an answer");
        Ok(answer.topics[0].partitions[0].error_code)
    }

    /// Returns a group's committed offset for partition 0 of a topic, or -1 if there is none. Returns `None` while
    /// the coordinator is unavailable.
    pub(crate) fn committed(&mut self, group: &str, topic: &str) -> Option<i64> {
        // The first FindCoordinator request creates the offsets topic.
        self.call(3, &find_coordinator::Request { key: group, ..Default::default() });
        let topic = offset_fetch::Topic { name: topic, partition_indexes: vec![0] };
        let request =
            offset_fetch::Request { group_id: group, topics: Some(vec![topic]), ..Default::default() };
        let body = self.call(7, &request);
        let answer = offset_fetch::Response::decode(7, &mut Reader::new(&body)).expect("an answer");
        (answer.error_code == ErrorCode::None).then(|| answer.topics[0].partitions[0].committed_offset)
    }
}
