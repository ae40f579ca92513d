//! The journal backlog of the brokers under test: disk writes that a run postponed.

use serde::{Deserialize, Serialize};
use text::units;

/// Growth is ignored up to this share of the acknowledged bytes, or up to [`JITTER_BYTES`], because a brief disk
/// stall leaves a small backlog at any rate.
const JITTER_SHARE: f64 = 0.02;
const JITTER_BYTES: f64 = 4e6;

/// A backlog counts as growing only if it still grew in the last of this many equal parts of the measurement.
pub const RECENT_PARTS: u32 = 3;

/// The status label of a result that depends on a growing backlog.
pub(crate) const GROWING_BACKLOG: &str = "GROWING BACKLOG";
/// The words by which such a result is recognized in the warnings of a saved comparison.
pub(crate) const DEPENDS_ON_BACKLOG: &str = "depends on a growing journal backlog";

/// A backlog that grew during the measurement, so that the result holds only for a limited time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct BacklogGrowth {
    /// The growth in megabytes (10^6) per second, summed over the brokers.
    pub mb_per_s: f64,
    /// As in [`JournalBacklog`], but 0 if the limit was reached.
    pub limit_in_s: Option<u64>,
}

impl BacklogGrowth {
    /// The condition and its duration, to show next to a figure.
    pub fn brief(self) -> String {
        let duration = match self.limit_in_s {
            Some(0) => "has reached its limit".to_string(),
            Some(seconds) => format!("can last up to {}", units::about(seconds as f64)),
            None => "can last only until its limit".to_string(),
        };
        format!("{DEPENDS_ON_BACKLOG}, which {duration}")
    }

    /// The condition, its consequence and what to do about it. The text lacks a subject, like [`Self::brief`].
    pub fn sentence(self) -> String {
        format!(
            "{}: segment writes of {} MB/s were postponed. Throughput can halve at the limit, unless retention \
             deletes the records first. Set journal.backlog_bytes=0 to measure without a backlog",
            self.brief(),
            units::significant(self.mb_per_s)
        )
    }
}

/// The acknowledged bytes that are in journal files but not yet in segments, at the start and end of the measurement.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalBacklog {
    /// The backlog at the start of the measurement.
    pub start_bytes: u64,
    /// The backlog at the end of the measurement.
    pub end_bytes: u64,
    /// Whether the backlog's limit forced records to be written twice during the measurement.
    pub limit_reached: bool,
    /// An upper estimate of the seconds until the first broker reaches the limit, if the growth continues.
    pub limit_in_s: Option<u64>,
    /// How far the backlog rose above its earlier peak in the last third of the measurement.
    pub recent_growth_bytes: Option<u64>,
}

impl JournalBacklog {
    /// The sum over several brokers; `None` if there are none.
    pub fn total(brokers: impl Iterator<Item = Self>) -> Option<Self> {
        brokers.reduce(|a, b| Self {
            start_bytes: a.start_bytes.saturating_add(b.start_bytes),
            end_bytes: a.end_bytes.saturating_add(b.end_bytes),
            limit_reached: a.limit_reached || b.limit_reached,
            limit_in_s: a.limit_in_s.into_iter().chain(b.limit_in_s).min(),
            recent_growth_bytes: a
                .recent_growth_bytes
                .zip(b.recent_growth_bytes)
                .map(|(a, b)| a.saturating_add(b)),
        })
    }

    /// The growth during a measurement that acknowledged `bytes` in `wall_s`; `None` if it is negligible or has ended.
    pub(crate) fn growth(self, bytes: u64, wall_s: f64) -> Option<BacklogGrowth> {
        let growth = self.end_bytes.saturating_sub(self.start_bytes) as f64;
        let jitter = JITTER_BYTES.max(JITTER_SHARE * bytes as f64);

        // A backlog also stops growing at its limit, but the earlier throughput does not hold there.
        let is_steady = !self.limit_reached
            && self
                .recent_growth_bytes
                .is_some_and(|recent| recent as f64 <= jitter / f64::from(RECENT_PARTS));

        let limit_in_s = if self.limit_reached { Some(0) } else { self.limit_in_s };
        (wall_s > 0.0 && growth > jitter && !is_steady)
            .then_some(BacklogGrowth { mb_per_s: growth / 1e6 / wall_s, limit_in_s })
    }

    /// Returns warnings about how the journal backlog affects the reported throughput. Empty if the run deferred no
    /// writes.
    pub fn caveats(self) -> impl Iterator<Item = String> {
        let left = (self.end_bytes > 0).then(|| {
            format!(
                "a journal backlog of {} was not yet copied to segments at the end ({} at the start)",
                units::bytes(self.end_bytes),
                units::bytes(self.start_bytes)
            )
        });
        let limit = "the journal backlog reached its limit, so records were written twice; \
                     free disk space, shorten retention or raise journal.backlog_bytes";
        left.into_iter().chain(self.limit_reached.then(|| limit.to_string()))
    }
}
