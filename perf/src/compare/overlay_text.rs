//! An overlay as text.

use super::overlay::{OverlayDocument, OverlayEntry};
use super::source::{LatencySummary, Operation, SourceFacts};
use super::writer::TextFormat;
use crate::report::data::CheckVerdict;
use crate::report::{identity, units};

/// The headings of [`fact_cells`].
pub const FACT_HEADINGS: [&str; 4] = ["broker", "workload", "data check", "records/s"];

/// Returns the table cells for a source's broker, workload, data check and rate.
pub fn fact_cells(facts: &SourceFacts) -> [String; 4] {
    let check = facts.data_check.map(|verdict| match verdict {
        CheckVerdict::Passed => "passed",
        CheckVerdict::Failed => "FAILED",
        CheckVerdict::NotChecked => "not checked",
    });
    [
        facts.target.clone().or_else(|| facts.broker.clone()),
        facts.workload.as_deref().map(|name| identity::workload_label(name).to_string()),
        check.map(str::to_string),
        facts.records_per_s.map(units::count),
    ]
    .map(|cell| cell.unwrap_or_else(|| "unknown".to_string()))
}

/// The sources, one table per operation, and the notes.
pub fn render(document: &OverlayDocument, format: TextFormat) -> String {
    let row = |entry: &OverlayEntry| {
        let caveat = entry.facts.caveat.map(|caveat| format!(" ({caveat})")).unwrap_or_default();
        [format!("{} {}{caveat}", entry.id, entry.facts.name)]
            .into_iter()
            .chain(fact_cells(&entry.facts))
            .collect()
    };
    let mut out = format.heading("Compared results");
    out += &format.table(&[&[""], &FACT_HEADINGS[..]].concat(), 4, document.sources.iter().map(row));
    for operation in document.operations() {
        out += &format.heading(operation.title());
        out += &latency_table(document, operation, format);
    }
    out + &format.notes(&document.notes())
}

fn latency_table(document: &OverlayDocument, operation: Operation, format: TextFormat) -> String {
    let row = |(index, entry): (usize, &OverlayEntry)| {
        let summary = entry.latency_us.get(&operation)?;
        // Plain text shows only each source's letter, because the names would not fit into 80 columns.
        let name = if format == TextFormat::Plain {
            entry.id.clone()
        } else {
            format!("{} {}", entry.id, entry.facts.name)
        };
        let mut cells = vec![Some(if entry.facts.saturated { name + " (saturated)" } else { name })];
        cells.extend(summary.values().map(|us| us.map(|us| units::with_unit(us, "us"))));
        cells.extend([
            summary.count.map(units::grouped),
            document.p99_ratio(index, operation).map(units::change),
        ]);
        Some(cells.into_iter().map(|cell| cell.unwrap_or_else(|| "–".to_string())).collect())
    };
    let headings =
        [&[""][..], &LatencySummary::COLUMNS.map(|(_, heading)| heading), &["samples", "p99 vs A"]].concat();
    format.table(&headings, 1, document.sources.iter().enumerate().filter_map(row))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::runs::RunSet;
    use crate::compare::source::Source;
    use crate::report::data::BrokerFacts;
    use crate::report::run::Run;
    use crate::report::sample;

    fn source_of(run: Run) -> Source {
        Source::from(RunSet {
            path: "run".into(),
            label: None,
            latency: run.latency.clone(),
            runs: vec![run],
            dirs: vec!["run".into()],
            intervals: Vec::new(),
        })
    }

    #[test]
    fn an_unnamed_run_on_an_unknown_broker_is_listed_by_its_address() {
        let mut run = sample::run(7);
        (run.document.broker.name, run.document.broker.address) =
            (BrokerFacts::UNKNOWN.into(), "b1:9092".into());
        let source = source_of(run);
        assert_eq!(fact_cells(&source.facts)[..2], ["b1:9092", "Unnamed workload"]);
    }

    #[test]
    fn p99_has_no_ratio_if_either_broker_was_saturated() {
        for saturated in [[false, false], [true, false], [false, true]] {
            let sources = saturated.map(|saturated| {
                let mut source = source_of(sample::run(7));
                source.facts.saturated = saturated;
                source
            });
            let ratio =
                OverlayDocument::new(&sources, String::new()).p99_ratio(1, Operation::ProduceResponse);
            assert_eq!(ratio, (saturated == [false, false]).then_some(1.0));
        }
    }
}
