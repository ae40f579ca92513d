//! Tables shared by the sections of a run's page.

use super::facts::shortened;
use super::html::{escaped, figure};
use crate::report::json::Percentiles;
use crate::report::quantile::STANDARD_PERCENTILES;
use crate::report::units;

/// Characters shown of a text that came from another host.
const TEXT_SHOWN_MAX: usize = 400;

/// The maximum size of one table or list on the page.
pub(super) const LIST_BYTES_MAX: usize = 60_000;

/// Untrusted text of any length as HTML.
pub(super) fn text(text: &str) -> String {
    escaped(&shortened(text, TEXT_SHOWN_MAX))
}

/// Joins as many of `parts` as fit in `bytes_max`. Also returns a paragraph that counts the rest, if any.
pub(super) fn bounded(mut parts: impl Iterator<Item = String>, bytes_max: usize) -> (String, String) {
    let mut shown = String::new();
    while let Some(part) = parts.next() {
        if shown.len() + part.len() > bytes_max {
            return (
                shown,
                format!("<p class=\"lead below\">{} more in report.json.</p>\n", 1 + parts.count()),
            );
        }
        shown.push_str(&part);
    }
    (shown, String::new())
}

/// A table with text columns followed by numeric columns. Each of `rows` holds the cells of one row.
pub(super) fn table(texts: &[&str], numbers: &[&str], rows: impl Iterator<Item = String>) -> String {
    let (rows, omitted) = bounded(rows.map(|cells| format!("<tr>{cells}</tr>\n")), LIST_BYTES_MAX);
    if rows.is_empty() {
        return omitted;
    }
    let texts = texts.iter().map(|name| format!("<th>{name}</th>"));
    let heads: String =
        texts.chain(numbers.iter().map(|name| format!("<th class=\"num\">{name}</th>"))).collect();
    format!(
        "<div class=\"card\"><table>\n<thead><tr>{heads}</tr></thead>\n<tbody>\n{rows}</tbody>\n</table></div>\n{omitted}"
    )
}

/// A numeric cell, or a dash.
pub(super) fn number(html: Option<String>) -> String {
    html.map_or_else(
        || "<td class=\"num none\">–</td>".to_string(),
        |html| format!("<td class=\"num\">{html}</td>"),
    )
}

/// A text cell with a second, smaller line.
pub(super) fn titled(title: &str, detail: &str) -> String {
    format!("<td class=\"op flat\">{}<small>{}</small></td>", text(title), text(detail))
}

/// Latencies in milliseconds. Each row has a key in `report.json`, a name, its figures and their meaning.
pub(super) fn latencies<'a>(rows: impl Iterator<Item = (String, &'a str, Percentiles, &'a str)>) -> String {
    let heads: Vec<&str> =
        STANDARD_PERCENTILES.iter().map(|rung| rung.label).chain(["max", "mean", "samples"]).collect();
    let rows = rows.map(|(key, name, figures, meaning)| {
        let values = figures.ladder().into_iter().chain([Some(figures.max), Some(figures.mean)]);
        let cells = ["p50", "p90", "p99", "p999", "p9999", "max", "mean"].into_iter().zip(values).map(
            |(part, us)| {
                number(us.map(|us| {
                    figure(&format!("{key}.{part}"), us, &units::milliseconds((us * 1e3).round() as u64))
                }))
            },
        );
        let count = figure(&format!("{key}.count"), figures.count, &units::grouped(figures.count));
        format!("{}{}{}", titled(name, meaning), cells.collect::<String>(), number(Some(count)))
    });
    table(&["milliseconds"], &heads, rows)
}
