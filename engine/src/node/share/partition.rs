//! One share partition in the memory of its leader.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use base::{Bug, Instant, LeaderEpoch, PartitionKey, Signal, planted};
use coordinator::share::{DeadLetterRange, SharePartition, ShareSnapshot};
use metadata::config::ShareGroupConfig;
use rustc_hash::FxHashMap;
use wire::ErrorCode;

use super::waiters::Waiters;
use crate::node::sync::local_lock::LocalLock;

/// The assumed size of a record until the partition has been read.
const INITIAL_BYTES_PER_OFFSET: usize = 1024;

/// The progress of a share partition's writes to the group coordinator. They are numbered from 1.
#[derive(Debug, Default)]
pub(super) struct WriteProgress {
    pub(super) started: u64,
    pub(super) durable: u64,
    /// A write with this number is needed even if no record has changed.
    pub(super) required: u64,
    /// The version of the records in the latest durable write.
    pub(super) durable_version: u64,
    /// No more writes will complete.
    pub(super) has_ended: bool,
}

/// A session's use of a share partition.
#[derive(Debug)]
struct Attachment {
    added_by: u64,
    /// The write that proves that this leader still owned the state after the session added the partition.
    write: u64,
}

/// A group's state in one partition, for one claim by one leader.
#[derive(Debug)]
pub(super) struct LoadedPartition {
    pub(super) group: Arc<str>,
    pub(super) key: PartitionKey,
    pub(super) leader_epoch: LeaderEpoch,
    /// The group's settings, as of the latest metadata.
    pub(super) config: RefCell<Rc<ShareGroupConfig>>,
    /// Empty until the claim has succeeded.
    pub(super) records: RefCell<SharePartition>,
    pub(super) writes: RefCell<WriteProgress>,
    /// Notified when a write may be needed, or the partition is unloaded.
    pub(super) changed: Signal,
    /// Notified when a write has become durable, or the partition is unloaded.
    pub(super) stored: Signal,
    /// The pending dead letters in the latest durable write.
    pub(super) dead_letters: RefCell<Vec<DeadLetterRange>>,
    /// Whether a task is writing them.
    pub(super) is_archiving: Cell<bool>,
    pub(super) is_unloaded: Cell<bool>,
    /// The error for the fetches that waited for a failed load.
    pub(super) load_error: Cell<Option<ErrorCode>>,
    pub(super) waiters: RefCell<Waiters>,
    /// Keeps several members from reading the same records from disk.
    pub(super) reading: LocalLock,
    /// The average over the latest read, which determines the size of the next disk read.
    pub(super) bytes_per_offset: Cell<usize>,
    pub(super) last_used: Cell<Instant>,
    sessions: RefCell<FxHashMap<u64, Attachment>>,
}

impl LoadedPartition {
    pub(super) fn new(
        group: Arc<str>,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        config: ShareGroupConfig,
        now: Instant,
    ) -> Self {
        LoadedPartition {
            group,
            key,
            leader_epoch,
            config: RefCell::new(Rc::new(config)),
            records: RefCell::new(SharePartition::load(&ShareSnapshot::default())),
            writes: RefCell::default(),
            changed: Signal::new(),
            stored: Signal::new(),
            dead_letters: RefCell::default(),
            is_archiving: Cell::new(false),
            is_unloaded: Cell::new(false),
            load_error: Cell::new(None),
            waiters: RefCell::default(),
            reading: LocalLock::default(),
            bytes_per_offset: Cell::new(INITIAL_BYTES_PER_OFFSET),
            last_used: Cell::new(now),
            sessions: RefCell::default(),
        }
    }

    pub(super) fn config(&self) -> Rc<ShareGroupConfig> {
        self.config.borrow().clone()
    }

    /// Returns the number of locks that have expired, and when the next one will.
    pub(super) fn expire_locks(&self, now: Instant) -> (u64, Option<Instant>) {
        let mut records = self.records.borrow_mut();
        match records.next_expiry() {
            Some(expiry) if expiry <= now => {
                (records.expire_locks(now, &self.config()), records.next_expiry())
            }
            next => (0, next),
        }
    }

    /// Whether unloading would lose no lock, change or work in progress.
    pub(super) fn is_idle(&self) -> bool {
        let records = self.records.borrow();
        records.next_expiry().is_none()
            && self.is_durable(records.version()) == Some(true)
            && !self.is_archiving.get()
            && self.waiters.borrow().is_empty()
    }

    pub(super) fn needs_write(&self) -> bool {
        let writes = self.writes.borrow();
        writes.required > writes.durable || self.records.borrow().version() > writes.durable_version
    }

    /// Registers a session, and requests a write if the session has just added the partition.
    pub(super) fn attach(&self, session: u64, added_by: u64) {
        let mut sessions = self.sessions.borrow_mut();
        if sessions.get(&session).is_none_or(|attachment| attachment.added_by < added_by) {
            let mut writes = self.writes.borrow_mut();
            writes.required = writes.started + 1;
            sessions.insert(session, Attachment { added_by, write: writes.required });
            self.changed.notify();
        }
    }

    /// Removes a session, and returns whether it was registered.
    pub(super) fn detach(&self, session: u64) -> bool {
        self.sessions.borrow_mut().remove(&session).is_some()
    }

    /// Whether the session may acquire records.
    pub(super) fn serves(&self, session: u64) -> bool {
        let is_confirmed = |attachment: &Attachment| attachment.write <= self.writes.borrow().durable;
        !self.is_unloaded.get() && self.sessions.borrow().get(&session).is_some_and(is_confirmed)
    }

    /// Waits until the session may acquire records, or never will.
    pub(super) async fn until_serving(&self, session: u64) {
        while !self.serves(session)
            && !self.is_unloaded.get()
            && self.sessions.borrow().contains_key(&session)
        {
            self.stored.wait().await;
        }
    }

    /// Waits until `version` of the records is durable, or never will be.
    pub(super) async fn until_decided(&self, version: u64) {
        while self.is_durable(version).is_none() {
            self.stored.wait().await;
        }
    }

    /// Whether `version` of the records is durable, or `None` while that is undecided.
    pub(super) fn is_durable(&self, version: u64) -> Option<bool> {
        let writes = self.writes.borrow();
        if writes.durable_version >= version || planted(Bug::ConfirmUnstoredAck) {
            Some(true)
        } else {
            writes.has_ended.then_some(false)
        }
    }
}
