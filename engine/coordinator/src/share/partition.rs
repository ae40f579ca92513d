//! The state machine of a share group's records in one partition.
//!
//! ```text
//!            acquire            accept, gap
//! Available ─────────▶ Acquired ───────────────────────────────────────▶ finished
//!     ▲                  │  │    reject, delivery limit                     ▲
//!     └──────────────────┘  └────────────────────────▶ Archiving ───────────┘
//!   release, expiry, session close                           dead letter written
//! ```
//!
//! A group without a dead-letter topic skips `Archiving`.

use std::ops::Range;

use base::{Bug, Instant, LeaderEpoch, Offset, planted};
use metadata::config::ShareGroupConfig;
use wire::ErrorCode;

use super::round::{DeadLetterProducer, DeadLetterRound, ROUND_RANGES_MAX};
use super::snapshot::{
    DeadLetterCause, DeadLetterRange, ShareSnapshot, StoredRange, UNFINISHED_RECORDS_MAX, length,
};
use super::spans::{Delivery, LockOwner, RecordState, Spans};

/// The outcome that a share group member reports for a record. The discriminants are the wire values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record should be delivered again.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    /// Converts a wire value to an acknowledgement type.
    #[must_use]
    pub fn from_code(code: i8) -> Option<AcknowledgeType> {
        [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew]
            .get(usize::try_from(code).ok()?)
            .copied()
    }
}

/// Why the acknowledgements for a partition were refused. None of them has been applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AcknowledgeError {
    /// The request violates the protocol.
    #[error("Invalid acknowledgement batch: {0}.")]
    Malformed(&'static str),
    /// The member does not hold this record's lock.
    #[error("The record at offset {0} is not acquired by this member. Its lock may have expired.")]
    NotAcquired(Offset),
    /// The group does not permit renewals.
    #[error("Lock renewal is disabled for this group (share.renew.acknowledge.enable).")]
    RenewDisabled,
}

impl AcknowledgeError {
    /// Kafka's error code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Malformed(_) => ErrorCode::InvalidRequest,
            Self::NotAcquired(_) | Self::RenewDisabled => ErrorCode::InvalidRecordState,
        }
    }
}

/// Consecutive offsets with the same acknowledgement type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// The outcome that the member reports for these records.
    pub kind: AcknowledgeType,
}

impl Acknowledgement {
    /// Parses one acknowledgement batch of a request and appends it to `out`, which holds the partition's earlier
    /// acknowledgements. `last` is inclusive.
    ///
    /// # Errors
    /// The batch is malformed, or does not follow the previous batch.
    pub fn parse_into(
        out: &mut Vec<Acknowledgement>,
        first: i64,
        last: i64,
        types: &[i8],
    ) -> Result<(), AcknowledgeError> {
        use AcknowledgeError::Malformed;
        if first < out.last().map_or(0, |previous| previous.offsets.end.0) || last < first || last == i64::MAX
        {
            return Err(Malformed("offsets must be valid, ascending and not overlap"));
        }
        if types.len() != 1 && types.len() as i64 != last - first + 1 {
            return Err(Malformed("expected one acknowledgement type, or one for each offset"));
        }
        let mut start = Offset(first);
        for run in types.chunk_by(|a, b| a == b) {
            let kind = AcknowledgeType::from_code(run[0]).ok_or(Malformed("unknown acknowledgement type"))?;
            if out.len() >= UNFINISHED_RECORDS_MAX {
                return Err(Malformed("more offsets than a member can acquire"));
            }
            let end = if types.len() == 1 { Offset(last + 1) } else { start.plus(run.len() as i64) };
            out.push(Acknowledgement { offsets: start..end, kind });
            start = end;
        }
        Ok(())
    }
}

/// A record batch in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogBatch {
    /// The batch's offsets, from its base offset to one past its last offset.
    pub offsets: Range<Offset>,
    /// False for control batches, empty batches and, under `read_committed`, aborted batches.
    pub deliverable: bool,
}

