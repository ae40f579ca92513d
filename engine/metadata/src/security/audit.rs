//! Who changed what, and who was refused: log lines with the target `audit`, and the same as JSON for a topic.
//!
//! Every change is told. Refusals cost their sender nothing, so each is told once a second, and so many different ones; the next
//! line says how many were left out.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::time::Duration;

use base::{Instant, NodeId, Now};
use rustc_hash::{FxBuildHasher, FxHashSet};

use super::identity::ClientIdentity;

/// Different refusals that a core tells in a second.
const REFUSALS_PER_SECOND_MAX: usize = 100;

/// Names in one line; more get further lines.
const NAMES_PER_LINE_MAX: usize = 50;

/// What a core keeps for the topic while that takes nothing, in bytes.
const WAITING_BYTES_MAX: usize = 512 * 1024;

/// One record for the topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditEvent {
    /// When, in ms since 1970.
    pub time_ms: i64,
    /// One object.
    pub json: String,
}

/// The audit log of one core.
#[derive(Debug)]
pub struct Audit {
    broker: NodeId,
    /// When the second began, and which refusals were told in it.
    told: RefCell<(Instant, FxHashSet<u64>)>,
    left_out: Cell<u64>,
    /// `None` without a topic.
    waiting: Option<RefCell<Vec<AuditEvent>>>,
    waiting_bytes: Cell<usize>,
    dropped: Cell<u64>,
}

impl Audit {
    /// Of a core of this broker. With a `topic`, events wait for [`Audit::take`].
    #[must_use]
    pub fn new(broker: NodeId, topic: Option<&str>) -> Audit {
        Audit {
            broker,
            told: RefCell::new((Instant(0), FxHashSet::default())),
            left_out: Cell::new(0),
            waiting: topic.map(|_| RefCell::default()),
            waiting_bytes: Cell::new(0),
            dropped: Cell::new(0),
        }
    }

    /// Somebody has changed what has these names.
    pub fn changed(&self, now: Now, who: &ClientIdentity, action: &str, names: &[String]) {
        for names in names.chunks(NAMES_PER_LINE_MAX) {
            self.tell(now, who, action, &names.join(", "), None);
        }
    }

    /// Somebody was refused something.
    pub fn refused(&self, now: Now, who: &ClientIdentity, action: &str, what: &str) {
        let (since, told) = &mut *self.told.borrow_mut();
        if now.mono.since(*since) >= Duration::from_secs(1) {
            *since = now.mono;
            told.clear();
        }
        if told.len() < REFUSALS_PER_SECOND_MAX
            && told.insert(FxBuildHasher.hash_one((&who.principal, who.address, what)))
        {
            self.tell(now, who, action, what, Some(self.left_out.take()).filter(|&count| count > 0));
        } else {
            self.left_out.set(self.left_out.get() + 1);
        }
    }

    /// The events that wait for the topic, and how many found no room since the last call.
    pub fn take(&self) -> (Vec<AuditEvent>, u64) {
        self.waiting_bytes.set(0);
        (self.waiting.as_ref().map(RefCell::take).unwrap_or_default(), self.dropped.take())
    }

    /// The event waits for the topic, if there is one and room for it.
    pub fn keep(&self, event: AuditEvent) {
        let bytes = self.waiting_bytes.get() + event.json.len();
        let Some(waiting) = self.waiting.as_ref().filter(|_| bytes <= WAITING_BYTES_MAX) else {
            return self.dropped.set(self.dropped.get() + 1);
        };
        self.waiting_bytes.set(bytes);
        waiting.borrow_mut().push(event);
    }

    fn tell(&self, now: Now, who: &ClientIdentity, action: &str, what: &str, left_out: Option<u64>) {
        // As fields of text they are quoted: no name can forge a line.
        let (principal, address) = (&*who.principal, who.address.to_string());
        tracing::info!(target: "audit", principal, address, what, left_out, "{action}");
        if self.waiting.is_none() {
            return;
        }
        let json = serde_json::json!({"broker": self.broker.0, "principal": principal, "address": address, "action": action,
            "what": what, "left_out": left_out.unwrap_or(0)}).to_string();
        self.keep(AuditEvent { time_ms: now.wall.0, json });
    }
}
