//! States the verdict of a comparison. Documents store these sentences, and every output shows them.

use text::units;

use super::stats::Finding;
use super::verdict::ComparisonDocument;

/// States the number of pairs, and whether they were interleaved.
pub fn pairs_words(document: &ComparisonDocument) -> String {
    let pairs = document.pairs;
    let order = if document.interleaved {
        "interleaved"
    } else {
        "NOT interleaved: drift in machine performance may appear as a difference"
    };
    format!("{pairs} pair{}, {order}", if pairs == 1 { "" } else { "s" })
}

/// Returns the one-sentence verdict, based on the primary metrics.
pub fn verdict(document: &ComparisonDocument) -> String {
    let mut parts = Vec::from_iter(document.failure.as_ref().map(|failure| {
        let result = if document.exit_code() == text::exit::INVALID {
            "no verdict on the candidate"
        } else {
            "the candidate FAILED"
        };
        format!("{result}: {}", failure.reason)
    }));

    // A candidate that failed gets no credit for its speed.
    for row in document.primary().filter(|row| document.failure.is_none() || row.finding == Finding::Slower) {
        let comparison = &row.comparison;
        let change = units::change(comparison.median_ratio);
        parts.push(match row.finding {
            Finding::Faster | Finding::Slower => format!(
                "{} {change} [{}, {}]: {}",
                row.label,
                units::change(comparison.low),
                units::change(comparison.high),
                headed(&row.words())
            ),
            _ => format!("{} {change}: {}", row.label, row.words()),
        });
    }
    if parts.is_empty() {
        parts.push("no verdict: the requested metrics were not measured".to_string());
    } else if document.finding == Finding::TooFewPairs
        && document.failure.is_none()
        && document.primary().all(|row| row.finding != document.finding)
    {
        parts.insert(0, "no verdict: a requested metric was not measured".to_string());
    }
    parts.extend(document.saturation_mark().map(str::to_string));
    parts.join(" · ")
}

/// Capitalizes the first word of a finding.
fn headed(words: &str) -> String {
    let (first, rest) = words.split_at(words.find(' ').unwrap_or(words.len()));
    first.to_uppercase() + rest
}

impl Finding {
    /// Returns the CSS class and the text of the label on pages.
    pub fn badge(self) -> (&'static str, &'static str) {
        match self {
            Finding::Faster => ("good", "FASTER"),
            Finding::Slower => ("bad", "SLOWER"),
            Finding::Failed => ("bad", "SLO NOT MET"),
            Finding::NoChange => ("plain", "NO CHANGE FOUND"),
            Finding::TooFewPairs => ("warn", "NO VERDICT"),
        }
    }
}