/// A member's request for records.
#[derive(Clone, Copy, Debug)]
pub struct AcquireRequest {
    /// The member that acquires the records.
    pub owner: LockOwner,
    /// The offset at which the log was read. Offsets from here on that no batch covers have no record.
    pub read_from: Offset,
    /// The number of records wanted.
    pub records_max: usize,
    /// Whether to stop in the middle of a batch when the record or lock limit is reached, instead of acquiring the
    /// whole batch (KIP-1206).
    pub record_limit: bool,
    /// Whether the fetch response contains no records from other partitions so far.
    pub is_first: bool,
    /// The current time, from which the lock duration is counted.
    pub now: Instant,
}

/// Consecutive records that a member has acquired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcquiredRange {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// How often the records have been delivered. It is 1 for the first delivery.
    pub delivery_count: i16,
}

/// An acquisition in progress.
struct Acquisition<'a> {
    request: &'a AcquireRequest,
    config: &'a ShareGroupConfig,
    /// The number of records still wanted. It becomes negative if a whole batch is acquired that has more records
    /// than wanted.
    wanted: i64,
    ranges: Vec<AcquiredRange>,
}

impl Acquisition<'_> {
    fn add(&mut self, offsets: Range<Offset>, count: i16) -> Delivery {
        self.wanted -= length(&offsets);
        match self.ranges.last_mut() {
            Some(last) if last.offsets.end == offsets.start && last.delivery_count == count => {
                last.offsets.end = offsets.end
            }
            _ => self.ranges.push(AcquiredRange { offsets, delivery_count: count }),
        }
        let expires = self.request.now.after(self.config.lock_duration);
        Delivery { state: RecordState::Acquired { owner: self.request.owner, expires }, count }
    }
}

/// The records of one partition, as one share group sees them.
///
/// Changes apply immediately in memory. The caller stores a [`snapshot`](Self::snapshot) whenever the
/// [`version`](Self::version) has risen, and confirms an acknowledgement once a snapshot that includes the
/// acknowledgement is durable.
#[derive(Clone, Debug)]
pub struct SharePartition {
    unfinished: Spans,
    end: Offset,
    log_start: Offset,
    version: u64,
    /// The earlier leader epochs of the loaded snapshot, which are copied into all later snapshots.
    earlier_epochs: Vec<(LeaderEpoch, Offset)>,
    round: Option<Box<DeadLetterRound>>,
}

impl SharePartition {
    /// Restores the state from a stored snapshot. The version counter starts at 0.
    #[must_use]
    pub fn load(snapshot: &ShareSnapshot) -> SharePartition {
        let mut unfinished = Spans::default();
        for range in &snapshot.unfinished {
            let state = range.dead_letter.map_or(RecordState::Available, RecordState::Archiving);
            unfinished.insert(range.offsets.clone(), Delivery { state, count: range.delivery_count });
        }
        let earlier_epochs = snapshot.earlier_epochs.clone();
        SharePartition {
            unfinished,
            end: snapshot.end,
            log_start: Offset::ZERO,
            version: 0,
            earlier_epochs,
            round: snapshot.round.clone(),
        }
    }

