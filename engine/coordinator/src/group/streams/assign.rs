//! The `sticky` assignor.
//!
//! The members' counts of stateful active tasks differ by at most one, and so do their counts of all active tasks.
//! Within that balance, a task goes to the member that had it before, or else to a process that has the task's state,
//! or else to the least loaded member. A standby goes to a process that has no other copy of the task, preferably
//! with different rack-aware tags.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::member::StreamsMember;
use super::state::AssignmentInputs;
use super::task::{TaskId, TaskRole, TaskSet};

/// The number of least loaded processes whose rack-aware tags are compared when a standby is placed. This bounds the
/// work for each standby.
const TAG_CANDIDATES_MAX: usize = 64;

/// Returns the new target assignment of each member, in the order of `members`.
pub(super) fn assign(
    members: &[&StreamsMember],
    stateful: &[TaskId],
    stateless: &[TaskId],
    inputs: &AssignmentInputs,
) -> Vec<TaskSet> {
    if members.is_empty() {
        return Vec::new();
    }
    let history = TaskHistory::new(members);
    let mut placement = TaskPlacement::new(members, &inputs.rack_tags);
    placement.assign_active(stateful, &history);
    placement.assign_active(stateless, &history);
    placement.assign_standbys(stateful, inputs.standbys, &history);
    placement.targets
}

/// The reason why a member already has a task's state. The variants are ordered from the most to the least preferred
/// for assignment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TaskAffinity {
    Assigned(TaskRole),
    /// The member has reported local state up to this changelog offset.
    LocalState(Reverse<i64>),
}

/// The members that have each task's state.
struct TaskHistory<'a>(BTreeMap<&'a TaskId, BTreeSet<(TaskAffinity, usize)>>);

impl<'a> TaskHistory<'a> {
    fn new(members: &[&'a StreamsMember]) -> Self {
        let mut history = TaskHistory(BTreeMap::new());
        for (index, member) in members.iter().enumerate() {
            let assigned = member.target.iter().map(|(role, task)| (task, TaskAffinity::Assigned(*role)));
            let local = member
                .progress
                .offsets
                .iter()
                .map(|(task, offset)| (task, TaskAffinity::LocalState(Reverse(*offset))));
            for (task, affinity) in assigned.chain(local) {
                history.0.entry(task).or_default().insert((affinity, index));
            }
        }
        history
    }

    fn owner(&self, task: &TaskId) -> Option<usize> {
        let &(affinity, member) = self.0.get(task)?.first()?;
        (affinity == TaskAffinity::Assigned(TaskRole::Active)).then_some(member)
    }

    fn members(&self, task: &TaskId) -> impl Iterator<Item = usize> {
        self.0.get(task).into_iter().flatten().map(|&(_, member)| member)
    }
}

/// A member's task count, its position among the members of its process, and its member index. Sorting by the
/// position makes equally loaded processes take turns.
type MemberLoad = (usize, usize, usize);

struct ProcessLoad<'a> {
    members: BTreeSet<MemberLoad>,
    tags: Vec<Option<&'a String>>,
}

/// An assignment under construction. Members and processes are identified by their indexes.
#[derive(Default)]
struct TaskPlacement<'a> {
    targets: Vec<TaskSet>,
    /// For each member, the index of its process and its position among that process's members.
    seats: Vec<(usize, usize)>,
    processes: Vec<ProcessLoad<'a>>,
    /// The least loaded member of each process.
    least_loaded: BTreeSet<MemberLoad>,
    /// The processes that have each task.
    hosts: BTreeMap<TaskId, Vec<usize>>,
    /// The task count of every member in a balanced assignment, rounded down.
    quota: usize,
    /// How many more members may get one task more than `quota`.
    spare: usize,
}

impl<'a> TaskPlacement<'a> {
    fn new(members: &[&'a StreamsMember], rack_tags: &[String]) -> Self {
        let mut placement = TaskPlacement { targets: vec![TaskSet::new(); members.len()], ..Self::default() };
        let mut indexes = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            let process = *indexes.entry(&member.metadata.process).or_insert(placement.processes.len());
            if process == placement.processes.len() {
                let tags = rack_tags.iter().map(|tag| member.metadata.tags.get(tag)).collect();
                placement.processes.push(ProcessLoad { members: BTreeSet::new(), tags });
                placement.least_loaded.insert((0, 0, index));
            }
            let siblings = &mut placement.processes[process].members;
            placement.seats.push((process, siblings.len()));
            siblings.insert((0, siblings.len(), index));
        }
        placement
    }

