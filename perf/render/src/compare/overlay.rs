//! An overlay as text.

use console::truncate_str;
use report::compare::overlay::{OverlayDocument, OverlayEntry, source_id};
use report::compare::source::{LatencySummary, Operation, Source, SourceFacts};
use report::identity;
use report::run::data::CheckVerdict;
use report::traffic::fault_outcome::FaultOutcome;
use text::units;

use super::headline;
use super::series::reports;
use super::writer::TextFormat;
use crate::faults;

/// The headings of [`fact_cells`].
pub const FACT_HEADINGS: [&str; 4] = ["broker", "workload", "data check", "records/s"];

/// The widest value with which a sweep's table fits into 100 columns.
const VALUE_WIDTH_MAX: usize = 20;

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

/// The answer, the figures of the `sources` that `document` describes, and the notes.
pub fn render(document: &OverlayDocument, sources: &[Source], format: TextFormat) -> String {
    let notes = format.notes(&fault_sentences(sources)) + &format.notes(&document.notes());
    if let Some(parameter) = &document.parameter {
        let answer = headline::result(&headline::named_by(parameter, sources.to_vec()), &document.metrics);
        return format.heading(&answer) + &value_table(document, parameter, format) + &notes;
    }

    let mut out = format.heading(&headline::result(sources, &document.metrics));
    out += &source_table(document, format);
    for operation in document.operations().into_iter().filter(|operation| is_shown(document, *operation)) {
        out += &format.heading(operation.title());
        out += &latency_table(document, operation, format);
    }
    out + &notes
}

fn fault_sentences(sources: &[Source]) -> Vec<String> {
    let sentence = |(index, source)| {
        let reports: Vec<_> = reports(source).collect();
        Some(faults::of_variant(&source_id(index), &FaultOutcome::of(&reports)?, reports.len()))
    };
    sources.iter().enumerate().filter_map(sentence).collect()
}

/// Service time closely follows response time, so it is left to the page unless a source has nothing else.
fn is_shown(document: &OverlayDocument, operation: Operation) -> bool {
    operation != Operation::ProduceService
        || document.sources.iter().any(|entry| entry.latency_us.keys().next() == Some(&operation))
}

/// Lists the values of a sweep. They share their broker and workload, which the command has already printed.
fn value_table(document: &OverlayDocument, parameter: &str, format: TextFormat) -> String {
    let main = document.operations().first().copied().unwrap_or(Operation::Unknown);
    let row = |entry: &OverlayEntry| {
        let [.., rate] = fact_cells(&entry.facts);
        let mark = entry.facts.caveat.or(entry.facts.saturated.then_some("saturated")).unwrap_or_default();
        let value = format!("{} {}", entry.id, truncate_str(&entry.facts.name, VALUE_WIDTH_MAX, "…"));

        let [own, end_to_end] = [main, Operation::EndToEnd]
            .map(|operation| entry.latency_us.get(&operation).copied().unwrap_or_default());
        let latencies = [own.p50, own.p99, own.p999, end_to_end.p99]
            .map(|us| us.map_or_else(|| "–".to_string(), |us| units::with_unit(us, "us")));
        [value, mark.to_string(), rate].into_iter().chain(latencies).collect()
    };

    let parameter = truncate_str(parameter, VALUE_WIDTH_MAX, "…");
    let headings = [&parameter, "", "records/s", "p50", "p99", "p99.9", "end-to-end p99"];
    format.table(&headings, 2, document.sources.iter().map(row))
}

fn source_table(document: &OverlayDocument, format: TextFormat) -> String {
    let row = |entry: &OverlayEntry| {
        let caveat = entry.facts.caveat.map(|caveat| format!(" ({caveat})")).unwrap_or_default();
        [format!("{} {}{caveat}", entry.id, entry.facts.name)]
            .into_iter()
            .chain(fact_cells(&entry.facts))
            .collect()
    };
    format.heading("Compared results")
        + &format.table(&[&[""], &FACT_HEADINGS[..]].concat(), 4, document.sources.iter().map(row))
}

fn latency_table(document: &OverlayDocument, operation: Operation, format: TextFormat) -> String {
    let row = |(index, entry): (usize, &OverlayEntry)| {
        let summary = entry.latency_us.get(&operation)?;
        let mark = if entry.facts.saturated { " (saturated)" } else { "" };
        let mut cells = vec![Some(match format {
            // The names would not fit into 80 columns.
            TextFormat::Plain => format!("{}{mark}", entry.id),
            TextFormat::Markdown => format!("{} {}{mark}", entry.id, entry.facts.name),
        })];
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
    use report::Run;
    use report::compare::runs::RunSet;
    use report::run::data::BrokerFacts;
    use report::sample;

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
    fn a_sweep_names_its_parameter_and_fits_100_columns() {
        let sources = ["10".to_owned(), "x".repeat(200)].map(|name| {
            let mut source = source_of(sample::run(7));
            source.facts =
                SourceFacts { name, saturated: true, caveat: Some("data check failed"), ..source.facts };
            source
        });
        let document = OverlayDocument::new(&sources, String::new());
        let text = render(
            &OverlayDocument { parameter: Some("keys".to_owned()), ..document },
            &sources,
            TextFormat::Plain,
        );

        assert!(text.contains("(keys=10, ") && text.contains("A 10 "), "{text}");
        let mut rows = text.lines().filter(|line| line.starts_with("  "));
        assert!(rows.all(|row| row.chars().count() <= 100), "{text}");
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
