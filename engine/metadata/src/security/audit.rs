//! The audit log of changes and denied requests. Events are logged with the target `audit`, and optionally written to
//! a topic as JSON.
//!
//! Every change is logged. Denials are cheap for a client to provoke, so they are rate limited: each distinct denial
//! is logged at most once per second, up to a fixed number per second. The next logged denial reports how many were
//! suppressed.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::time::Duration;

use base::{Instant, NodeId, Now};
use rustc_hash::{FxBuildHasher, FxHashSet};

use super::identity::ClientIdentity;

/// The maximum number of distinct denials that a core logs per second.
const REFUSALS_PER_SECOND_MAX: usize = 100;

/// The maximum number of resource names per log line. Longer lists are split over several lines.
const NAMES_PER_LINE_MAX: usize = 50;

/// The maximum size of the events that a core buffers for the audit topic, in bytes.
const WAITING_BYTES_MAX: usize = 512 * 1024;

/// One record for the audit topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditEvent {
    /// The time of the event, in Unix milliseconds.
    pub time_ms: i64,
    /// The event as a single JSON object.
    pub json: String,
}

/// The audit log of one core.
#[derive(Debug)]
pub struct Audit {
    broker: NodeId,
    /// The start of the current one-second window, and the hashes of the denials logged in it.
    told: RefCell<(Instant, FxHashSet<u64>)>,
    left_out: Cell<u64>,
    /// The events buffered for the audit topic, or `None` if no topic is configured.
    waiting: Option<RefCell<Vec<AuditEvent>>>,
    waiting_bytes: Cell<usize>,
    dropped: Cell<u64>,
}

impl Audit {
    /// Creates the audit log of one core. If `topic` is set, events are buffered until [`Audit::take`] is called.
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

    /// Records that a client changed the resources in `names`.
    pub fn changed(&self, now: Now, who: &ClientIdentity, action: &str, names: &[String]) {
        for names in names.chunks(NAMES_PER_LINE_MAX) {
            self.tell(now, who, action, &names.join(", "), None);
        }
    }

    /// Records that a client's request was denied, subject to the rate limit.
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

    /// Takes the buffered events. Also returns how many were dropped since the last call.
    pub fn take(&self) -> (Vec<AuditEvent>, u64) {
        self.waiting_bytes.set(0);
        (self.waiting.as_ref().map(RefCell::take).unwrap_or_default(), self.dropped.take())
    }

    /// Buffers an event for the audit topic. Drops it if no topic is configured or the buffer is full.
    pub fn keep(&self, event: AuditEvent) {
        let bytes = self.waiting_bytes.get() + event.json.len();
        let Some(waiting) = self.waiting.as_ref().filter(|_| bytes <= WAITING_BYTES_MAX) else {
            return self.dropped.set(self.dropped.get() + 1);
        };
        self.waiting_bytes.set(bytes);
        waiting.borrow_mut().push(event);
    }

    fn tell(&self, now: Now, who: &ClientIdentity, action: &str, what: &str, left_out: Option<u64>) {
        // `tracing` logs string fields in quotes, so a crafted name cannot forge a log line.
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
