//! The consumers' side of the data check, which detects lost, duplicate, reordered and corrupt records.

use std::collections::{BTreeMap, BTreeSet};

use super::backlog::BacklogBound;
use super::evidence::{Evidence, ReaderGroup, SessionEvidence};
use super::ledger::{Ledgers, SentSequences};
use super::queue::{Acceptance, QueueEvidence};
use super::retention::Retention;
use super::sequence_set::SequenceSet;
use super::span::Span;
use super::verdict::ReadEnd;
use crate::stamp::Stamp;

/// A partition counts as unavailable after this long without a successful Fetch response. Even an idle partition gets
/// two responses per second.
const UNAVAILABLE_NS: u64 = 5_000_000_000;

/// Identifies one consumer's ownership of one partition, from assignment to revocation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionId(usize);

/// Identifies one partition of one share group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueId(usize);

#[derive(Debug)]
struct Session {
    /// The summary of what the consumer read before the offset range in `current`.
    evidence: SessionEvidence,
    current: Span,
    revoked: bool,
    /// The scheduled send time of the last record read.
    position_ns: u64,
    /// The time of the last successful Fetch response.
    served_ns: u64,
}

/// Collects what the consumers of one thread read.
#[derive(Debug)]
pub struct Checker {
    run: u32,
    producers: usize,
    retention: Retention,
    /// The start of the run, on the clock that all workers share. `now_ns` is the current time on the same clock.
    began_ns: u64,
    now_ns: u64,
    existing_topic: bool,
    groups: BTreeSet<ReaderGroup>,
    subscriptions: Vec<(usize, SequenceSet)>,
    sessions: Vec<Session>,
    queue_ids: BTreeMap<(ReaderGroup, u32), QueueId>,
    queues: Vec<QueueEvidence>,
    records_read: u64,
    /// The partitions that have been unknown in every Metadata response since the given time.
    unknown_since_ns: BTreeMap<u32, u64>,
}

impl Checker {
    /// Creates a checker for run `run`. `producers` is the total over all workers. Records of other clients are
    /// allowed only if `existing_topic` is set.
    #[must_use]
    pub fn new(run: u32, producers: usize, existing_topic: bool) -> Checker {
        let (groups, sessions) = (BTreeSet::new(), Vec::new());
        Checker {
            run,
            producers,
            retention: Retention::default(),
            began_ns: 0,
            now_ns: 0,
            existing_topic,
            groups,
            subscriptions: Vec::new(),
            sessions,
            queue_ids: BTreeMap::new(),
            queues: Vec::new(),
            records_read: 0,
            unknown_since_ns: BTreeMap::new(),
        }
    }

    /// Sets the topics' cleanup settings. No record of the run is older than `began_ns`.
    pub fn set_retention(&mut self, retention: Retention, began_ns: u64) {
        (self.retention, self.began_ns) = (retention, began_ns);
    }

    /// Sets the time by which [`Checker::skip_to`], [`Checker::deliver`] and [`Checker::evidence`] measure a record's age.
    pub fn set_time(&mut self, now_ns: u64) {
        self.now_ns = now_ns;
    }

    /// Returns whether the check needs [`Checker::set_end_offsets`], which is the case if a topic has a size limit.
    #[must_use]
    pub fn needs_end_offsets(&self) -> bool {
        self.retention.limits_size()
    }

    /// Sets the log end offsets after all consumers have finished.
    pub fn set_end_offsets(&mut self, ends: Vec<i64>) {
        self.retention.ends = ends;
    }

    /// Notes in `sent` that the producer's next records for `partition` get a timestamp of `now_ns` or later.
    pub fn sending(&self, partition: usize, sent: &mut SentSequences, now_ns: u64) {
        let last_ns = sent.send_times.last().map_or(self.began_ns, |(time_ns, _)| *time_ns);
        if now_ns.saturating_sub(last_ns) >= self.retention.of(partition as u32).time_resolution_ns() {
            sent.push_send_time(now_ns);
        }
    }

    /// Declares a consumer group, so that the records it should read count as unchecked even if it never gets an
    /// assignment.
    pub fn expect_group(&mut self, group: ReaderGroup) {
        self.groups.insert(group);
    }

    /// Declares that the consumer group or share group with this index reads only some partitions.
    pub fn subscribe(&mut self, group: usize, partitions: impl Iterator<Item = usize>) {
        let mut subscribed = SequenceSet::default();
        partitions.for_each(|partition| subscribed.insert(partition as u64..partition as u64 + 1));
        self.subscriptions.push((group, subscribed));
    }

