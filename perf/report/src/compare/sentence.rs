//! States the verdict of a comparison. Documents store these sentences, and every output shows them.

use text::units;

use super::metric_comparison::MetricComparison;
use super::stats::INTERVAL;
use super::verdict::ComparisonDocument;
use crate::judge::Finding;

/// States the number of pairs, and whether they were interleaved.
pub fn pairs_words(document: &ComparisonDocument) -> String {
    let order = if document.interleaved {
        "interleaved"
    } else {
        "NOT interleaved: drift in machine performance may appear as a difference"
    };
    format!("{}, {order}", units::counted(document.pairs as u64, "pair"))
}

/// Returns the one-sentence verdict: the outcome, and the figures that led to it.
pub fn verdict(document: &ComparisonDocument) -> String {
    let mut parts = Vec::from_iter(document.failure.as_ref().map(|failure| failure.reason.clone()));
    let headline = document.headline();

    // A candidate that failed gets no credit for its speed.
    let shown = headline.filter(|row| document.failure.is_none() || row.finding == Finding::Regression);
    parts.extend(shown.map(figures));

    if document.finding == Finding::Undecided && document.failure.is_none() {
        match headline.filter(|row| row.finding == Finding::Undecided) {
            Some(row) => parts.extend(row.why_undecided()),
            None => parts.insert(0, "a deciding metric was not measured".to_owned()),
        }
    }
    parts.extend(document.saturation_mark().map(str::to_owned));

    format!("{}: {}", document.finding.word(), parts.join(" · "))
}

/// States the medians of both sides, the change, its interval and the threshold.
fn figures(row: &MetricComparison) -> String {
    let interval = row.interval_words().map(|ends| format!("{INTERVAL} {ends}, ")).unwrap_or_default();
    let bounds = format!("{interval}threshold {}", row.threshold_words());
    let [a, b] = [row.a, row.b].map(|median| row.shown(median));
    let change = row.change_words();

    // An arrow claims that the change leads from one median to the other.
    if row.medians_show_change() {
        format!("{} {a} → {b}, {change} ({bounds})", row.label)
    } else {
        format!(
            "{} {change} in the median pair ({bounds}), with medians of {a} for A and {b} for B",
            row.label
        )
    }
}
