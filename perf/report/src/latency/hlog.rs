//! Reads and writes a run's histograms in the formats of the HdrHistogram tools.
//!
//! `latency.hlog` is an interval log in format version 1.3, with one line per interval and operation:
//!
//! ```text
//! #[Histogram log format version 1.3]
//! #[StartTime: 1795331550.000 (seconds since epoch)]
//! #[BaseTime: 1795331550.000 (seconds since epoch)]
//! "StartTimestamp","Interval_Length","Interval_Max","Interval_Compressed_Histogram"
//! Tag=produce.response,0.000,1.000,4.603,HISTFAAA…
//! ```
//!
//! | Column | Contents |
//! |---|---|
//! | Tag | `produce.response`, `produce.service`, `end_to_end` or `fetch` |
//! | Start | Seconds after the base time |
//! | Length | Seconds |
//! | Max | The interval's largest sample, in milliseconds |
//! | Payload | A zlib-compressed V2 histogram of nanoseconds, in base64 |
//!
//! `<tag>.hgrm` is the percentile distribution of the whole measurement, in milliseconds.

use std::io::{self, Cursor};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hdrhistogram::Histogram;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
use load::histogram_files::{IntervalEntry, append_intervals};
use load::histogram_math;

use crate::Run;
use crate::run::data::LatencySet;

/// Returns each operation's tag and histogram, in the order in which they are written.
pub fn tagged(set: &LatencySet) -> [(&'static str, Option<&Histogram<u64>>); 4] {
    [
        ("produce.response", set.produce_response.as_ref()),
        ("produce.service", set.produce_service.as_ref()),
        ("end_to_end", set.end_to_end.as_ref()),
        ("fetch", set.fetch.as_ref()),
    ]
}

/// Encodes a run's histograms as an interval log.
pub fn interval_log(run: &Run) -> io::Result<Vec<u8>> {
    let start = run.document.started_unix_ms as f64 / 1e3;
    let mut log = format!(
        "#[Logged with ringlog {}]\n#[Histogram log format version 1.3]\n\
         #[StartTime: {start:.3} (seconds since epoch)]\n#[BaseTime: {start:.3} (seconds since epoch)]\n\
         \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n",
        run.document.tool_version.replace(['\r', '\n'], " "),
    )
    .into_bytes();
    let mut entries = Vec::new();
    for interval in &run.intervals {
        for (tag, histogram) in tagged(&interval.latency) {
            let Some(histogram) = histogram.filter(|histogram| !histogram.is_empty()) else { continue };
            entries.push(IntervalEntry { tag, start: interval.start, length: interval.length, histogram });
        }
    }
    append_intervals(&mut log, &entries)?;
    Ok(log)
}

/// Parses an interval log written by the benchmark or the broker, and calls `take` with each entry's tag, start time
/// and histogram. Entries without a tag are skipped.
///
/// # Errors
/// Returns the 1-based number of the entry that could not be parsed or that `take` rejected, and the reason.
pub fn read(
    log: &[u8],
    mut take: impl FnMut(&str, Duration, &Histogram<u64>) -> Result<(), String>,
) -> Result<(), (usize, String)> {
    for (index, entry) in IntervalLogIterator::new(log).enumerate() {
        let refuse = |reason: String| (index + 1, reason);
        let LogEntry::Interval(entry) = entry.map_err(|e| refuse(format!("{e:?}")))? else { continue };
        let Some(tag) = entry.tag() else { continue };
        let packed = BASE64_STANDARD.decode(entry.encoded_histogram()).map_err(|e| refuse(e.to_string()))?;
        let histogram =
            histogram_math::deserialize(&mut Cursor::new(packed)).map_err(|e| refuse(e.to_string()))?;
        take(tag.as_str(), entry.start_timestamp(), &histogram).map_err(refuse)?;
    }
    Ok(())
}