    /// Notes that a consumer starts reading a partition at `offset`. `origin` is the offset at which its group first
    /// started in that partition.
    pub fn assign(&mut self, group: ReaderGroup, partition: usize, origin: i64, offset: i64) -> SessionId {
        self.expect_group(group);
        let evidence = SessionEvidence {
            group,
            partition: partition as u32,
            origin,
            spans: Vec::new(),
            passes: Vec::new(),
            end: ReadEnd::Interrupted,
            backlog: BacklogBound::at(offset as u64),
            skipped_by_age_ns: 0,
        };
        self.sessions.push(Session {
            evidence,
            current: Span::at(offset),
            revoked: false,
            position_ns: 0,
            served_ns: 0,
        });
        SessionId(self.sessions.len() - 1)
    }

    /// Notes that a consumer has stopped reading a partition because the partition moves to another consumer.
    pub fn revoke(&mut self, session: SessionId) {
        self.sessions[session.0].revoked = true;
    }

    /// Checks the value of the next record. If this run produced the record, returns its stamp (the value prefix that
    /// identifies it).
    pub fn record(&mut self, session: SessionId, value: &[u8]) -> Option<Stamp> {
        let Session { evidence, current: span, position_ns, served_ns, .. } = &mut self.sessions[session.0];
        match Stamp::read(value).filter(|stamp| stamp.run == self.run) {
            Some(stamp) if (stamp.producer as usize) < self.producers => {
                span.record(stamp.producer, stamp.sequence);
                *position_ns = stamp.planned_ns;
                evidence.backlog.read(span.end as u64, stamp.planned_ns, *served_ns);
                self.records_read += 1;
                return Some(stamp);
            }
            None if self.existing_topic => span.foreign += 1,
            _ => span.corrupt += 1,
        }
        None
    }

    /// Notes a Fetch response without an error, even an empty one.
    pub fn served(&mut self, session: SessionId, now_ns: u64) {
        self.sessions[session.0].served_ns = now_ns;
    }

    /// Notes the partitions whose topic does not exist according to the latest Metadata response.
    pub fn set_unknown_partitions(&mut self, partitions: &[usize], now_ns: u64) {
        let previous = std::mem::take(&mut self.unknown_since_ns);
        for partition in partitions.iter().map(|partition| *partition as u32) {
            self.unknown_since_ns.insert(partition, previous.get(&partition).copied().unwrap_or(now_ns));
        }
    }

    /// Whether a partition that last responded at `served_ns` is silent, but may still have its records. A broker that
    /// has just started knows no topics, so a topic is gone only if it stays unknown.
    fn is_unavailable(&self, partition: u32, served_ns: u64) -> bool {
        let has_lasted = |since_ns: u64| self.now_ns > since_ns + UNAVAILABLE_NS;
        let is_gone = self.unknown_since_ns.get(&partition).copied().is_some_and(has_lasted);
        has_lasted(served_ns) && !is_gone
    }

    /// Counts an unreadable batch. Its records will also count as lost.
    pub fn corrupt_batch(&mut self, session: SessionId) {
        self.sessions[session.0].current.corrupt += 1;
    }

    /// Notes that all records below `offset` have been passed to [`Checker::record`].
    pub fn advance(&mut self, session: SessionId, offset: i64) {
        self.sessions[session.0].current.end = offset;
    }

    /// Notes that the consumer jumped forward to the log start offset, `offset`, because the records before it were
    /// deleted.
    pub fn skip_to(&mut self, session: SessionId, offset: i64) {
        let Session { evidence, current: span, position_ns, .. } = &mut self.sessions[session.0];
        let skipped = offset.abs_diff(span.end);
        span.skipped += skipped;
        // The last record that the consumer read was deleted too, so its age shows whether `retention.ms` can explain
        // the deletion.
        let age_ns = self.now_ns.saturating_sub(self.began_ns.max(*position_ns));
        if skipped > 0 && self.retention.of(evidence.partition).expires_at_age(age_ns) {
            span.skipped_by_age += skipped;
            evidence.skipped_by_age_ns = self.now_ns;
        }
        span.end = offset;
    }

    /// Starts a new span (a summarized range of offsets) when the consumer sends an offset commit, because another
    /// consumer may resume at the committed offset.
    pub fn commit_sent(&mut self, session: SessionId) {
        let Session { evidence, current, .. } = &mut self.sessions[session.0];
        if current.start < current.end {
            evidence.spans.push(std::mem::replace(current, Span::at(current.end)));
        }
    }

