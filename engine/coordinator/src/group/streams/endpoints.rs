//! Lists the partitions that each member serves at its endpoint. Applications use this to route interactive queries.

use wire::streams_group_heartbeat::{EndpointToPartitions, TopicPartition};

use super::layout::TaskLayout;
use super::member::StreamsMember;
use super::task::{TaskRole, by_subtopology};
use super::topology::Topology;

/// Returns the version number of a group's endpoint information, or zero if there are no endpoints. Clients only echo
/// this number.
///
/// The number is a hash of the information. A counter would restart on a new coordinator, where it could match the
/// number from a client with outdated information.
pub(super) fn endpoint_epoch(members_hash: u32, layout: &TaskLayout) -> i32 {
    if members_hash == 0 { 0 } else { ((members_hash ^ layout.hash as u32) >> 1).max(1) as i32 }
}

pub(super) fn endpoint_partitions(
    member: &StreamsMember,
    topology: &Topology,
    layout: &TaskLayout,
) -> Option<EndpointToPartitions<'static>> {
    let partitions = |role| {
        let mut topics = Vec::new();
        for (id, tasks) in by_subtopology(&member.current.assigned, role) {
            for topic in
                topology.subtopologies.get(id).into_iter().flat_map(|subtopology| subtopology.inputs())
            {
                // Skip the partitions that do not exist, because an input topic may have fewer partitions than its
                // subtopology has tasks.
                let count = layout.partitions.get(topic).copied().unwrap_or(0);
                let partitions: Vec<i32> =
                    tasks.iter().copied().take_while(|&partition| partition < count).collect();
                if !partitions.is_empty() {
                    topics.push(TopicPartition { topic: topic.to_owned().into(), partitions });
                }
            }
        }
        topics
    };
    Some(EndpointToPartitions {
        user_endpoint: member.metadata.endpoint.clone()?,
        active_partitions: partitions(TaskRole::Active),
        standby_partitions: partitions(TaskRole::Standby),
    })
}
