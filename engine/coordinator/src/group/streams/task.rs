//! Tasks, and their conversion to and from the lists that the protocol uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::streams_group_heartbeat::TaskIds;

/// One partition number of one subtopology.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct TaskId {
    pub(super) subtopology: Arc<str>,
    pub(super) partition: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum TaskRole {
    /// Processes records.
    Active,
    /// Keeps a copy of the task's state by reading its changelogs.
    Standby,
}

pub(super) type TaskReplica = (TaskRole, TaskId);

pub(super) type TaskSet = BTreeSet<TaskReplica>;

/// For each task, the sum of the offsets of its changelog partitions.
pub(super) type TaskOffsets = BTreeMap<TaskId, i64>;

pub(super) fn replicas<'a>(
    role: TaskRole,
    subtopology: &str,
    partitions: &'a [i32],
) -> impl Iterator<Item = TaskReplica> + use<'a> {
    let subtopology: Arc<str> = subtopology.into();
    partitions.iter().map(move |&partition| (role, TaskId { subtopology: subtopology.clone(), partition }))
}

/// The partition numbers of the tasks in one role, by subtopology.
pub(super) fn by_subtopology(tasks: &TaskSet, role: TaskRole) -> BTreeMap<&str, Vec<i32>> {
    let mut grouped: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (_, task) in tasks.iter().filter(|replica| replica.0 == role) {
        grouped.entry(&task.subtopology).or_default().push(task.partition);
    }
    grouped
}

pub(super) fn to_wire(tasks: &TaskSet, role: TaskRole) -> Vec<TaskIds<'static>> {
    let grouped = by_subtopology(tasks, role).into_iter();
    grouped.map(|(id, partitions)| TaskIds { subtopology_id: id.to_owned().into(), partitions }).collect()
}

/// Converts the protocol's task lists into one set. Warm-up tasks count as standbys, because the assignor never
/// creates warm-up tasks.
pub(super) fn from_wire(active: &[TaskIds<'_>], standby: &[TaskIds<'_>], warmup: &[TaskIds<'_>]) -> TaskSet {
    let mut tasks = TaskSet::new();
    for (role, list) in
        [(TaskRole::Active, active), (TaskRole::Standby, standby), (TaskRole::Standby, warmup)]
    {
        tasks.extend(list.iter().flat_map(|ids| replicas(role, &ids.subtopology_id, &ids.partitions)));
    }
    tasks
}

/// An upper estimate of a task's memory in a collection.
pub(super) fn task_bytes(task: &TaskId) -> usize {
    2 * size_of::<TaskReplica>() + task.subtopology.len()
}
