//! Authorized operations: a bit for each of Kafka's operations (KIP-430).

use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::metadata::OPERATIONS_NOT_ASKED;

use super::permit::Permit;

const READ: i32 = 1 << 3;

const WRITE: i32 = 1 << 4;

const CREATE: i32 = 1 << 5;

const DELETE: i32 = 1 << 6;

const ALTER: i32 = 1 << 7;

const DESCRIBE: i32 = 1 << 8;

const CLUSTER_ACTION: i32 = 1 << 9;

const DESCRIBE_CONFIGS: i32 = 1 << 10;

const ALTER_CONFIGS: i32 = 1 << 11;

const IDEMPOTENT_WRITE: i32 = 1 << 12;

/// The operations that apply to a topic.
pub(crate) const TOPIC: i32 =
    READ | WRITE | CREATE | DELETE | ALTER | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;

/// The operations that apply to a group.
pub(crate) const GROUP: i32 = READ | DELETE | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;

/// The operations that apply to the cluster.
pub(crate) const CLUSTER: i32 =
    CREATE | ALTER | DESCRIBE | CLUSTER_ACTION | DESCRIBE_CONFIGS | ALTER_CONFIGS | IDEMPOTENT_WRITE;

/// Returns the client's authorized operations on the cluster, or none if it lacks DESCRIBE permission.
pub(crate) fn authorized_on_cluster(permit: &Permit) -> i32 {
    match permit.allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
        true => permit.operations(CLUSTER, ResourceType::Cluster, CLUSTER_NAME),
        false => 0,
    }
}

/// Returns `operations` if the client requested them, and otherwise the protocol's value for "omitted".
pub(crate) fn if_requested(requested: bool, operations: i32) -> i32 {
    if requested { operations } else { OPERATIONS_NOT_ASKED }
}
