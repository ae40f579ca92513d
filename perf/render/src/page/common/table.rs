//! Tables. The cells of a wide table carry their column's heading, so that narrow screens can show it as a list.

use maud::{Markup, Render, html};
use report::latency::figures::Percentiles;
use report::latency::quantile::STANDARD_PERCENTILES;
use text::units;

use super::html::{concat, figure};
use crate::page::run::facts::shortened;

/// Characters shown of a text that came from another host.
const TEXT_SHOWN_MAX: usize = 400;

/// The maximum size of one table or list on the page.
pub(crate) const LIST_BYTES_MAX: usize = 80_000;

/// Tables with fewer columns fit a narrow screen unchanged.
const STACKED_COLUMNS_MIN: usize = 4;

/// The content and attributes of one cell.
#[derive(Debug, Clone)]
pub(crate) struct TableCell {
    content: Markup,
    class: Option<String>,
    tooltip: Option<&'static str>,
    span: usize,
}

impl TableCell {
    pub(crate) fn class(self, class: &str) -> Self {
        Self { class: Some(class.to_owned()), ..self }
    }

    pub(crate) fn tooltip(self, tooltip: &'static str) -> Self {
        Self { tooltip: Some(tooltip), ..self }
    }

    pub(crate) fn span(self, columns: usize) -> Self {
        Self { span: columns, ..self }
    }
}

struct TableHeading {
    text: String,
    class: Option<&'static str>,
    span: usize,
}

/// The columns of a table, which render its rows.
#[derive(Default)]
pub(crate) struct Table {
    class: Option<&'static str>,
    headings: Vec<TableHeading>,
}

impl Table {
    /// A table with text columns followed by numeric columns.
    pub(crate) fn new(texts: &[&str], numbers: &[&str]) -> Self {
        Self::default().texts(texts).numbers(numbers)
    }

    pub(crate) fn class(self, class: &'static str) -> Self {
        Self { class: Some(class), ..self }
    }

    /// Appends text columns.
    pub(crate) fn texts(self, headings: &[&str]) -> Self {
        headings.iter().fold(self, |table, text| table.heading(text, None, 1))
    }

    /// Appends numeric columns.
    pub(crate) fn numbers(self, headings: &[&str]) -> Self {
        headings.iter().fold(self, |table, text| table.heading(text, Some("num"), 1))
    }

    /// Appends `span` columns with one heading.
    pub(crate) fn heading(mut self, text: &str, class: Option<&'static str>, span: usize) -> Self {
        self.headings.push(TableHeading { text: text.to_owned(), class, span });
        self
    }

    /// Renders the table with `rows`, each of which is a `<tr>` element.
    pub(crate) fn card(&self, rows: Markup) -> Markup {
        let classes = self.is_stacked().then_some("stacked").into_iter().chain(self.class);
        let classes = classes.collect::<Vec<_>>().join(" ");

        html! {
            div.card {
                table class=[(!classes.is_empty()).then_some(&classes)] {
                    thead {
                        tr {
                            @for heading in &self.headings {
                                th class=[heading.class] colspan=[colspan(heading.span)] { (heading.text) }
                            }
                        }
                    }
                    tbody { (rows) }
                }
            }
        }
    }

    /// Renders a row without attributes.
    pub(crate) fn row(&self, cells: Vec<TableCell>) -> Markup {
        html! { tr { (self.cells(cells)) } }
    }

    /// Renders the content of a `<tr>` element.
    pub(crate) fn cells(&self, cells: Vec<TableCell>) -> Markup {
        let mut column = 0;
        concat(cells.into_iter().map(|TableCell { content, class, tooltip, span }| {
            let label = self.label(column);
            column += span;
            html! {
                td data-label=[label] class=[class] title=[tooltip] colspan=[colspan(span)] { (content) }
            }
        }))
    }

    fn is_stacked(&self) -> bool {
        self.headings.iter().map(|heading| heading.span).sum::<usize>() >= STACKED_COLUMNS_MIN
    }

    /// The heading that starts at `column`. The first column needs none, because it holds the row's name.
    fn label(&self, column: usize) -> Option<&str> {
        if column == 0 || !self.is_stacked() {
            return None;
        }

        let mut start = 0;
        for heading in &self.headings {
            if start == column && !heading.text.is_empty() {
                return Some(&heading.text);
            }
            start += heading.span;
        }
        None
    }
}

fn colspan(span: usize) -> Option<usize> {
    (span > 1).then_some(span)
}

/// Shortens a text of any length to what a cell can show.
pub(crate) fn clipped(text: &str) -> String {
    shortened(text, TEXT_SHOWN_MAX)
}

