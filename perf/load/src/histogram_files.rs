//! Encodes histograms in the file formats of the HdrHistogram tools.
//!
//! Interim reports call these functions during the load, so they must be fast. They have no type parameters, so that
//! they are compiled with this crate's optimisation level rather than the caller's.

use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

/// Converts nanoseconds to milliseconds, the unit of the max column and of `.hgrm` files.
const VALUE_DIVISOR: f64 = 1e6;

/// Number of lines in an `.hgrm` file per halving of the distance to 100 %, as in the Java tools.
const TICKS_PER_HALF_DISTANCE: u32 = 5;

/// One line of an interval log.
pub struct IntervalEntry<'a> {
    /// The operation that was measured.
    pub tag: &'static str,
    /// The interval's start, relative to the log's base time.
    pub start: Duration,
    /// The interval's length.
    pub length: Duration,
    /// The interval's samples, in nanoseconds.
    pub histogram: &'a Histogram<u64>,
}

/// Appends one line per entry to an interval log.
pub fn append_intervals(log: &mut Vec<u8>, entries: &[IntervalEntry<'_>]) -> io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut writer = IntervalLogWriterBuilder::new()
        .with_max_value_divisor(VALUE_DIVISOR)
        .begin_log_with(log, &mut serializer)?;
    for entry in entries {
        writer
            .write_histogram(entry.histogram, entry.start, entry.length, Tag::new(entry.tag))
            .map_err(io::Error::other)?;
    }
    Ok(())
}

/// Formats a histogram as an `.hgrm` percentile distribution, in milliseconds.
pub fn percentile_text(histogram: &Histogram<u64>) -> String {
    let mut out =
        format!("{:>12} {:>14} {:>10} {:>14}\n\n", "Value", "Percentile", "TotalCount", "1/(1-Percentile)");
    let mut total = 0;
    for step in histogram.iter_quantiles(TICKS_PER_HALF_DISTANCE) {
        total += step.count_since_last_iteration();
        let value = step.value_iterated_to() as f64 / VALUE_DIVISOR;
        let quantile = step.quantile_iterated_to();
        let _ = write!(out, "{value:12.3} {quantile:14.12} {total:10}");
        if quantile < 1.0 {
            let _ = write!(out, " {:14.2}", 1.0 / (1.0 - quantile));
        }
        out.push('\n');
    }
    let _ = writeln!(
        out,
        "#[Mean    = {:12.3}, StdDeviation   = {:12.3}]",
        histogram.mean() / VALUE_DIVISOR,
        histogram.stdev() / VALUE_DIVISOR
    );
    let max = histogram.max() as f64 / VALUE_DIVISOR;
    let _ = writeln!(out, "#[Max     = {max:12.3}, Total count    = {:12}]", histogram.len());
    let _ = writeln!(out, "#[Buckets = {:12}, SubBuckets     = {:12}]", histogram.buckets(), 1_u32 << 11);
    out
}
