//! The requests that the simulated operator and producer send. Each function makes one attempt, and returns `None`
//! unless it succeeded.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::record::{BatchBuilder, Codec};
use sim_machine::random::Random;
use wire::{
    ErrorCode, List, Message, Reader, Records, alter_share_group_offsets as alter_share, create_partitions,
    describe_share_group_offsets as describe_share, offset_commit, offset_fetch, produce,
};

use super::{GROUP, GroupType, TOPIC};
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::members::current_coordinator;

const TIMEOUT_MS: i32 = 2_000;

/// The member ID and epoch of a commit from outside the group.
const OPERATOR: (&str, i32) = ("", -1);

/// A partition index and an offset.
pub(super) type RecordPosition = (i32, i64);

pub(super) struct GroupClient {
    pub(super) brokers: Rc<Brokers>,
    pub(super) group_type: GroupType,
    pub(super) random: Random,
}

pub(super) fn decode<'a, M: Message<'a>>(version: i16, body: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(body)).expect("a valid response")
}

pub(super) fn succeeded(code: ErrorCode) -> Option<()> {
    (code == ErrorCode::None).then_some(())
}

impl GroupClient {
    pub(super) async fn call_coordinator<'a>(
        &mut self,
        version: i16,
        request: &impl Message<'a>,
    ) -> Option<Vec<u8>> {
        let broker = current_coordinator(&self.brokers, GROUP, &mut self.random).await?;
        self.brokers.request(broker, (version, request), &mut self.random).await
    }

    /// Produces one record to the partition `index`, and returns its offset.
    pub(super) async fn produce(&mut self, index: i32) -> Option<i64> {
        const VERSION: i16 = 9;
        let (leader, _) = self.brokers.leader(TOPIC, index, &mut self.random)?;
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(self.brokers.world.now().wall.0, None, Some(b"job"), &[]);
        let batch = builder.finish();
        let partitions = [produce::PartitionData { index, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: List::of(&topics),
            ..Default::default()
        };
        let body = self.brokers.request(leader, (VERSION, &request), &mut self.random).await?;
        let response: produce::Response<'_> = decode(VERSION, &body);
        let result = response.responses.iter().next()?.partition_responses.iter().next()?;
        succeeded(result.error_code).map(|()| result.base_offset)
    }

    /// Adds a partition on the same brokers as partition 0. This keeps it off a broker that joins later, whose disk
    /// may be replaced.
    pub(super) async fn add_partition(&mut self, index: i32) -> Option<()> {
        let image = self.brokers.newest()?;
        let mut broker_ids: Vec<_> =
            image.topic(TOPIC)?.partitions[0].replicas.iter().map(|node| node.0).collect();
        let leader = self.random.index(broker_ids.len());
        broker_ids.swap(0, leader);
        let assignments = Some(vec![create_partitions::Assignment { broker_ids }]);
        let topics = vec![create_partitions::Topic { name: TOPIC, count: index + 1, assignments }];
        let request = create_partitions::Request { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        self.brokers.request(self.random.index(self.brokers.count), (3, &request), &mut self.random).await;
        self.brokers.newest()?.topic(TOPIC)?.partitions.get(index as usize).map(|_| ())
    }

    /// The group's committed offsets or start offsets, by partition.
    pub(super) async fn offsets(&mut self) -> Option<BTreeMap<i32, i64>> {
        if self.group_type == GroupType::Share {
            let groups = vec![describe_share::RequestGroup { group_id: GROUP, topics: None }];
            let body =
                self.call_coordinator(1, &describe_share::Request { groups, ..Default::default() }).await?;
            let group = decode::<describe_share::Response<'_>>(1, &body).groups.pop()?;
            succeeded(group.error_code)?;
            let rows =
                group.topics.iter().flat_map(|topic| &topic.partitions).filter(|row| row.start_offset >= 0);
            return Some(rows.map(|row| (row.partition_index, row.start_offset)).collect());
        }
        let groups = vec![offset_fetch::Group { group_id: GROUP, topics: None, ..Default::default() }];
        let body = self.call_coordinator(8, &offset_fetch::Request { groups, ..Default::default() }).await?;
        let group = decode::<offset_fetch::Response<'_>>(8, &body).groups.pop()?;
        succeeded(group.error_code)?;
        let rows = group.topics.iter().flat_map(|topic| &topic.partitions);
        Some(rows.map(|row| (row.partition_index, row.committed_offset)).collect())
    }

    /// Resets the group's offset in one partition. This succeeds only while the group has no members.
    pub(super) async fn reset(&mut self, position: RecordPosition) -> Option<()> {
        if self.group_type != GroupType::Share {
            return self.commit(OPERATOR, position).await;
        }
        let partitions =
            vec![alter_share::RequestPartition { partition_index: position.0, start_offset: position.1 }];
        let topics = vec![alter_share::RequestTopic { topic_name: TOPIC, partitions }];
        let body = self.call_coordinator(0, &alter_share::Request { group_id: GROUP, topics }).await?;
        succeeded(decode::<alter_share::Response<'_>>(0, &body).responses.first()?.partitions[0].error_code)
    }

    pub(super) async fn commit(
        &mut self,
        (member_id, epoch): (&str, i32),
        (partition_index, committed_offset): RecordPosition,
    ) -> Option<()> {
        const VERSION: i16 = 9;
        let partitions =
            vec![offset_commit::Partition { partition_index, committed_offset, ..Default::default() }];
        let request = offset_commit::Request {
            group_id: GROUP,
            member_id,
            generation_id_or_member_epoch: epoch,
            topics: vec![offset_commit::Topic { name: TOPIC, partitions, ..Default::default() }],
            ..Default::default()
        };
        let body = self.call_coordinator(VERSION, &request).await?;
        succeeded(decode::<offset_commit::Response<'_>>(VERSION, &body).topics[0].partitions[0].error_code)
    }
}
