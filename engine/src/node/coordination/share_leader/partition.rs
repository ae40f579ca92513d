//! The in-memory state of one share partition on the partition's leader.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use base::{Bug, Instant, LeaderEpoch, PartitionKey, Signal, planted};
use coordinator::share::{DeadLetterProducer, DeadLetterRange, SharePartition, ShareSnapshot};
use metadata::config::ShareGroupConfig;
use rustc_hash::FxHashMap;
use wire::ErrorCode;

use super::waiters::Waiters;
use crate::node::context::sync::local_lock::LocalLock;
use crate::node::coordination::dead_letters::stall::DeadLetterStall;

/// The assumed size of a record until the partition has been read.
const INITIAL_BYTES_PER_OFFSET: usize = 1024;

/// The progress of writing a share partition's state to the group coordinator. The writes are numbered from 1.
#[derive(Debug, Default)]
pub(super) struct WriteProgress {
    pub(super) started: u64,
    pub(super) durable: u64,
    /// The number of the last write that must take place even if no record's state has changed.
    pub(super) required: u64,
    /// The version of the in-memory record state that the latest durable write contained.
    pub(super) durable_version: u64,
    /// Set once the partition has stopped writing its state, so that pending changes will never become durable.
    pub(super) has_ended: bool,
}

/// The registration of a share session with a share partition.
#[derive(Debug)]
struct Attachment {
    added_by: u64,
    /// The number of the state write that must be durable before the session gets records. That write starts after
    /// the session added the partition, so its success proves that the coordinator had not fenced this leader by
    /// then.
    write: u64,
}

/// A share group's state for one partition, as the partition's leader loaded it from the group coordinator. Loading
/// the state again creates a new instance.
#[derive(Debug)]
pub(super) struct LoadedPartition {
    pub(super) group: Arc<str>,
    pub(super) key: PartitionKey,
    pub(super) leader_epoch: LeaderEpoch,
    /// The group's settings, as of the latest metadata.
    pub(super) config: RefCell<Rc<ShareGroupConfig>>,
    /// The delivery state of the records. Empty until it has been loaded from the group coordinator.
    pub(super) records: RefCell<SharePartition>,
    pub(super) writes: RefCell<WriteProgress>,
    /// Notified when a write may be needed, or the partition is unloaded.
    pub(super) changed: Signal,
    /// Notified when a write has become durable, or the partition is unloaded.
    pub(super) stored: Signal,
    /// The records that the latest durable state lists as waiting to be written to the dead-letter topic.
    pub(super) dead_letters: RefCell<Vec<DeadLetterRange>>,
    /// The producer of the last round of dead letters that this instance began. A loaded round's producer ID is not
    /// used for further rounds, because state that was rolled back would repeat its epochs.
    pub(super) last_producer: Cell<Option<DeadLetterProducer>>,
    /// Whether a task is writing the pending records to the dead-letter topic.
    pub(super) is_archiving: Cell<bool>,
    /// Set while the latest attempt to write dead letters has failed.
    pub(super) stall: RefCell<Option<DeadLetterStall>>,
    pub(super) is_unloaded: Cell<bool>,
    /// If loading the state failed, the error to return to the fetches that waited for it.
    pub(super) load_error: Cell<Option<ErrorCode>>,
    pub(super) waiters: RefCell<Waiters>,
    /// Keeps several members from reading the same records from disk.
    pub(super) reading: LocalLock,
    /// The average bytes per offset in the latest read. It determines the size of the next disk read.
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
            last_producer: Cell::new(None),
            is_archiving: Cell::new(false),
            stall: RefCell::default(),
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

    /// Expires the record locks that are due. Returns how many expired, and when the next lock expires.
    pub(super) fn expire_locks(&self, now: Instant) -> (u64, Option<Instant>) {
        let mut records = self.records.borrow_mut();
        match records.next_expiry() {
            Some(expiry) if expiry <= now => {
                (records.expire_locks(now, &self.config()), records.next_expiry())
            }
            next => (0, next),
        }
    }

    /// Returns whether the share partition can be unloaded without losing a record lock, an unstored change or work
    /// in progress.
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

    /// Registers a share session. If the session has just added this partition, also requests the state write that
    /// must complete before the session gets records.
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

    /// Waits until the session may acquire records, or until it is unregistered or the partition is unloaded.
    pub(super) async fn until_serving(&self, session: u64) {
        while !self.serves(session)
            && !self.is_unloaded.get()
            && self.sessions.borrow().contains_key(&session)
        {
            self.stored.wait().await;
        }
    }

    /// Waits until the given version of the record state is durable, or is known never to become durable.
    pub(super) async fn until_decided(&self, version: u64) {
        while self.is_durable(version).is_none() {
            self.stored.wait().await;
        }
    }

    /// Returns whether the given version of the record state is durable, or `None` if it may still become durable.
    pub(super) fn is_durable(&self, version: u64) -> Option<bool> {
        let writes = self.writes.borrow();
        if writes.durable_version >= version || planted(Bug::ConfirmUnstoredAck) {
            Some(true)
        } else {
            writes.has_ended.then_some(false)
        }
    }
}
