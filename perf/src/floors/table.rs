//! Formats the hardware test results for a terminal.

use report::run::data::{Floor, FloorGroup, FloorUnit, Floors};
use text::layout::TableLayout;
use text::units;

/// The headings of the columns that follow the group and the test.
const HEADINGS: [&str; 8] = ["", "p50", "p90", "p99", "p99.9", "p99.99", "max", "(µs)"];

/// Formats one line per test, with its main result and its latency percentiles in microseconds. A percentile with too
/// few samples is shown as `-`.
#[must_use]
pub fn table(floors: &Floors) -> String {
    let mut rows = Vec::new();
    for group in floors.rows.chunk_by(|a, b| a.group == b.group) {
        rows.push([heading(group[0].group), ""].into_iter().chain(HEADINGS).map(str::to_owned).collect());
        rows.extend(group.iter().map(cells));
    }
    TableLayout { right_aligned: 2..9, ..TableLayout::default() }.render(&rows)
}

fn cells(row: &Floor) -> Vec<String> {
    let value = match row.unit {
        FloorUnit::MbPerS => units::grouped(row.value.round() as u64),
        FloorUnit::P50Us | FloorUnit::Ratio => units::significant(row.value),
    };
    let mut cells = vec![String::new(), row.label.clone(), format!("{value} {:4}", row.unit.word())];

    if let Some(latency) = &row.latency_us {
        let values = latency.ladder().into_iter().chain([Some(latency.max)]);
        cells.extend(values.map(|value| value.map_or_else(|| "-".to_string(), units::significant)));
    }
    if let Some(tail) = row.tail_ratio {
        cells.resize(9, String::new());
        cells.push(format!("p99.99/p50 {}", units::significant(tail)));
    }
    cells
}

fn heading(group: FloorGroup) -> &'static str {
    match group {
        FloorGroup::Disk => "disk",
        FloorGroup::Network => "network",
        FloorGroup::Processor => "processor",
        FloorGroup::Echo => "echo",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_lists_every_test_under_its_group() {
        let floors = report::sample::run(1).document.floors.expect("sample floors");
        let text = table(&floors);
        assert_eq!(text.lines().count(), floors.rows.len() + 4);
        assert!(text.contains("3,410 MB/s") && text.contains("p99.99/p50 4.20"), "{text}");
    }
}