    fn assign_active(&mut self, tasks: &[TaskId], history: &TaskHistory<'_>) {
        self.raise_quota(tasks.len());
        let mut pending = interleaved(tasks);
        self.place(&mut pending, TaskRole::Active, |this, task| {
            history.owner(task).filter(|&member| this.has_capacity(member))
        });
        self.place(&mut pending, TaskRole::Active, |this, task| {
            this.members_with_state(task, history).next()
        });
        pending.sort_unstable();
        self.place(&mut pending, TaskRole::Active, |this, _| this.least_loaded.first().map(|load| load.2));
    }

    fn assign_standbys(&mut self, tasks: &[TaskId], standbys: usize, history: &TaskHistory<'_>) {
        let mut pending = interleaved(tasks).repeat(standbys.min(self.processes.len() - 1));
        self.raise_quota(pending.len());
        self.place(&mut pending, TaskRole::Standby, |this, task| {
            let (fewest, _) = this.best_standby(task)?;
            let mut candidates = this.members_with_state(task, history);
            candidates.find(|&member| this.shared_tags(task, member).is_some_and(|shared| shared <= fewest))
        });
        pending.sort_unstable();
        self.place(&mut pending, TaskRole::Standby, |this, task| Some(this.best_standby(task)?.1));
    }

    fn raise_quota(&mut self, additional: usize) {
        let total = self.targets.iter().map(TaskSet::len).sum::<usize>() + additional;
        self.quota = total / self.targets.len();
        let above = self.targets.iter().filter(|target| target.len() > self.quota).count();
        self.spare = (total % self.targets.len()).saturating_sub(above);
    }

    fn has_capacity(&self, member: usize) -> bool {
        self.targets[member].len() < self.quota + self.spare.min(1)
    }

    /// Returns the members that can take another task and whose process has local state for `task`, most preferred
    /// first.
    fn members_with_state(&self, task: &TaskId, history: &TaskHistory<'_>) -> impl Iterator<Item = usize> {
        history.members(task).filter_map(move |member| {
            let sibling = self.processes[self.seats[member].0].members.first()?.2;
            [member, sibling].into_iter().find(|&candidate| self.has_capacity(candidate))
        })
    }

    /// Chooses the member for a standby of `task`: the least loaded of those that share the fewest rack-aware tags
    /// with the task's other copies. Returns the number of shared tags and the member.
    fn best_standby(&self, task: &TaskId) -> Option<(usize, usize)> {
        let eligible = self
            .least_loaded
            .iter()
            .filter_map(|&(_, _, member)| Some((self.shared_tags(task, member)?, member)));
        let mut candidates = eligible.take(TAG_CANDIDATES_MAX);
        let lowest = candidates.clone();
        candidates.find(|&(shared, _)| shared == 0).or_else(|| lowest.min_by_key(|&(shared, _)| shared))
    }

    /// Returns how many rack-aware tag values a member shares with the existing copies of `task`, or `None` if the
    /// member's process already has the task. A missing tag counts as shared.
    fn shared_tags(&self, task: &TaskId, member: usize) -> Option<usize> {
        let (process, hosts) = (self.seats[member].0, &self.hosts[task]);
        let pairs = hosts
            .iter()
            .flat_map(|&host| self.processes[host].tags.iter().zip(&self.processes[process].tags));
        (!hosts.contains(&process))
            .then(|| pairs.filter(|(other, own)| own.is_none() || other == own).count())
    }

    /// Assigns each task for which `choose` finds a member, and removes that task from `pending`.
    fn place(
        &mut self,
        pending: &mut Vec<&TaskId>,
        role: TaskRole,
        choose: impl Fn(&Self, &TaskId) -> Option<usize>,
    ) {
        pending.retain(|task| {
            let Some(member) = choose(self, task) else { return true };
            self.add(member, role, task);
            false
        });
    }

    fn add(&mut self, member: usize, role: TaskRole, task: &TaskId) {
        let ((process, position), count) = (self.seats[member], self.targets[member].len());
        self.spare = self.spare.saturating_sub(usize::from(count >= self.quota));
        self.targets[member].insert((role, task.clone()));
        self.hosts.entry(task.clone()).or_default().push(process);
        let siblings = &mut self.processes[process].members;
        siblings.remove(&(count, position, member));
        siblings.insert((count + 1, position, member));
        self.least_loaded.remove(&(count, position, member));
        self.least_loaded.extend(siblings.first());
    }
}

/// Orders tasks by partition number, so that a member that must give up tasks still keeps some of every subtopology.
fn interleaved(tasks: &[TaskId]) -> Vec<&TaskId> {
    let mut ordered: Vec<&TaskId> = tasks.iter().collect();
    ordered.sort_by_key(|task| task.partition);
    ordered
}
