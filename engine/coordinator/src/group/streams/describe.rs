//! Describes a streams group for StreamsGroupDescribe.

use std::borrow::Cow;
use std::collections::BTreeMap;

use metadata::Image;
use wire::streams_group_describe::{self as api, Assignment, DescribedGroup, TaskOffset};

use super::layout::TaskLayout;
use super::member::StreamsMember;
use super::state::StreamsGroup;
use super::task::{self, TaskOffsets, TaskRole, TaskSet};
use super::topology::{InternalTopic, Topology, pairs_to_wire};
use crate::group::coordinator::Coordinator;
use crate::group::managed::ManagedGroup;
use crate::group::response::GroupRejection;

impl Coordinator {
    /// Describes a streams group. Also returns an estimate of the description's size in bytes.
    ///
    /// # Errors
    /// Returns GROUP_ID_NOT_FOUND unless a streams group has that ID.
    pub fn describe_streams(&self, name: &str) -> Result<(DescribedGroup<'static>, usize), GroupRejection> {
        let group = self.groups.get(name).and_then(|group| group.streams.as_ref());
        let group = group.ok_or_else(|| self.not_found(name, "streams"))?;
        Ok((group.describe(name, &self.image), group.member_bytes()))
    }
}

impl StreamsGroup {
    fn describe(&self, group: &str, image: &Image) -> DescribedGroup<'static> {
        DescribedGroup {
            group_id: owned(group),
            group_state: self.state().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            // Send an empty topology if corruption has removed the group's own, because Java's admin client requires
            // this field.
            topology: Some(describe_topology(&self.topology.clone().unwrap_or_default(), image)),
            members: self.members().iter().map(|(id, member)| describe_member(id, member)).collect(),
            assignor_name: Some("sticky".into()),
            ..DescribedGroup::default()
        }
    }
}

fn describe_topology(topology: &Topology, image: &Image) -> api::Topology<'static> {
    let partitions = TaskLayout::new(topology, image).partitions;
    let internal = |topics: &BTreeMap<String, InternalTopic>| {
        topics.iter().map(|(name, topic)| topic.to_wire(name, partitions.get(name).copied())).collect()
    };
    let subtopologies = topology.subtopologies.iter().map(|(id, subtopology)| api::Subtopology {
        subtopology_id: owned(id),
        source_topics: subtopology.sources.iter().map(|name| owned(name)).collect(),
        repartition_sink_topics: subtopology.repartition_sinks.iter().map(|name| owned(name)).collect(),
        state_changelog_topics: internal(&subtopology.changelogs),
        repartition_source_topics: internal(&subtopology.repartition_sources),
    });
    api::Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn describe_member(id: &str, member: &StreamsMember) -> api::Member<'static> {
    let metadata = &member.metadata;
    api::Member {
        member_id: owned(id),
        member_epoch: member.current.epoch,
        instance_id: metadata.instance.as_deref().map(owned),
        rack_id: metadata.rack.as_deref().map(owned),
        client_id: owned(&metadata.client_id),
        client_host: owned(&metadata.client_host),
        topology_epoch: metadata.topology_epoch,
        process_id: owned(&metadata.process),
        user_endpoint: metadata.endpoint.clone(),
        client_tags: pairs_to_wire(&metadata.tags),
        task_offsets: offsets(&member.progress.offsets),
        task_end_offsets: offsets(&member.progress.end_offsets),
        assignment: assignment(&member.current.assigned),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn assignment(tasks: &TaskSet) -> Assignment<'static> {
    Assignment {
        active_tasks: task::to_wire(tasks, TaskRole::Active),
        standby_tasks: task::to_wire(tasks, TaskRole::Standby),
        warmup_tasks: Vec::new(),
    }
}

fn offsets(offsets: &TaskOffsets) -> Vec<TaskOffset<'static>> {
    let entries = offsets.iter();
    entries
        .map(|(task, &offset)| TaskOffset {
            subtopology_id: owned(&task.subtopology),
            partition: task.partition,
            offset,
        })
        .collect()
}

fn owned(text: &str) -> Cow<'static, str> {
    Cow::Owned(text.to_owned())
}
