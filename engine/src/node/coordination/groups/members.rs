//! The members of a group for the admin pages, in one form for all group types.

use base::io::Runtime;
use coordinator::group::{Coordinator, DescribedConsumer, DescribedMember};
use wire::stored::consumer_protocol::assignment;
use wire::streams_group_describe;

use super::run::Groups;
use crate::node::context::catalog::OFFSETS_TOPIC;

/// A member of a group.
#[derive(Debug)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The member's `client.id`.
    pub client_id: String,
    /// The address that the member connects from.
    pub host: String,
    /// The number of assigned partitions or active streams tasks. Zero if the member is not a consumer.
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
        self.coordinators.inspect(partition, |coordinator| members_of(coordinator, group)).unwrap_or_default()
    }
}

fn members_of(coordinator: &Coordinator, name: &str) -> Vec<GroupMember> {
    if let Ok(group) = coordinator.describe_consumer(name).or_else(|_| coordinator.describe_share(name)) {
        return group.members.into_iter().map(consumer_member).collect();
    }
    if let Ok((group, _)) = coordinator.describe_streams(name) {
        return group.members.into_iter().map(streams_member).collect();
    }
    let Some(group) = coordinator.describe(name) else { return Vec::new() };
    let is_consumer = group.protocol_type == "consumer";
    group.members.into_iter().map(|member| classic_member(member, is_consumer)).collect()
}

fn streams_member(member: streams_group_describe::Member<'_>) -> GroupMember {
    GroupMember {
        id: member.member_id.into_owned(),
        client_id: member.client_id.into_owned(),
        host: member.client_host.into_owned(),
        partitions: member.assignment.active_tasks.iter().map(|tasks| tasks.partitions.len()).sum(),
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
