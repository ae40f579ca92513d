//! An upper bound for a consumer's lag in offsets. The data check uses it because `retention.bytes` cannot delete
//! unread records of a consumer with a small lag.
//!
//! ShareFetch responses have no high watermark, so the bound is derived from the records. Time is divided into
//! periods. A record that was scheduled after the current period began has an offset of at least the log end offset
//! at that beginning. Reading such a record starts a new period, so the lag during a period is at most the number of
//! offsets read in that period and the next.

use serde::{Deserialize, Serialize};

use super::retention::CLOCK_SLACK_NS;

/// An upper bound for a consumer's lag in offsets. The default counts the whole log as lag.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct BacklogBound {
    /// The highest lag bound of any period before the previous one.
    max: u64,
    previous_start: u64,
    current_start: u64,
    #[serde(skip)]
    current_ns: u64,
}

impl BacklogBound {
    pub(super) fn at(offset: u64) -> BacklogBound {
        BacklogBound { previous_start: offset, current_start: offset, ..BacklogBound::default() }
    }

    pub(super) fn read(&mut self, offset: u64, planned_ns: u64, now_ns: u64) {
        if planned_ns > self.current_ns + CLOCK_SLACK_NS {
            *self = BacklogBound {
                max: self.up_to(offset),
                previous_start: self.current_start,
                current_start: offset,
                current_ns: now_ns,
            };
        }
    }

    /// Notes that a share consumer had `offset` locked until now, although other members may have read further.
    pub(super) fn held(&mut self, offset: u64) {
        self.current_start = self.current_start.min(offset);
    }

    /// Returns the upper bound of the lag, given that the log ends at offset `end`.
    pub(super) fn up_to(self, end: u64) -> u64 {
        self.max.max(end.saturating_sub(self.previous_start.min(self.current_start)))
    }
}
