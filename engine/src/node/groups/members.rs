//! The members of a consumer group for the admin pages, in one form for both group protocols.

use wire::stored::consumer_protocol::assignment;

use super::run::Groups;
use crate::group::{DescribedConsumer, DescribedMember};
use crate::io::Runtime;
use crate::node::catalog::OFFSETS_TOPIC;

/// A member of a consumer group.
#[derive(Debug)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The member's `client.id`.
    pub client_id: String,
    /// The address that the member connects from.
    pub host: String,
    /// The number of assigned partitions. Zero if the member is not a consumer.
    pub partitions: usize,
}

impl<R: Runtime> Groups<R> {
    /// The members of a group. Empty unless this core coordinates the group.
    #[must_use]
    pub fn members(&self, group: &str) -> Vec<GroupMember> {
        let catalog = self.context.catalog();
        let Some((partition, _)) = catalog.coordinator_partition(OFFSETS_TOPIC, group) else {
            return Vec::new();
        };
        if let Ok(Some(group)) = self.describe_local_consumer_group(partition, group) {
            return group.members.into_iter().map(consumer_member).collect();
        }
        let Ok(Some(group)) = self.describe_local_group(partition, group) else { return Vec::new() };
        let is_consumer = group.protocol_type == "consumer";
        group.members.into_iter().map(|member| classic_member(member, is_consumer)).collect()
    }
}

fn consumer_member(member: DescribedConsumer) -> GroupMember {
    let partitions = member.assigned.len();
    GroupMember { id: member.id, client_id: member.client_id, host: member.client_host, partitions }
}

fn classic_member(member: DescribedMember, is_consumer: bool) -> GroupMember {
    let topics = if is_consumer { assignment(&member.assignment).unwrap_or_default() } else { Vec::new() };
    let partitions = topics.iter().map(|(_, partitions)| partitions.len()).sum();
    GroupMember { id: member.id, client_id: member.client_id, host: member.client_host, partitions }
}
