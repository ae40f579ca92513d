//! The lines and the latency rows of which a run's summary consists.

use std::fmt::Write;

use report::latency::figures::Percentiles;
use report::latency::quantile::STANDARD_PERCENTILES;
use text::units;

/// The width of a latency row's name.
const NAME_WIDTH: usize = 12;

/// Appends a line with control characters replaced by spaces, so that text from another host cannot control the
/// terminal.
pub(crate) fn line(out: &mut String, text: &str) {
    let _ = writeln!(out, " {}", text.replace(char::is_control, " "));
}

/// Appends a row of the latency table. `name` is the row's name in `--slo`, as in `NAME_p99`. A percentile with too
/// few samples is shown as `-`.
pub(crate) fn row(out: &mut String, name: &str, figures: Percentiles, remark: &str) {
    let mut text = format!("{name:NAME_WIDTH$}");
    for us in figures.ladder().into_iter().chain([Some(figures.max)]) {
        let cell = us.map_or_else(|| "-".to_string(), |us| units::milliseconds((us * 1e3).round() as u64));
        let _ = write!(text, "{cell:>9}");
    }
    line(out, format!("{text}  {remark}").trim_end());
}

/// Appends the headings of the latency table.
pub(crate) fn headings(out: &mut String) {
    let headings: String = STANDARD_PERCENTILES.iter().map(|rung| format!("{:>9}", rung.label)).collect();
    line(out, &format!("{:NAME_WIDTH$}{headings}{:>9}", "latency, ms", "max"));
}