    /// Merges the consumer's spans (summarized ranges of offsets) up to the latest commit, because no consumer will
    /// resume before that commit.
    pub fn commit_acknowledged(&mut self, session: SessionId) {
        let spans = &mut self.sessions[session.0].evidence.spans;
        if let Some((first, rest)) = spans.split_first_mut() {
            rest.iter().for_each(|span| first.append(span));
        }
        spans.truncate(1);
    }

    /// Completes one pass of a consumer that reads the same records repeatedly, and returns the offset at which the
    /// next pass starts.
    pub fn rewind(&mut self, session: SessionId) -> i64 {
        let Session { evidence, current, position_ns, .. } = &mut self.sessions[session.0];
        *position_ns = 0;
        let pass = std::mem::replace(current, Span::at(evidence.origin));
        match evidence.passes.iter_mut().rfind(|(earlier, _)| *earlier == pass) {
            Some((_, times)) => *times += 1,
            None => evidence.passes.push((pass, 1)),
        }
        evidence.origin
    }

    /// Returns the handle for one partition of a share group. All of the group's members on this thread share the
    /// handle.
    pub fn queue(&mut self, group: ReaderGroup, partition: usize) -> QueueId {
        *self.queue_ids.entry((group, partition as u32)).or_insert_with(|| {
            self.queues
                .push(QueueEvidence::new(self.began_ns, self.retention.written(partition as u32).start));
            QueueId(self.queues.len() - 1)
        })
    }

    /// Checks a record that a share consumer acquired. If this run produced the record, returns its stamp (the value
    /// prefix that identifies it).
    pub fn deliver(&mut self, queue: QueueId, offset: u64, value: &[u8]) -> Option<Stamp> {
        let queue = &mut self.queues[queue.0];
        match Stamp::read(value).filter(|stamp| stamp.run == self.run) {
            Some(stamp) if (stamp.producer as usize) < self.producers => {
                queue.deliver(offset, stamp, self.now_ns);
                queue.advance(stamp.planned_ns.max(self.began_ns), self.now_ns);
                self.records_read += 1;
                return Some(stamp);
            }
            None if self.existing_topic => queue.foreign += 1,
            _ => queue.corrupt += 1,
        }
        None
    }

    /// Notes that the partition's leader responded without an error and had no records to deliver.
    pub fn queue_empty(&mut self, queue: QueueId, now_ns: u64) {
        self.queues[queue.0].empty_ns = now_ns;
    }

    /// Counts an unreadable batch that a share consumer received.
    pub fn corrupt_delivery(&mut self, queue: QueueId) {
        self.queues[queue.0].corrupt += 1;
    }

    /// Notes the result of accepting the records at these offsets.
    pub fn accept(&mut self, queue: QueueId, offsets: &SequenceSet, acceptance: Acceptance) {
        self.queues[queue.0].accept(offsets, acceptance);
    }

    /// The records of this run that were read so far, including redeliveries.
    #[must_use]
    pub fn records_read(&self) -> u64 {
        self.records_read
    }

    /// A snapshot of what this thread has sent and read.
    #[must_use]
    pub fn evidence(&self, ledgers: &Ledgers, end: ReadEnd) -> Evidence {
        let snapshot = |session: &Session| {
            let mut evidence = session.evidence.clone();
            evidence.spans.push(session.current.clone());
            // Unread records count as lost only if the leader still responds or the topic is gone. Otherwise the
            // leader may have them, so they stay unchecked.
            let is_unavailable =
                end == ReadEnd::Stalled && self.is_unavailable(evidence.partition, session.served_ns);
            if !session.revoked && !is_unavailable {
                evidence.end = end;
            }
            evidence
        };
        let queue = |partition: u32, id: &QueueId| {
            let mut queue = self.queues[id.0].clone();
            queue.advance(self.now_ns, self.now_ns);
            queue.unavailable = self.is_unavailable(partition, queue.empty_ns);
            queue
        };
        Evidence {
            expiry: None,
            retention: self.retention.clone(),
            elapsed_ns: self.now_ns.saturating_sub(self.began_ns),
            ended_ns: self.now_ns,
            sent: ledgers.to_vec(),
            groups: self.groups.iter().copied().collect(),
            subscriptions: self.subscriptions.clone(),
            sessions: self.sessions.iter().map(snapshot).collect(),
            queues: self.queue_ids.iter().map(|(key, id)| (*key, queue(key.1, id))).collect(),
            stalled: end == ReadEnd::Stalled,
            interrupted: end == ReadEnd::Interrupted && !self.groups.is_empty(),
        }
    }
}
