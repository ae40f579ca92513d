//! Imports an HdrHistogram percentile table (`.hgrm`), as HdrHistogram's tools, wrk2 and Ringlog write it.

use anyhow::{Context, ensure};

use super::argument::{InputArgument, TimeUnit};
use super::quantiles::{PLAUSIBLE_MS_MAX, distribution};
use crate::compare::source::{Operation, Source};

/// The usual tables have five rows per halving of the distance to 100 %, so their tails are up to a sixth apart.
const TAIL_TOLERANCE: f64 = 0.2;

/// The maximum number of rows. A table of a billion samples has about 150.
const ROWS_MAX: usize = 10_000;

const UNKNOWN_SETUP: &str = "A percentile table does not record the broker, workload, hardware, durability or data \
    loss. A percentile that it lacks is taken from its next higher row.";
const ASSUMED_UNIT: &str =
    "The values are read as milliseconds. To change that, append #unit=us or #unit=ns to the file name.";
const UNKNOWN_OPERATION: &str = "The table does not say what was timed, so it is drawn in the first chart. \
    To choose another, append an option such as #as=end_to_end to the file name.";

struct TableRow {
    value: f64,
    quantile: f64,
    /// The number of samples up to this value.
    count: u64,
}

/// Whether the text starts with the heading of a percentile table.
pub(super) fn is_table(text: &str) -> bool {
    content(text).next().is_some_and(|(_, line)| fields(line).take(2).eq(["Value", "Percentile"]))
}

pub(super) fn parse(text: &str, input: &InputArgument) -> anyhow::Result<Source> {
    ensure!(input.tag.is_none(), "a percentile table has no tags; remove #tag");
    let unit_ns = input.unit.unwrap_or(TimeUnit::Ms).nanoseconds() as f64;

    let mut rows: Vec<TableRow> = Vec::new();
    for (number, line) in content(text).skip(1) {
        let row = parse_row(line).with_context(|| {
            format!("line {number} is not a row of the form VALUE PERCENTILE TOTAL_COUNT")
        })?;
        ensure!(
            row.value * unit_ns <= PLAUSIBLE_MS_MAX * 1e6,
            "line {number} has a latency of more than a day; check the unit"
        );
        ensure!(
            rows.last().is_none_or(|last| last.value <= row.value && last.quantile <= row.quantile),
            "line {number} is lower than the row before it"
        );
        ensure!(rows.len() < ROWS_MAX, "the table has more than {ROWS_MAX} rows");
        rows.push(row);
    }

    let last = rows
        .last()
        .filter(|last| last.quantile == 1.0)
        .context("the table ends before the percentile 1.0")?;
    // The latency axis is logarithmic, so a value that was rounded to zero cannot be drawn.
    let points = rows.iter().filter(|row| row.value > 0.0).map(|row| (row.quantile, row.value * unit_ns));
    let distribution = distribution(points.collect(), Some(last.count), TAIL_TOLERANCE)
        .context("the table has no percentile below 1.0 with a latency above zero")?;

    // Ringlog names each of its tables after the operation.
    let named = input.path.file_stem().and_then(|stem| Operation::from_tag(stem.to_str()?));
    let operation = input.operation.or(named);
    let notes = [
        Some(UNKNOWN_SETUP),
        input.unit.is_none().then_some(ASSUMED_UNIT),
        operation.is_none().then_some(UNKNOWN_OPERATION),
    ];

    let mut facts = input.facts("hgrm");
    facts.notes = notes.into_iter().flatten().map(str::to_string).collect();
    Ok(Source {
        facts,
        latency: [(operation.unwrap_or(Operation::Unknown), distribution)].into(),
        runs: None,
    })
}

/// The numbered lines that are neither blank nor comments.
fn content(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Splits a line of the plain or the CSV format.
fn fields(line: &str) -> impl Iterator<Item = &str> {
    line.split([' ', '\t', ',', '"']).filter(|field| !field.is_empty())
}

fn parse_row(line: &str) -> Option<TableRow> {
    let mut fields = fields(line);
    let value = fields.next()?.parse().ok().filter(|value| *value >= 0.0)?;
    let quantile = fields.next()?.parse().ok().filter(|quantile| (0.0..=1.0).contains(quantile))?;
    let count = fields.next()?.parse().ok()?;
    Some(TableRow { value, quantile, count })
}

#[cfg(test)]
mod tests {
    use load::histogram_files::percentile_text;

    use super::*;
    use crate::run::data::latency_histogram;

    #[test]
    fn a_table_that_ringlog_wrote_is_read_back_as_its_operation() {
        let mut histogram = latency_histogram();
        (1..=2_000).for_each(|ms| histogram.record(ms * 1_000_000).unwrap());
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("end_to_end.hgrm");
        std::fs::write(&path, percentile_text(&histogram)).unwrap();

        // The default unit is meant for the logs of other tools.
        let sources =
            crate::compare::import::read(&InputArgument::parse(&path).unwrap(), Some(TimeUnit::Us)).unwrap();
        let summary = sources[0].latency[&Operation::EndToEnd].summary();
        assert_eq!((summary.count, summary.p999), (Some(2_000), None));
        for (us, ms) in [(summary.p50, 1_000.0), (summary.p99, 1_980.0), (summary.max, 2_000.0)] {
            assert!((us.unwrap() / 1e3 / ms - 1.0).abs() < 0.005, "{summary:?}");
        }
    }

    #[test]
    fn a_csv_table_takes_a_unit_and_malformed_tables_are_refused() {
        let input = InputArgument { unit: Some(TimeUnit::Us), ..InputArgument::default() };
        let read = |rows: &str| {
            let text = format!("#[a comment]\n\"Value\",\"Percentile\",\"TotalCount\"\n{rows}");
            assert!(is_table(&text));
            parse(&text, &input)
        };

        let summary =
            read("7,0.5,50,2.00\n9,1.0,100,Infinity").unwrap().latency[&Operation::Unknown].summary();
        assert_eq!((summary.p50, summary.p90, summary.max), (Some(7.0), None, Some(9.0)));
        for rows in [
            "",
            "7,0.5,50",
            "7,50,50\n9,100,100",
            "NaN,0.5,50\n9,1,100",
            "9,0.5,50\n7,1,100",
            "1,0.5,1\ninf,1,2",
        ] {
            assert!(read(rows).is_err(), "{rows}");
        }
    }
}
