//! Formats a comparison for a terminal or as Markdown.

use std::fmt::Write;

use report::compare::metric_comparison::RatioKind;
use report::compare::sentence::{pairs_words, verdict};
use report::compare::verdict::ComparisonDocument;
use report::identity::workload_label;
use report::run::data::displayed_durability;
use text::terminal::Screen;

use super::table::{Table, in_markdown};
use crate::faults;
use crate::lines::line;

/// Formats the verdict and the deciding metrics for a terminal. Intervals and thresholds are omitted if they do not
/// fit.
pub fn terminal(document: &ComparisonDocument, screen: Screen) -> String {
    let deciding: Vec<_> = document.primary().cloned().collect();
    let mut out = format!("VERDICT  {}\n{}", verdict(document), head(document));
    out.push_str(&Table { rows: &deciding, ..table(document) }.text(screen.width));
    fault_sentences(document).for_each(|sentence| line(&mut out, &sentence));

    // The label of a side already names its settings.
    if document.b.label.is_none() && !document.differences.is_empty() {
        let changes: Vec<String> = document
            .differences
            .iter()
            .map(|change| format!("{}: {} → {}", change.name, change.a, change.b))
            .collect();
        let _ = writeln!(out, " settings that differ: {}", changes.join(" · "));
    }
    for warning in &document.warnings {
        let _ = writeln!(out, " note: {warning}");
    }
    screen.shown(&out)
}

fn fault_sentences(document: &ComparisonDocument) -> impl Iterator<Item = String> {
    let sides = [("A", &document.a), ("B", &document.b)].into_iter();
    sides.filter_map(|(name, side)| Some(faults::of_variant(name, side.faults.as_ref()?, document.pairs)))
}

fn table(document: &ComparisonDocument) -> Table<'_> {
    Table { sides: ["median A", "median B"], says: RatioKind::Change, rows: &document.metrics }
}

/// Formats the comparison as Markdown, for a pull request.
pub fn markdown(document: &ComparisonDocument) -> String {
    let mut out = format!("**{}**\n\n", in_markdown(&verdict(document)));
    for sentence in fault_sentences(document) {
        let _ = writeln!(out, "{}\n", in_markdown(&sentence));
    }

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
    out
}
