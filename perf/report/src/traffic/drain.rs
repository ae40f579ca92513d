//! The results of `--catch-up-once`: how fast a backlog drained, where it was read from, and the effect on producers.

use serde::{Deserialize, Serialize};
use text::units;

use crate::latency::figures::{Percentiles, Rates};

/// A source that supplied less than this share of the backlog is not named. Brokers also read indexes and journals.
const MINOR_SHARE: f64 = 0.1;

/// A consumer checks each response before it fetches again, so it limits the drain long before its thread is saturated.
const GENERATOR_BUSY_SHARE: f64 = 0.5;

/// One pass of the catch-up consumers over the preload. `catch_up` in the report has its throughput.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct BacklogDrain {
    /// The planned start, in seconds from the start of the measurement.
    pub start_s: f64,
    /// How long the drain took, or `None` if it did not finish.
    pub time_s: Option<f64>,
    /// The fraction of the backlog's records that were read.
    pub read_share: f64,
    /// The fraction of the drain's time in which the busiest generator thread worked.
    pub generator_busy_share: f64,
    /// The response time of the records that were scheduled before the drain.
    pub produce_before_us: Option<Percentiles>,
    /// The response time of the records that were scheduled during the drain.
    pub produce_during_us: Option<Percentiles>,
    /// The bytes that the brokers read from disk per drained byte, if that is known.
    pub disk_read_ratio: Option<f64>,
    /// The source that `disk_read_ratio` implies.
    pub source: Option<BacklogSource>,
}

/// Where the brokers read a backlog from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BacklogSource {
    /// The broker's own cache or the page cache.
    Memory,
    /// Partly memory and partly disk.
    Mixed,
    /// The brokers' disks.
    Disk,
}

impl BacklogSource {
    pub(crate) fn of(disk_read_ratio: f64) -> BacklogSource {
        match disk_read_ratio {
            ratio if ratio < MINOR_SHARE => BacklogSource::Memory,
            ratio if ratio < 1.0 - MINOR_SHARE => BacklogSource::Mixed,
            _ => BacklogSource::Disk,
        }
    }

    /// Returns the display text.
    pub fn label(self) -> &'static str {
        match self {
            BacklogSource::Memory => "memory",
            BacklogSource::Mixed => "memory and disk",
            BacklogSource::Disk => "disk",
        }
    }
}

impl BacklogDrain {
    /// States the drain's rate, time and source, without a full stop.
    pub fn sentence(&self, rates: &Rates) -> String {
        if rates.wall_s == 0.0 {
            let start = units::significant_trimmed(self.start_s);
            return format!("The drain has not started: it is due {start} s into the measurement");
        }

        let source = self.source.map(|source| format!(" from {}", source.label())).unwrap_or_default();
        let [rate, time] = [rates.mb_per_s, rates.wall_s].map(units::significant);
        let read = format!("{}{source} in {time} s at {rate} MB/s", units::bytes(rates.bytes));
        let share = format!("{} % of the backlog", (self.read_share * 100.0).floor());

        match self.time_s {
            None => format!("The drain is unfinished: read {read}, {share}"),
            Some(_) if self.read_share < 1.0 => {
                format!("Drained {read}, but only {share} was still in the log")
            }
            Some(_) => format!("Drained {read}"),
        }
    }

    /// Warns of a busy generator, which the mean over the whole measurement would hide.
    pub fn caveat(self) -> Option<String> {
        (self.generator_busy_share >= GENERATOR_BUSY_SHARE).then(|| {
            format!(
                "a generator thread was {} busy during the drain, so the rate is a lower bound; raise --catch-up \
                 and --threads",
                units::percent(self.generator_busy_share)
            )
        })
    }

    /// Returns the produce latency before and during the drain, each with that word.
    pub fn periods(&self) -> [(&'static str, Option<Percentiles>); 2] {
        [("before", self.produce_before_us), ("during", self.produce_during_us)]
    }
}