/// Joins as many of `parts` as fit in `bytes_max`. Also returns a paragraph that counts the rest, if any.
pub(crate) fn bounded(mut parts: impl Iterator<Item = Markup>, bytes_max: usize) -> (Markup, Markup) {
    let mut shown = Vec::new();
    let mut bytes = 0;
    while let Some(part) = parts.next() {
        bytes += part.0.len();
        if bytes > bytes_max {
            return (concat(shown), html! { p.lead.below { (1 + parts.count()) " more in report.json." } });
        }
        shown.push(part);
    }
    (concat(shown), Markup::default())
}

/// A table with text columns followed by numeric columns, and as many of `rows` as fit in [`LIST_BYTES_MAX`].
pub(crate) fn table(texts: &[&str], numbers: &[&str], rows: impl Iterator<Item = Vec<TableCell>>) -> Markup {
    let table = Table::new(texts, numbers);
    let (rows, omitted) = bounded(rows.map(|cells| table.row(cells)), LIST_BYTES_MAX);
    html! { @if !rows.0.is_empty() { (table.card(rows)) } (omitted) }
}

pub(crate) fn cell(content: impl Render) -> TableCell {
    TableCell { content: content.render(), class: None, tooltip: None, span: 1 }
}

/// A cell that is aligned as a number.
pub(crate) fn numeric(content: impl Render) -> TableCell {
    cell(content).class("num")
}

/// A numeric cell, or a faint dash.
pub(crate) fn number(content: Option<impl Render>) -> TableCell {
    content.map_or_else(|| cell("–").class("num none"), numeric)
}

pub(crate) fn or_dash(content: Option<impl Render>) -> Markup {
    html! { @if let Some(content) = content { (content) } @else { "–" } }
}

/// A text cell with a second, smaller line.
pub(crate) fn titled(title: &str, detail: &str) -> TableCell {
    cell(html! { (clipped(title)) small { (clipped(detail)) } }).class("op flat")
}

/// A cell in a monospaced font.
pub(crate) fn code(content: impl Render) -> TableCell {
    cell(html! { code { (content) } })
}

/// A cell with a bar, which a `share` of 1 fills.
pub(crate) fn meter(share: f64) -> TableCell {
    let width = format!("width:{:.1}%", (share * 100.0).clamp(0.0, 100.0));
    cell(html! { div.meter { i style=(width) {} } }).class("share")
}

/// The headings of the standard percentiles, followed by `more`.
pub(crate) fn percentile_headings<'a>(more: &[&'a str]) -> Vec<&'a str> {
    STANDARD_PERCENTILES.iter().map(|rung| rung.label).chain(more.iter().copied()).collect()
}

/// The standard percentiles and the maximum in milliseconds. `key` is the key of `figures` in `report.json`.
pub(crate) fn percentile_figures(key: &str, figures: &Percentiles) -> [Option<Markup>; 6] {
    let [p50, p90, p99, p999, p9999] = figures.ladder();
    [("p50", p50), ("p90", p90), ("p99", p99), ("p999", p999), ("p9999", p9999), ("max", Some(figures.max))]
        .map(|(name, us)| Some(milliseconds(&format!("{key}.{name}"), us?)))
}

/// The cells of the mean in milliseconds and of the number of samples.
pub(crate) fn mean_and_count(key: &str, figures: &Percentiles) -> [TableCell; 2] {
    [
        numeric(milliseconds(&format!("{key}.mean"), figures.mean)),
        numeric(figure(&format!("{key}.count"), figures.count, &units::grouped(figures.count))),
    ]
}

fn milliseconds(key: &str, us: f64) -> Markup {
    figure(key, us, &units::milliseconds((us * 1e3).round() as u64))
}

/// Latencies in milliseconds. Each row has a key in `report.json`, a name, its figures and their meaning.
pub(crate) fn latencies<'a>(rows: impl Iterator<Item = (String, &'a str, Percentiles, &'a str)>) -> Markup {
    let rows = rows.map(|(key, name, figures, meaning)| {
        let mut cells = vec![titled(name, meaning)];
        cells.extend(percentile_figures(&key, &figures).map(number));
        cells.extend(mean_and_count(&key, &figures));
        cells
    });
    table(&["milliseconds"], &percentile_headings(&["max", "mean", "samples"]), rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_of_wide_tables_are_labelled_with_their_heading() {
        let table = Table::new(&["row"], &["\"A\"", "B", "C"]);
        let html = table.card(table.row(vec![cell("<x>"), numeric(1).span(2), cell(3)])).0;

        assert!(html.contains("<table class=\"stacked\">"), "{html}");
        let row = "<td>&lt;x&gt;</td><td data-label=\"&quot;A&quot;\" class=\"num\" colspan=\"2\">1</td>\
            <td data-label=\"C\">3</td>";
        assert!(html.contains(row), "{html}");
    }

    #[test]
    fn narrow_tables_have_no_labels() {
        let html = table(&["a", "b", "c"], &[], [vec![cell(1), cell(2), cell(3)]].into_iter()).0;
        assert!(html.contains("<table>") && html.contains("<td>1</td><td>2</td><td>3</td>"), "{html}");
    }
}
