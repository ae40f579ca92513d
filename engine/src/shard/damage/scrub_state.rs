//! The limits and progress of a core's scrubber.

use std::cell::{Cell, RefCell};

use crate::base::Instant;
use crate::log::scrub::Scrub;

/// How fast and how often a core scrubs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScrubLimits {
    /// The maximum read rate. 0 disables scrubbing.
    pub bytes_per_second: u64,
    /// The minimum time between the starts of two passes.
    pub interval_ms: u64,
}

/// The state of a shard's scrubber.
pub(crate) struct ScrubState {
    pub(super) limits: Cell<ScrubLimits>,
    pub(super) progress: RefCell<Scrub>,
    /// Whether the saved progress has been loaded from disk.
    pub(super) loaded: Cell<bool>,
    /// The number of bytes checked when progress was last saved.
    pub(super) saved: Cell<u64>,
    /// The cached total size of all segments, and when it was computed.
    pub(super) total: Cell<Option<(Instant, u64)>>,
}

impl ScrubState {
    pub(crate) fn new(limits: ScrubLimits) -> ScrubState {
        ScrubState {
            limits: Cell::new(limits),
            progress: RefCell::default(),
            loaded: Cell::default(),
            saved: Cell::default(),
            total: Cell::default(),
        }
    }
}
