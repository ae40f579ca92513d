//! StreamsGroupDescribe (89): returns the topology, members and tasks of streams groups.

use std::borrow::Cow;

pub use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The groups to describe.
        0.. => group_ids: Vec<&'a str>;
        /// Whether to return the caller's permissions.
        0.. => include_authorized_operations: bool;
        /// Whether to return the processor graph.
        1.. => include_topology_description: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::StreamsGroupDescribe;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// One entry per group.
        0.. => groups: Vec<DescribedGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::StreamsGroupDescribe;
}

message! {
    /// A group.
    pub struct DescribedGroup<'a> {
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The name of the group's state.
        0.. => group_state: Cow<'a, str>;
        /// The group epoch.
        0.. => group_epoch: i32;
        /// The group epoch that the target assignment was computed for.
        0.. => assignment_epoch: i32;
        /// The topology.
        0.. => topology: Option<Topology<'a>>;
        /// The members.
        0.. => members: Vec<Member<'a>>;
        /// The caller's permissions as a bit set; `i32::MIN` unless requested.
        0.. => authorized_operations: i32 = i32::MIN;
        /// The processor graph.
        1.. => topology_description: Option<TopologyDescription<'a>>;
        /// 0 not requested, 1 not stored, 2 failed, 3 included.
        1.. => topology_description_status: i8;
        /// The assignor.
        1.. => assignor_name: Option<Cow<'a, str>>;
    }
}

message! {
    /// The topics that an application reads and writes.
    pub struct Topology<'a> {
        /// The topology epoch.
        0.. => epoch: i32;
        /// The subtopologies.
        0.. => subtopologies: Option<Vec<Subtopology<'a>>>;
    }
}

message! {
    /// A part of the topology that runs as one task per partition.
    pub struct Subtopology<'a> {
        /// The subtopology ID.
        0.. => subtopology_id: Cow<'a, str>;
        /// The input topics.
        0.. => source_topics: Vec<Cow<'a, str>>;
        /// The repartition topics that it writes.
        0.. => repartition_sink_topics: Vec<Cow<'a, str>>;
        /// The changelogs of the state stores.
        0.. => state_changelog_topics: Vec<TopicInfo<'a>>;
        /// The repartition topics that it reads.
        0.. => repartition_source_topics: Vec<TopicInfo<'a>>;
    }
}

message! {
    /// A group member.
    pub struct Member<'a> {
        /// The member ID, which the client generates.
        0.. => member_id: Cow<'a, str>;
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The ID of a static member.
        0.. => instance_id: Option<Cow<'a, str>>;
        /// The member's rack.
        0.. => rack_id: Option<Cow<'a, str>>;
        /// The client ID.
        0.. => client_id: Cow<'a, str>;
        /// The client's address.
        0.. => client_host: Cow<'a, str>;
        /// The epoch of the member's topology.
        0.. => topology_epoch: i32;
        /// Identifies the application instance, which has one member per thread.
        0.. => process_id: Cow<'a, str>;
        /// The address for interactive queries.
        0.. => user_endpoint: Option<Endpoint<'a>>;
        /// Tags for rack-aware assignment.
        0.. => client_tags: Vec<KeyValue<'a>>;
        /// The changelog positions of local state.
        0.. => task_offsets: Vec<TaskOffset<'a>>;
        /// The changelog end offsets.
        0.. => task_end_offsets: Vec<TaskOffset<'a>>;
        /// The current assignment.
        0.. => assignment: Assignment<'a>;
        /// The assignment that the member is converging on.
        0.. => target_assignment: Assignment<'a>;
        /// Whether the member uses the classic protocol.
        0.. => is_classic: bool;
    }
}

message! {
    /// A member's assignment.
    pub struct Assignment<'a> {
        /// The active tasks.
        0.. => active_tasks: Vec<TaskIds<'a>>;
        /// The standby tasks.
        0.. => standby_tasks: Vec<TaskIds<'a>>;
        /// The warm-up tasks.
        0.. => warmup_tasks: Vec<TaskIds<'a>>;
    }
}

message! {
    /// The processor graph of an application.
    pub struct TopologyDescription<'a> {
        /// The subtopologies.
        1.. => subtopologies: Vec<TopologyDescriptionSubtopology<'a>>;
        /// The global stores.
        1.. => global_stores: Vec<TopologyDescriptionGlobalStore<'a>>;
    }
}

message! {
    /// The processor graph of a subtopology.
    pub struct TopologyDescriptionSubtopology<'a> {
        /// The subtopology ID.
        1.. => subtopology_id: Cow<'a, str>;
        /// The nodes.
        1.. => nodes: Vec<TopologyDescriptionNode<'a>>;
    }
}

message! {
    /// A node of a processor graph.
    pub struct TopologyDescriptionNode<'a> {
        /// The node name.
        1.. => name: Cow<'a, str>;
        /// 1 source, 2 processor, 3 sink.
        1.. => node_type: i8;
        /// The input topics.
        1.. => source_topics: Vec<Cow<'a, str>>;
        /// The output topic of a sink.
        1.. => sink_topic: Option<Cow<'a, str>>;
        /// The names of its state stores.
        1.. => stores: Vec<Cow<'a, str>>;
        /// The names of the downstream nodes.
        1.. => successors: Vec<Cow<'a, str>>;
    }
}

message! {
    /// The nodes that maintain a global store.
    pub struct TopologyDescriptionGlobalStore<'a> {
        /// The node that reads the topic.
        1.. => source: TopologyDescriptionNode<'a>;
        /// The node that updates the store.
        1.. => processor: TopologyDescriptionNode<'a>;
    }
}

nullable!(Topology<'a>);
nullable!(TopologyDescription<'a>);
