//! Formats a comparison for a terminal or as Markdown.

use std::fmt::Write;

use report::compare::metric_comparison::RatioKind;
use report::compare::sentence::{pairs_words, verdict};
use report::compare::verdict::{ComparisonDocument, MergedLatencies};
use report::identity::workload_label;
use report::latency::figures::Percentiles;
use report::latency::quantile::STANDARD_PERCENTILES;
use report::run::data::displayed_durability;
use text::terminal::Screen;
use text::units;

use super::table::{Table, in_markdown};

/// Formats the comparison for a terminal. Intervals and thresholds are omitted if they do not fit.
pub fn terminal(document: &ComparisonDocument, screen: Screen) -> String {
    let (table, narrow) = table(document).text(screen.width);
    let mut out = head(document);
    out.push_str(&table);
    out.push_str(" * Primary metrics determine the verdict. The others are informational.\n");
    if narrow {
        out.push_str(" Use a wider terminal, --markdown or --html to see intervals and thresholds.\n");
    }
    out.push('\n');
    merged(&mut out, document);
    if !document.differences.is_empty() {
        out.push_str(" settings that differ\n");
        for difference in &document.differences {
            let _ = writeln!(out, "   {}: {} → {}", difference.name, difference.a, difference.b);
        }
    }
    for warning in &document.warnings {
        let _ = writeln!(out, " note: {warning}");
    }
    let _ = writeln!(out, "\nVERDICT  {}", verdict(document));
    screen.shown(&out)
}

fn table(document: &ComparisonDocument) -> Table<'_> {
    Table { sides: ["median A", "median B"], says: RatioKind::Change, rows: &document.metrics }
}

/// Formats the comparison as Markdown, for a pull request.
pub fn markdown(document: &ComparisonDocument) -> String {
    let mut out = format!("**{}**\n\n", in_markdown(&verdict(document)));
    let head = head(document);
    // The fence must be longer than any run of backticks in a name.
    let fence = "`".repeat(3 + head.split(|character| character != '`').map(str::len).max().unwrap_or(0));
    let _ = writeln!(out, "{fence}text\n{head}{fence}\n");
    out.push_str(&table(document).markdown());
    if !document.differences.is_empty() {
        out.push_str("\n| setting that differs | A | B |\n|---|---|---|\n");
        for difference in &document.differences {
            let cells = [&difference.name, &difference.a, &difference.b].map(|text| in_markdown(text));
            let _ = writeln!(out, "| {} |", cells.join(" | "));
        }
    }
    for warning in &document.warnings {
        let _ = write!(out, "\n- {}", in_markdown(warning));
    }
    out
}

fn head(document: &ComparisonDocument) -> String {
    let mut out = String::new();
    for (name, side) in [("A", &document.a), ("B", &document.b)] {
        let runs = side.runs.len();
        let _ = writeln!(
            out,
            "{name}  {} · {runs} run{} · {} · tool {}",
            side.name(),
            if runs == 1 { "" } else { "s" },
            side.broker,
            side.tool_version
        );
    }
    let _ = writeln!(
        out,
        "{} · {} · {} · machine {}",
        pairs_words(document),
        workload_label(&document.workload),
        displayed_durability(&document.durability),
        document.hardware_id
    );
    out.push('\n');
    out
}

/// Appends each side's percentiles over all its runs, with the sample counts.
fn merged(out: &mut String, document: &ComparisonDocument) {
    type Of = fn(&MergedLatencies) -> Option<&Percentiles>;
    let rows: [(&str, Of); 3] = [
        ("response", |m| m.response_us.as_ref()),
        ("service", |m| m.service_us.as_ref()),
        ("end2end", |m| m.end_to_end_us.as_ref()),
    ];
    let fetch: (&str, Of) = ("fetch", |m| m.fetch_us.as_ref());
    let measured = rows.iter().any(|(_, of)| of(&document.a.merged).is_some());
    let _ = write!(out, " all merged, ms");
    for rung in STANDARD_PERCENTILES {
        let _ = write!(out, "{:>9}", rung.label);
    }
    let _ = writeln!(out, "{:>9}{:>11}", "max", "samples");
    for (name, of) in rows.into_iter().chain((!measured).then_some(fetch)) {
        for (side, results) in [("A", &document.a), ("B", &document.b)] {
            let Some(figures) = of(&results.merged) else { continue };
            let mark = if results.saturated { " saturated" } else { "" };
            let _ = write!(out, "   {name:9}{side}  ");
            for value in figures.ladder() {
                let text = value.map_or_else(|| "-".to_string(), milliseconds);
                let _ = write!(out, "{text:>9}");
            }
            let _ =
                writeln!(out, "{:>9}{:>11}{mark}", milliseconds(figures.max), units::grouped(figures.count));
        }
    }
    out.push('\n');
}

fn milliseconds(us: f64) -> String {
    units::milliseconds((us * 1e3).round() as u64)
}
