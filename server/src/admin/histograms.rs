//! Exports the full histograms since startup as an HdrHistogram interval log, with one line per histogram.
//!
//! | Tag | Values |
//! |---|---|
//! | `CORE.API.STAGE` | Duration of that request stage, in nanoseconds |
//! | `CORE.flush_bytes` | Size of each flushed journal frame, in bytes |
//! | `CORE.acks_per_flush` | Requests acknowledged by each durable frame |
//!
//! Each interval runs from the start of the process's monotonic clock to the time of the core's latest report.

use std::io;
use std::time::Duration;

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

use super::state::CoreReport;
use crate::runtime::Stage;

/// Renders the histograms as an HdrHistogram interval log.
pub(super) fn render(cores: &[CoreReport]) -> io::Result<String> {
    let mut log = b"#[Histogram log format version 1.3]\n".to_vec();
    let mut serializer = V2DeflateSerializer::new();
    let mut writer = IntervalLogWriterBuilder::new().begin_log_with(&mut log, &mut serializer)?;
    for (id, report) in cores.iter().enumerate() {
        let histograms = report.histograms.to_histograms();
        let stages = histograms.stages.iter().zip(Stage::NAMES.map(|(api, stage)| format!("{api}.{stage}")));
        let sizes = [&histograms.flush_bytes, &histograms.acks_per_flush].into_iter();
        let sizes = sizes.zip(["flush_bytes", "acks_per_flush"].map(str::to_owned));
        for (histogram, name) in stages.chain(sizes).filter(|(histogram, _)| !histogram.is_empty()) {
            let tag = format!("{id}.{name}");
            let tag = Tag::new(&tag).ok_or(io::ErrorKind::InvalidData)?;
            let length = Duration::from_nanos(report.at.0);
            writer.write_histogram(histogram, Duration::ZERO, length, Some(tag)).map_err(io::Error::other)?;
        }
    }
    String::from_utf8(log).map_err(io::Error::other)
}
