//! StreamsGroupHeartbeat (88): joins, stays in or leaves a streams group (KIP-1071).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The group ID.
        0.. => group_id: &'a str;
        /// The member ID, which the client generates.
        0.. => member_id: &'a str;
        /// The member epoch; 0 joins and a negative epoch leaves.
        0.. => member_epoch: i32;
        /// The version of the group's interactive-query endpoints.
        0.. => endpoint_information_epoch: i32;
        /// The ID of a static member.
        0.. => instance_id: Option<&'a str>;
        /// The member's rack; null if unset or unchanged.
        0.. => rack_id: Option<&'a str>;
        /// The time allowed for revoking tasks; -1 if unchanged.
        0.. => rebalance_timeout_ms: i32 = -1;
        /// The topology; sent only when joining.
        0.. => topology: Option<Topology<'a>>;
        /// The active tasks; null if unchanged.
        0.. => active_tasks: Option<Vec<TaskIds<'a>>>;
        /// The standby tasks; null if unchanged.
        0.. => standby_tasks: Option<Vec<TaskIds<'a>>>;
        /// The warm-up tasks; null if unchanged.
        0.. => warmup_tasks: Option<Vec<TaskIds<'a>>>;
        /// Identifies the application instance, which has one member per thread.
        0.. => process_id: Option<&'a str>;
        /// The address for interactive queries.
        0.. => user_endpoint: Option<Endpoint<'a>>;
        /// Tags for rack-aware assignment.
        0.. => client_tags: Option<Vec<KeyValue<'a>>>;
        /// The changelog positions of local state.
        0.. => task_offsets: Option<Vec<TaskOffset<'a>>>;
        /// The changelog end offsets.
        0.. => task_end_offsets: Option<Vec<TaskOffset<'a>>>;
        /// Whether to ask all members to shut down.
        0.. => shutdown_application: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::StreamsGroupHeartbeat;
}

message! {
    /// The topics that an application reads and writes.
    pub struct Topology<'a> {
        /// The topology epoch.
        0.. => epoch: i32;
        /// The subtopologies.
        0.. => subtopologies: Vec<Subtopology<'a>>;
    }
}

message! {
    /// A part of the topology that runs as one task per partition.
    pub struct Subtopology<'a> {
        /// The subtopology ID.
        0.. => subtopology_id: &'a str;
        /// The input topics.
        0.. => source_topics: Vec<&'a str>;
        /// Patterns of input topics.
        0.. => source_topic_regex: Vec<&'a str>;
        /// The changelogs of the state stores.
        0.. => state_changelog_topics: Vec<TopicInfo<'a>>;
        /// The repartition topics that it writes.
        0.. => repartition_sink_topics: Vec<&'a str>;
        /// The repartition topics that it reads.
        0.. => repartition_source_topics: Vec<TopicInfo<'a>>;
        /// Sets of topics that need equal partition counts.
        0.. => copartition_groups: Vec<CopartitionGroup>;
    }
}

message! {
    /// An internal topic.
    pub struct TopicInfo<'a> {
        /// The topic name.
        0.. => name: Cow<'a, str>;
        /// The partition count; 0 lets the coordinator derive it.
        0.. => partitions: i32;
        /// The replication factor; 0 selects the default.
        0.. => replication_factor: i16;
        /// The settings to create the topic with.
        0.. => topic_configs: Vec<KeyValue<'a>>;
    }
}

message! {
    /// A setting or tag.
    pub struct KeyValue<'a> {
        /// The key.
        0.. => key: Cow<'a, str>;
        /// The value.
        0.. => value: Cow<'a, str>;
    }
}

message! {
    /// Co-partitioned topics, as indexes into the subtopology's lists.
    pub struct CopartitionGroup {
        /// The input topics.
        0.. => source_topics: Vec<i16>;
        /// Patterns of input topics.
        0.. => source_topic_regex: Vec<i16>;
        /// The repartition topics that it reads.
        0.. => repartition_source_topics: Vec<i16>;
    }
}

message! {
    /// Tasks of a subtopology.
    pub struct TaskIds<'a> {
        /// The subtopology ID.
        0.. => subtopology_id: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}

message! {
    /// An address for interactive queries.
    pub struct Endpoint<'a> {
        /// The host name or address.
        0.. => host: Cow<'a, str>;
        /// The port.
        0.. => port: u16;
    }
}

message! {
    /// A changelog offset of a task.
    pub struct TaskOffset<'a> {
        /// The subtopology ID.
        0.. => subtopology_id: Cow<'a, str>;
        /// The partition number.
        0.. => partition: i32;
        /// The sum over the task's changelogs.
        0.. => offset: i64;
    }
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error, if any.
        0.. => error_code: ErrorCode;
        /// Details of the error.
        0.. => error_message: Option<Cow<'a, str>>;
        /// The member ID, which the client generates.
        0.. => member_id: Cow<'a, str>;
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The time between heartbeats.
        0.. => heartbeat_interval_ms: i32;
        /// The 32-bit form of `acceptable_recovery_lag`.
        0..=0 => acceptable_recovery_lag_legacy: i32;
        /// The time between reports of task offsets.
        0.. => task_offset_interval_ms: i32;
        /// The changelog lag up to which a task counts as caught up.
        1.. => acceptable_recovery_lag: i64 = -1;
        /// The conditions that apply to the member.
        0.. => status: Option<Vec<Status<'a>>>;
        /// The active tasks; null if unchanged.
        0.. => active_tasks: Option<Vec<TaskIds<'a>>>;
        /// The standby tasks; null if unchanged.
        0.. => standby_tasks: Option<Vec<TaskIds<'a>>>;
        /// The warm-up tasks; null if unchanged.
        0.. => warmup_tasks: Option<Vec<TaskIds<'a>>>;
        /// Whether the member should upload its processor graph.
        1.. => topology_description_required: bool;
        /// The version of the group's interactive-query endpoints.
        0.. => endpoint_information_epoch: i32;
        /// Routing for interactive queries; null if unchanged.
        0.. => partitions_by_user_endpoint: Option<Vec<EndpointToPartitions<'a>>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::StreamsGroupHeartbeat;
}

message! {
    /// A condition reported in a successful heartbeat.
    pub struct Status<'a> {
        /// The kind of condition.
        0.. => status_code: i8;
        /// An explanation for the client's log.
        0.. => status_detail: Cow<'a, str>;
    }
}

message! {
    /// The partitions that an endpoint serves.
    pub struct EndpointToPartitions<'a> {
        /// The address for interactive queries.
        0.. => user_endpoint: Endpoint<'a>;
        /// The input partitions of its active tasks.
        0.. => active_partitions: Vec<TopicPartition<'a>>;
        /// The input partitions of its standby tasks.
        0.. => standby_partitions: Vec<TopicPartition<'a>>;
    }
}

message! {
    /// Partitions of a topic.
    pub struct TopicPartition<'a> {
        /// The topic name.
        0.. => topic: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}

nullable!(Endpoint<'a>);
nullable!(Topology<'a>);
