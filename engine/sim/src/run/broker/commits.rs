//! A model of the groups' committed offsets, against which the coordinator's responses are checked.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::run::topic::CheckResult;

/// A group index and the index of a topic that the group consumes.
pub(super) type GroupPartition = (usize, usize);

/// The offset commits of all groups, in request order. Every commit uses a unique offset value, and an offset
/// deletion is recorded as a negative value.
pub(super) struct Commits {
    values: BTreeMap<GroupPartition, Committed>,
    next: i64,
    /// The wall clock time of each commit request in ms, keyed by the unique offset value that it commits.
    times: BTreeMap<i64, i64>,
    /// The offset retention time, in ms.
    retention_ms: i64,
    /// The latest wall clock time that the broker may ever have accepted as correct, in ms. It bounds which offsets
    /// may have expired.
    time_max: i64,
    /// The number of offsets that were found to have expired.
    pub(super) expired: u64,
    pub(super) acknowledged: u64,
    /// The number of acknowledged offset deletions.
    pub(super) ended: u64,
    /// The number of failed commits that took effect within the same incarnation, after the coordinator reloaded its
    /// log.
    pub(super) settled: u64,
}

#[derive(Default)]
struct Committed {
    /// The offset values that clients have requested to commit, in request order, except those known to be lost.
    asked: Vec<i64>,
    /// The number of leading values in `asked` that were acknowledged, or superseded by an acknowledged value.
    promised: usize,
    /// The number of requests that await a response.
    waiting: usize,
    /// The offset values whose requests got an error in this incarnation of the broker, and may still take effect.
    refused: Vec<i64>,
}

impl Commits {
    /// Creates an empty model with the given offset retention time.
    pub(super) fn new(retention: Duration) -> Commits {
        Commits {
            values: BTreeMap::new(),
            next: 0,
            times: BTreeMap::new(),
            retention_ms: i64::try_from(retention.as_millis()).unwrap_or(i64::MAX),
            time_max: i64::MIN,
            expired: 0,
            acknowledged: 0,
            ended: 0,
            settled: 0,
        }
    }

    /// Records the latest wall clock time that the broker may accept as correct, in ms.
    pub(super) fn observe_time(&mut self, latest: i64) {
        self.time_max = self.time_max.max(latest);
    }

    /// Records that the wall clock was set back to `time`. The broker may take an in-flight commit's timestamp before
    /// or after that jump, so the model assumes the earlier time.
    pub(super) fn set_back(&mut self, time: i64) {
        for committed in self.values.values().filter(|committed| committed.waiting > 0) {
            for value in &committed.asked[committed.promised..] {
                self.times.entry(*value).and_modify(|known| *known = time.min(*known));
            }
        }
    }

    /// Records a commit request at `time`, and returns the unique offset value to commit.
    pub(super) fn ask(&mut self, place: GroupPartition, time: i64) -> i64 {
        self.next += 1;
        self.times.insert(self.next, time);
        let committed = self.values.entry(place).or_default();
        committed.asked.push(self.next);
        committed.waiting += 1;
        self.next
    }

    /// Records an offset deletion request. Returns `None` instead if a commit may be in flight, because that commit
    /// could be applied after the deletion.
    pub(super) fn ask_end(&mut self, place: GroupPartition) -> Option<i64> {
        let committed = self.values.entry(place).or_default();
        (committed.waiting == 0 && committed.refused.is_empty()).then(|| {
            self.next += 1;
            committed.asked.push(-self.next);
            committed.waiting += 1;
            -self.next
        })
    }

    /// Records that a request failed, or that its outcome is unknown.
    pub(super) fn refused(&mut self, place: GroupPartition, value: i64) {
        let committed = self.values.entry(place).or_default();
        committed.waiting -= 1;
        committed.refused.push(value);
    }

    pub(super) fn acknowledge(&mut self, place: GroupPartition, value: i64) {
        self.acknowledged += 1;
        self.ended += u64::from(value < 0);
        let committed = self.values.entry(place).or_default();
        committed.waiting -= 1;
        if let Some(index) = committed.asked.iter().position(|v| *v == value) {
            committed.promised = committed.promised.max(index + 1);
        }
    }

    /// Returns whether a request for this group and topic awaits a response.
    pub(super) fn is_waited_for(&self, place: GroupPartition) -> bool {
        self.values.get(&place).is_some_and(|committed| committed.waiting > 0)
    }

    /// Returns how many commits and deletions for this group and topic were acknowledged or superseded. The count
    /// grows with each acknowledgement.
    pub(super) fn promised(&self, place: GroupPartition) -> usize {
        self.values.get(&place).map_or(0, |committed| committed.promised)
    }

    /// Forgets the pending requests after the broker has stopped.
    pub(super) fn stopped(&mut self) {
        for committed in self.values.values_mut() {
            committed.waiting = 0;
            committed.refused.clear();
        }
    }

    /// Returns the groups and topics that have commits.
    pub(super) fn places(&self) -> Vec<GroupPartition> {
        self.values.keys().copied().collect()
    }

    /// Handles a missing offset: records an expiry if the last acknowledged commit is older than the retention time.
    fn end_old(&mut self, place: GroupPartition) {
        let committed = self.values.entry(place).or_default();
        let Some(last) = committed.promised.checked_sub(1) else { return };
        let is_old = |value: &i64| {
            let time = self.times.get(value);
            time.is_some_and(|time| self.time_max.saturating_sub(*time) >= self.retention_ms)
        };
        // A later, unacknowledged commit may have been applied and expired too.
        let Some(at) = committed.asked[last..].iter().rposition(is_old) else { return };
        if committed.asked[last..].iter().any(|value| *value < 0) {
            return;
        }
        self.next += 1;
        self.expired += 1;
        committed.asked.insert(last + at + 1, -self.next);
    }

    /// Checks that the offset that a coordinator reports is not older than the last acknowledged commit. If the
    /// broker has `restarted`, any requests later than the reported one are known to be lost.
    pub(super) fn see(&mut self, place: GroupPartition, value: Option<i64>, restarted: bool) -> CheckResult {
        if value.is_none() {
            self.end_old(place);
        }
        let committed = self.values.entry(place).or_default();
        let told = |is: &dyn Fn(i64) -> bool, from: usize| {
            committed.asked[from..].iter().position(|asked| is(*asked)).map(|i| from + i + 1)
        };
        let index = match value {
            Some(value) => told(&|asked| asked == value, 0),
            None if committed.promised == 0 => Some(0),
            // A missing offset matches any deletion that is not older than the last acknowledged request.
            None => told(&|asked| asked < 0, committed.promised - 1),
        };
        let (group, topic) = place;
        let last = committed.promised.checked_sub(1).map(|last| committed.asked[last]);
        let Some(index) = index else {
            return Err(format!(
                "group {group}, topic {topic}: {value:?} is committed, {last:?} was promised"
            ));
        };
        if index < committed.promised {
            return Err(format!(
                "group {group}, topic {topic}: {value:?} is committed, {last:?} was promised"
            ));
        }
        let is_new = index > committed.promised;
        self.settled += u64::from(is_new && committed.refused.contains(&committed.asked[index - 1]));
        committed.promised = index;
        if restarted {
            committed.asked.truncate(index);
        }
        Ok(())
    }
}
