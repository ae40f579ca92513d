//! The field values that make a request valid, so that its handler does not refuse it before doing any work.

use wire::ApiKey;
use wire::codec::Shape;

/// A value that distinguishes the elements of an array. Its encoded size is the same for every element.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Identifier {
    /// The name of a topic, group or transaction.
    Name,
    /// A name that no earlier request has used.
    NewName,
    TopicId,
    ProducerId,
    /// The element's position in its array.
    Index,
}

/// The value of a field that is not being enlarged.
#[derive(Clone, Copy)]
pub(crate) enum FieldValue {
    Id(Identifier),
    Number(i64),
    Text(&'static str),
    RecordBatch,
    /// The member ID of the leader of the group that was formed for this request.
    GroupLeader,
    EmptyArray,
    /// An array or struct that is not null.
    Present,
}

/// Returns the value of a field. An array of strings or numbers gets one element with that value.
///
/// A field without a value is null if possible. Otherwise, a number has its default, a string is a new name, and an
/// array has one element.
pub(crate) fn value_of(key: ApiKey, shape: Shape, path: &str) -> Option<FieldValue> {
    use ApiKey::*;
    use FieldValue::*;
    use Identifier::*;

    let mut names =
        path.rsplit('.').map(|name| name.trim_end_matches("[]").trim_start_matches("v3_and_below_"));
    let (field, parent) = (names.next()?, names.next()?);

    Some(match (key, parent, field) {
        // Records
        (Produce, _, "transactional_id") => return None,
        (_, _, "records") => RecordBatch,
        (_, _, "acks" | "replica_id" | "timestamp") => Number(-1),
        (_, _, "partition_max_bytes" | "max_records") => Number(1000),
        (_, _, "acknowledge_types") => Number(1),
        (_, _, "forgotten_topics_data" | "acknowledgement_batches") => EmptyArray,
        // Only the latest version opens a session, so that both kinds of fetch are covered.
        (Fetch, _, "session_epoch") if shape.version == key.served().max => Number(0),
        (ShareAcknowledge, _, "share_session_epoch") => Number(1),

        // Groups
        (Heartbeat | LeaveGroup | SyncGroup, _, "group_id") => Id(NewName),
        (Heartbeat | LeaveGroup | SyncGroup, "", "member_id") => GroupLeader,
        (Heartbeat | SyncGroup, _, "generation_id") => Number(2),
        (LeaveGroup, "members", "group_instance_id") => Id(Name),
        (LeaveGroup, "members", "member_id") => Text(""),
        (SyncGroup, _, "protocol_type") => Text("connect"),
        (SyncGroup, _, "protocol_name") => Text("default"),
        (JoinGroup | ConsumerGroupHeartbeat | ShareGroupHeartbeat | StreamsGroupHeartbeat, _, "group_id")
        | (AlterShareGroupOffsets, _, "group_id")
        | (ShareFetch | ShareAcknowledge, _, "group_id" | "member_id")
        | (JoinGroup, _, "group_instance_id")
        | (_, _, "process_id") => Id(NewName),
        (JoinGroup | OffsetCommit | TxnOffsetCommit, _, "member_id") => Text(""),
        (ConsumerGroupHeartbeat, _, "topic_partitions")
        | (_, _, "active_tasks" | "standby_tasks" | "warmup_tasks" | "copartition_groups")
        | (_, _, "source_topic_regex" | "state_changelog_topics" | "topic_configs")
        | (_, _, "repartition_sink_topics" | "repartition_source_topics") => EmptyArray,
        (_, "copartition_groups", _) | (_, "state_changelog_topics", "partitions") => Number(0),
        (_, "repartition_source_topics", "partitions") => Number(1),
        (_, _, "topology") => Present,
        // These differ from the groups' state and type only in the last letter, so a comparison reads all of them.
        (_, _, "states_filter") => Text("Emptx"),
        (_, _, "types_filter") => Text("classix"),

        // Transactions
        (InitProducerId, _, "transactional_id") => Id(NewName),
        (InitProducerId, _, "producer_id") => return None,
        (_, _, "producer_id" | "producer_id_filters") => Id(ProducerId),

        // Administration
        (CreateTopics, "topics", "name") | (_, _, "entity_name") => Id(NewName),
        (CreateTopics, _, "num_partitions" | "replication_factor") => Number(-1),
        (CreateTopics, _, "assignments") | (_, _, "deletions") => EmptyArray,
        (Metadata | DeleteTopics, _, "topic_id") => return None,
        (CreatePartitions, _, "count") => Number(2),
        (DescribeQuorum, _, "topic_name") => Text("__cluster_metadata"),
        (_, "configs", "name") => Text("retention.ms"),
        (_, "configs", "value") => Text("86400000"),
        (_, "dirs", "path") => Text("/data"),
        (_, _, "entity_type") => Text("user"),
        (_, "ops", "key") => Text("producer_byte_rate"),
        (_, "ops", "value") => Number(1e6_f64.to_bits() as i64),

        // Security. Resource type 2 is a topic, operation 3 is READ, and permission type 3 is ALLOW.
        (_, _, "resource_type" | "resource_types" | "resource_type_filter") => Number(2),
        (_, _, "operation" | "permission_type") => Number(3),
        (CreateAcls, _, "principal") => Text("User:other"),
        (CreateAcls, _, "host") => Text("*"),
        (AlterUserScramCredentials, _, "mechanism") => Number(1),
        (_, _, "iterations") => Number(4096),
        (_, _, "salt" | "salted_password") => Text("0123456789abcdef0123456789abcdef"),

        // Fields that many APIs share
        (_, "topics" | "topic_data", "name")
        | (_, _, "topic" | "topic_name" | "topic_names" | "subscribed_topic_names" | "source_topics")
        | (_, _, "group_id" | "group_ids" | "groups" | "groups_names" | "coordinator_keys")
        | (_, _, "transactional_id" | "transactional_ids" | "resource_name") => Id(Name),
        (_, _, "topic_id") => Id(TopicId),
        (_, _, "index" | "partition" | "partitions" | "partition_index" | "partition_indexes")
        | (_, _, "first_offset" | "last_offset" | "broker_ids" | "replicas") => Id(Index),
        _ if field.ends_with("timeout_ms") => Number(10_000),
        _ => return None,
    })
}
