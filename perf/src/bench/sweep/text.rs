//! A sweep in the terminal.

use crate::report::curve::{CurveDocument, PointLatency, rate_text};
use crate::report::quantile::P50;
use crate::report::units;

/// The point with this index.
pub(super) fn line(document: &CurveDocument, index: usize) -> String {
    let (point, percentile) = (&document.points[index], CurveDocument::main_percentile(&[document]));
    let time = |latency, percentile| {
        point.latency_us(latency, percentile).map_or_else(|| "-".to_string(), |us| units::with_unit(us, "us"))
    };
    let mut line =
        format!("{:>2} {:>9}/s {:>7.1} MB/s", index + 1, rate_text(point.records_per_s), point.mb_per_s);
    for shown in std::collections::BTreeSet::from([P50.into(), percentile]) {
        line += &format!("  {shown} {:>7}", time(PointLatency::Response, shown));
    }
    if point.consumers.is_some() {
        line += &format!("  end-to-end {percentile} {:>7}", time(PointLatency::EndToEnd, percentile));
    }
    format!("{line}  {}", point.verdict())
}

/// All points by rate, and the result.
pub(super) fn summary(document: &CurveDocument) -> String {
    let mut lines: Vec<String> = document.by_rate().iter().map(|(index, _)| line(document, *index)).collect();
    lines.extend(
        document
            .max_records_per_s
            .map(|max| format!(" maximum {} records/s in a closed loop", rate_text(max))),
    );
    lines.push(format!(" {}", document.sustainable.sentence));
    lines.extend(document.notes().iter().map(|note| format!("note    {note}")));
    lines.join("\n") + "\n"
}