    /// Returns a counter that increases with every change that has to be stored. Taking or renewing a lock is not
    /// such a change.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the first offset that the group has not finished processing.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.unfinished.iter().next().map_or(self.end, |(offsets, _)| offsets.start)
    }

    /// Returns the end of the delivered range: no record at or above this offset has been delivered.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// The first offset that can be acquired, or `None` while the lock limit prevents any acquisition.
    #[must_use]
    pub fn next_fetch_offset(&self, config: &ShareGroupConfig) -> Option<Offset> {
        let available = self.unfinished.iter().find(|(_, delivery)| delivery.state == RecordState::Available);
        available.map(|(offsets, _)| offsets.start).or((self.free_locks(config) > 0).then_some(self.end))
    }

    /// Returns how many offsets below `log_end` are waiting for a delivery.
    #[must_use]
    pub fn available_records(&self, log_end: Offset) -> usize {
        let released =
            self.unfinished.iter().filter(|(_, delivery)| delivery.state == RecordState::Available);
        let released: i64 = released.map(|(offsets, _)| length(&offsets)).sum();
        (released + length(&(self.end..log_end))) as usize
    }

    /// Whether the records below `log_end` would take all free locks.
    #[must_use]
    pub fn reaches_lock_limit(&self, log_end: Offset, config: &ShareGroupConfig) -> bool {
        length(&(self.end..log_end)) >= self.free_locks(config)
    }

    /// Whether the next delivery of the record at `offset` reaches the delivery limit. Such a record must be the only
    /// one in its fetch response.
    #[must_use]
    pub fn is_last_attempt(&self, offset: Offset, config: &ShareGroupConfig) -> bool {
        self.unfinished.within(offset..offset.plus(1)).any(|(_, old)| old.count >= config.delivery_limit - 1)
    }

    /// When the first lock expires, or `None` if no record is locked.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        let expiries = self.unfinished.iter().filter_map(|(_, delivery)| match delivery.state {
            RecordState::Acquired { expires, .. } => Some(expires),
            _ => None,
        });
        expiries.min()
    }

    /// Returns the state to store. Locks are not stored, so an acquired record appears as it was before its
    /// acquisition.
    #[must_use]
    pub fn snapshot(&self) -> ShareSnapshot {
        let mut unfinished: Vec<StoredRange> = Vec::new();
        for (offsets, Delivery { state, count }) in self.unfinished.iter() {
            let (delivery_count, dead_letter) = match state {
                RecordState::Available => (count, None),
                RecordState::Acquired { .. } if planted(Bug::StoreAcquiredAsFinished) => continue,
                RecordState::Acquired { .. } => (count - 1, None),
                RecordState::Archiving(cause) => (count, Some(cause)),
            };
            let continued = (offsets.start, delivery_count, dead_letter);
            match unfinished.last_mut() {
                Some(last) if (last.offsets.end, last.delivery_count, last.dead_letter) == continued => {
                    last.offsets.end = offsets.end
                }
                _ => unfinished.push(StoredRange { offsets, delivery_count, dead_letter }),
            }
        }
        let undelivered = unfinished.pop_if(|last| last.offsets.end == self.end && last.delivery_count == 0);
        let end = undelivered.map_or(self.end, |range| range.offsets.start);
        ShareSnapshot {
            unfinished,
            end,
            earlier_epochs: self.earlier_epochs.clone(),
            round: self.round.clone(),
        }
    }

    /// Locks the available records in consecutive log batches, and marks offsets without a deliverable record as
    /// finished. Returns the acquired ranges in ascending order.
    ///
    /// The partition's state may have changed since the caller read the batches.
    pub fn acquire(
        &mut self,
        request: &AcquireRequest,
        batches: impl IntoIterator<Item = LogBatch>,
        config: &ShareGroupConfig,
    ) -> Vec<AcquiredRange> {
        let wanted = request.records_max.min(UNFINISHED_RECORDS_MAX) as i64;
        let mut acquisition = Acquisition { request, config, wanted, ranges: Vec::new() };
        let mut position = request.read_from;
        for batch in batches {
            if position > self.end || (batch.deliverable && acquisition.wanted <= 0) {
                break;
            }
            if batch.deliverable {
                self.skip(position..batch.offsets.start);
                self.acquire_released(batch.offsets.clone(), &mut acquisition);
                self.acquire_undelivered(batch.offsets.end, &mut acquisition);
            } else {
                self.skip(position..batch.offsets.end);
            }
            position = position.max(batch.offsets.end);
        }
        acquisition.ranges
    }

    fn acquire_released(&mut self, mut batch: Range<Offset>, acquisition: &mut Acquisition<'_>) {
        let limit = acquisition.config.delivery_limit;
        while acquisition.wanted > 0 {
            let next =
                self.unfinished.within(batch.clone()).find(|(_, old)| old.state == RecordState::Available);
            let Some((available, old)) = next else { return };
            let count = old.count.saturating_add(1);
            // A record that crashes its consumer must not use up the delivery attempts of its neighbors. Once half of
            // the attempts are used, records are therefore delivered in ever smaller sets, and one at a time on the
            // last attempt.
            let is_last = count >= limit;
            let suspect = is_last || old.count >= ((limit + 1) / 2).max(2);
            let mut records = length(&available);
            if suspect {
                if !acquisition.ranges.is_empty() || is_last && !acquisition.request.is_first {
                    acquisition.wanted = 0;
                    return;
                }
                acquisition.wanted = if is_last { 1 } else { (records / 2).clamp(1, acquisition.wanted) };
            }
            if suspect || acquisition.request.record_limit {
                records = records.min(acquisition.wanted);
            }
            batch.start = available.start.plus(records);
            let locked = acquisition.add(available.start..batch.start, count);
            self.unfinished.update(available.start..batch.start, &|_| Some(locked));
        }
    }

    fn acquire_undelivered(&mut self, batch_end: Offset, acquisition: &mut Acquisition<'_>) {
        let allowed = acquisition.wanted.min(self.free_locks(acquisition.config));
        let capacity = UNFINISHED_RECORDS_MAX as i64 - self.unfinished.records();
        let records_max = if acquisition.request.record_limit { allowed } else { capacity };
        let records = length(&(self.end..batch_end)).min(records_max);
        if allowed > 0 && records > 0 {
            let offsets = self.end..self.end.plus(records);
            self.end = offsets.end;
            self.unfinished.insert(offsets.clone(), acquisition.add(offsets, 1));
        }
    }

    fn free_locks(&self, config: &ShareGroupConfig) -> i64 {
        config.locks_max.min(UNFINISHED_RECORDS_MAX) as i64 - self.unfinished.records()
    }

    /// Marks offsets without a deliverable record as finished, unless they are locked. Ignores a range that starts
    /// above the end offset, because the records before that range have not been delivered yet.
    pub fn skip(&mut self, offsets: Range<Offset>) {
        if offsets.is_empty() || offsets.start > self.end {
            return;
        }
        self.update(offsets.clone(), &|old| (old.state != RecordState::Available).then_some(old));
        self.extend_to(offsets.end);
    }

    /// Applies all of a member's acknowledgements, or none. They must be ascending and disjoint.
    ///
    /// As in Kafka, offsets below the start offset are ignored: retention may delete a record while it is locked.
    ///
    /// # Errors
    /// The member does not hold one of the locks, or may not renew it.
    pub fn acknowledge(
        &mut self,
        owner: LockOwner,
        acknowledgements: &[Acknowledgement],
        now: Instant,
        config: &ShareGroupConfig,
    ) -> Result<(), AcknowledgeError> {
        let floor = self.start_offset().max(self.log_start);
        let clipped =
            acknowledgements.iter().map(|ack| (ack.offsets.start.max(floor)..ack.offsets.end, ack.kind));
        for (offsets, kind) in clipped.clone() {
            if kind == AcknowledgeType::Renew && !config.renew_enabled {
                return Err(AcknowledgeError::RenewDisabled);
            }
            self.check_locks(owner, offsets)?;
        }
        let renewed = RecordState::Acquired { owner, expires: now.after(config.lock_duration) };
        for (offsets, kind) in clipped {
            match kind {
                AcknowledgeType::Gap | AcknowledgeType::Accept => self.update(offsets, &|_| None),
                AcknowledgeType::Release => self.update(offsets, &|old| released(old, config)),
                AcknowledgeType::Reject => {
                    self.update(offsets, &|old| abandoned(old, DeadLetterCause::Rejected, config))
                }
                AcknowledgeType::Renew => {
                    self.unfinished.update(offsets, &|old| Some(Delivery { state: renewed, ..old }))
                }
            };
        }
        Ok(())
    }

    fn check_locks(&self, owner: LockOwner, offsets: Range<Offset>) -> Result<(), AcknowledgeError> {
        let mut position = offsets.start;
        for (span, delivery) in self.unfinished.within(offsets.clone()) {
            if span.start != position || !is_locked_by(delivery, owner) {
                break;
            }
            position = span.end;
        }
        if position < offsets.end { Err(AcknowledgeError::NotAcquired(position)) } else { Ok(()) }
    }

    /// Releases the locks of a closed share session, and returns how many were released. The interrupted deliveries
    /// still count towards the delivery limit. Otherwise a record that crashes its consumer would be delivered
    /// forever.
    pub fn release_owner(&mut self, owner: LockOwner, config: &ShareGroupConfig) -> u64 {
        let change = |old| if is_locked_by(old, owner) { released(old, config) } else { Some(old) };
        self.update(Offset::ZERO..self.end, &change) as u64
    }

    /// Releases the expired locks, and returns their number.
    pub fn expire_locks(&mut self, now: Instant, config: &ShareGroupConfig) -> u64 {
        let change = |old: Delivery| match old.state {
            RecordState::Acquired { expires, .. } if expires <= now => released(old, config),
            _ => Some(old),
        };
        self.update(Offset::ZERO..self.end, &change) as u64
    }

    /// Marks the records below the new log start offset as finished, except those that still wait for their dead
    /// letter to be written.
    pub fn advance_log_start(&mut self, log_start: Offset) {
        if log_start > self.log_start {
            self.log_start = log_start;
            self.update(Offset::ZERO..log_start, &|old| is_archiving(old).then_some(old));
            self.extend_to(log_start);
        }
    }

    /// Assigns sequence numbers to the pending dead letters, replacing any earlier round. They may be written once a
    /// snapshot with this change is durable.
    pub fn begin_round(&mut self, producer: DeadLetterProducer) {
        let pending = self.unfinished.iter().filter(|(_, delivery)| is_archiving(*delivery));
        let offsets: Vec<_> = pending.map(|(offsets, _)| offsets).take(ROUND_RANGES_MAX).collect();
        if !offsets.is_empty() {
            self.round = Some(Box::new(DeadLetterRound { producer, offsets }));
            self.version += 1;
        }
    }

    /// Returns the current round's producer, its next sequence number and its unwritten dead letters, if it has any.
    #[must_use]
    pub fn rest_of_round(&self) -> Option<(DeadLetterProducer, i32, Vec<DeadLetterRange>)> {
        let round = self.round.as_deref()?;
        let spans = round.offsets.iter().flat_map(|offsets| self.unfinished.within(offsets.clone()));
        let pending: Vec<_> = spans
            .filter_map(|(offsets, Delivery { state, count })| match state {
                RecordState::Archiving(cause) => {
                    Some(DeadLetterRange { offsets, delivery_count: count, cause })
                }
                _ => None,
            })
            .collect();
        let sequence = round.sequence_of(pending.first()?.offsets.start);
        Some((round.producer, sequence, pending))
    }

    /// Marks the records in `offsets` as finished, after their dead letters have been written. The records of a round
    /// must be archived in ascending order.
    pub fn archive(&mut self, offsets: Range<Offset>) {
        self.round.take_if(|round| round.offsets.last().is_none_or(|last| last.end <= offsets.end));
        self.update(offsets, &|old| (!is_archiving(old)).then_some(old));
    }

    fn extend_to(&mut self, end: Offset) {
        if end > self.end {
            self.end = end;
            self.version += 1;
        }
    }

    fn update(&mut self, offsets: Range<Offset>, change: &dyn Fn(Delivery) -> Option<Delivery>) -> i64 {
        let changed = self.unfinished.update(offsets, change);
        self.version += u64::from(changed > 0);
        changed
    }
}

fn is_locked_by(delivery: Delivery, member: LockOwner) -> bool {
    matches!(delivery.state, RecordState::Acquired { owner, .. } if owner == member || planted(Bug::ReleaseForeignLocks))
}

fn is_archiving(delivery: Delivery) -> bool {
    matches!(delivery.state, RecordState::Archiving(_))
}

/// Returns a record's state after a failed delivery, or `None` if the record is finished.
fn released(old: Delivery, config: &ShareGroupConfig) -> Option<Delivery> {
    if old.count >= config.delivery_limit {
        return abandoned(old, DeadLetterCause::DeliveryLimit, config)
            .filter(|_| !planted(Bug::OmitDeadLetter));
    }
    Some(Delivery { state: RecordState::Available, ..old })
}

/// Returns the state of a record that will not be delivered again: `Archiving` if the group has a dead-letter topic,
/// otherwise `None` (finished).
fn abandoned(old: Delivery, cause: DeadLetterCause, config: &ShareGroupConfig) -> Option<Delivery> {
    config.dead_letter_topic.is_some().then_some(Delivery { state: RecordState::Archiving(cause), ..old })
}
