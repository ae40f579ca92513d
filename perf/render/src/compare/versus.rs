//! Formats the results for the terminal and as a table.

use report::judge::Finding;
use report::latency::percentile::Percentile;
use report::versus::document::{ResultDocument, RowDocument, RunsSummary, Side, VersusReport, clock_note};
use report::versus::marks;
use text::layout::TableLayout;
use text::{terminal, units};

use super::table::in_markdown;
use crate::answer::capitalized;

/// The number of metrics that the terminal shows for a row, besides its losses.
const METRICS_SHOWN: usize = 4;

/// Formats the rows as a Markdown table, with the command that reproduces each.
pub fn markdown(document: &VersusReport) -> String {
    let names = document.names();
    // Add the unpinned column only if some row has unpinned runs.
    let unpinned = document.rows.iter().any(|row| !row.unpinned.is_empty());
    let (head, rule) = if unpinned { (" unpinned, one run each |", "---|") } else { ("", "") };
    let mut text = format!(
        "| row | metric | {} | {} | times better |{head} `ringlog bench versus …` \
         |\n|---|---|---|---|---|{rule}---|\n",
        in_markdown(names.first().unwrap_or(&"Ringlog")),
        in_markdown(names.get(1).unwrap_or(&"baseline"))
    );
    for row in &document.rows {
        let command = row.command.strip_prefix("ringlog bench versus ").unwrap_or(&row.command);
        let (title, command) = (in_markdown(&row.title), code_span(command));
        if row.results.is_empty() {
            let why = in_markdown(row.not_measured.as_deref().unwrap_or("no runs"));
            let none = if unpinned { " - |" } else { "" };
            text.push_str(&format!("| {title} | {why} | - | - | - |{none} {command} |\n"));
        }
        for (index, result) in row.results.iter().enumerate() {
            let first = index == 0;
            let cell = |side, median, runs: &RunsSummary| {
                let text =
                    with_mode(with_range(median, runs, |value| in_cell(value, result)), row, side, first);
                runs.marks.iter().fold(in_markdown(&text), |text, mark| format!("{text}, *{mark}*"))
            };
            let free = if unpinned { format!(" {} |", both_unpinned(row, result)) } else { String::new() };
            text.push_str(&format!(
                "| {} | {}{} | {} | {} | {} |{free} {} |\n",
                if first { title.as_str() } else { "" },
                in_markdown(&result.label),
                if is_duration(result) { String::new() } else { format!(", {}", in_markdown(&result.unit)) },
                cell(Side::Ours, result.ours, &result.ours_runs),
                cell(Side::Theirs, result.theirs, &result.theirs_runs),
                factor(result, "**"),
                if first { command.as_str() } else { "" },
            ));
        }
    }
    text.push_str(
        "\nFigures are medians, with the range of the runs. A factor has the range of its pairs, or from five pairs \
         on its 99 % confidence interval.\n\n",
    );
    for (mark, meaning) in marks::legend(&document.marks()) {
        text.push_str(&format!("- *{mark}*: {meaning}\n"));
    }

    let warm_ups = document.brokers.iter().filter_map(|broker| broker.warm_up_caveat());
    let tuning = document.brokers.iter().map(|broker| format!("{}: {}", broker.title, broker.about));
    for note in warm_ups.chain(document.host_notes()).chain(tuning) {
        text.push_str(&format!("\n{}.\n", in_markdown(note.trim_end_matches('.'))));
    }
    text
}

fn is_duration(result: &ResultDocument) -> bool {
    matches!(result.unit.as_str(), "µs" | "us")
}

/// Formats a value of `result`. Durations range from microseconds to seconds, so each has its own unit.
fn in_cell(value: f64, result: &ResultDocument) -> String {
    if is_duration(result) { units::with_unit(value, &result.unit) } else { number(Some(value)) }
}

/// Formats a command for a table cell. A backtick would end a code span, so such a command becomes plain text.
fn code_span(command: &str) -> String {
    if command.contains(|c: char| c == '`' || c.is_control()) {
        return in_markdown(command);
    }
    format!("`{}`", command.replace('|', "\\|"))
}

/// Formats a median, followed by the range if there were several runs.
fn with_range(median: Option<f64>, runs: &RunsSummary, shown: impl Fn(f64) -> String) -> String {
    match (median, runs.range) {
        (None, _) => "-".to_string(),
        (Some(median), None) => shown(median),
        (Some(median), Some((low, high))) => format!("{} ({} to {})", shown(median), shown(low), shown(high)),
    }
}

/// Formats both sides' values from the unpinned runs.
fn both_unpinned(row: &RowDocument, result: &ResultDocument) -> String {
    let of = |side| {
        row.unpinned_value(side, &result.figure)
            .map_or_else(|| "-".to_string(), |(_, value)| in_cell(value, result))
    };
    if row.unpinned.is_empty() {
        return "-".to_string();
    }
    format!("{} and {}", of(Side::Ours), of(Side::Theirs))
}

/// Appends the durability mode to a value if `show` is set, because a value is meaningless without it. A second
/// Ringlog load appears in the other broker's column, so it is labelled as Ringlog, with what differs from the first
/// load.
fn with_mode(value: String, row: &RowDocument, side: Side, show: bool) -> String {
    let ours = &row.ours;
    let document = if side == Side::Ours { Some(ours) } else { row.theirs.as_ref() };
    let Some(document) = document.filter(|_| show) else { return value };
    if side == Side::Ours || document.broker != ours.broker {
        return format!("{value} ({})", document.mode);
    }
    let apart = if document.mode != ours.mode {
        document.mode.clone()
    } else if document.workload != ours.workload {
        document.workload.clone()
    } else if document.flags != ours.flags {
        document.flags.join(" ")
    } else {
        return format!("{value} ({})", document.mode);
    };
    format!("{value} (Ringlog, {apart})")
}

/// Formats the factor by which Ringlog is better, between two `emphasis` markers, and its range or interval. A range
/// names its number of pairs, because an interrupted comparison has fewer than its command asks for.
fn factor(result: &ResultDocument, emphasis: &str) -> String {
    let seen = &result.times_better;
    let [median, low, high] = [seen.median_ratio, seen.low, seen.high].map(|v| number(Some(v)));
    match (result.not_comparable, seen.pairs) {
        (Some(reason), _) => format!("not comparable: {}", reason.words()),
        (None, 0) => "-".to_string(),
        (None, 1) => format!("{emphasis}{median}{emphasis} in 1 pair"),
        (None, pairs) if !seen.has_interval => {
            format!("{emphasis}{median}{emphasis} ({low} to {high}) in {pairs} pairs")
        }
        (None, _) => format!("{emphasis}{median}{emphasis} ({low} to {high})"),
    }
}

/// Formats a value with about three significant digits.
fn number(value: Option<f64>) -> String {
    match value {
        None => "-".to_string(),
        Some(v) if v.abs() >= 100.0 => units::grouped(v.round() as u64),
        Some(v) if v.abs() >= 10.0 => format!("{v:.1}"),
        Some(v) => format!("{v:.2}"),
    }
}

/// States a row's main metric for both sides, and the outcome. The page and the terminal open with this sentence.
pub(crate) fn answer(row: &RowDocument) -> Option<String> {
    let result = row.results.first()?;
    let compared = row.compared().into_iter().next()?;
    let [ours, theirs] = row.side_names();
    let figures = format!(
        "{} is {} for {ours} ({}) and {} for {theirs} ({})",
        result.label,
        compared.shown(result.ours),
        row.ours.mode,
        compared.shown(result.theirs),
        row.theirs.as_ref()?.mode,
    );

    let seen = &result.times_better;
    let factor = units::significant(seen.median_ratio.max(seen.median_ratio.recip()));
    let direction = if seen.median_ratio < 1.0 { "worse" } else { "better" };
    let pairs = units::counted(seen.pairs as u64, "pair");
    let outcome = match (result.not_comparable, compared.why_undecided()) {
        (Some(reason), _) => format!("not comparable, because {}", reason.words()),
        _ if seen.pairs == 0 => "not comparable, because no pair of runs has it".to_string(),
        (None, Some(why)) => format!("{factor} times {direction} in the median pair, but undecided ({why})"),
        _ if result.finding == Finding::Pass => {
            format!("Ringlog is at most {} worse, in {pairs}", compared.threshold_words())
        }
        _ => format!("Ringlog is {factor} times {direction}, in {pairs}"),
    };
    // A name such as p99 keeps its spelling.
    let is_percentile = result.label.parse::<Percentile>().is_ok();
    Some(format!("{}: {outcome}.", if is_percentile { figures } else { capitalized(&figures) }))
}

/// Prints a finished row to standard output.
pub fn print(row: &RowDocument) {
    println!("row     {}: {}", row.name, row.title);
    if let Some(reason) = &row.not_measured {
        println!("        not measured: {reason}");
    }
    terminal::print(&results(row));
}

/// Formats the answer, the main metrics and the conditions of each side. The page has the other metrics.
fn results(row: &RowDocument) -> String {
    // The figures of a failure test end with the duplicates, and belong together.
    let last_of_fault = row.results.iter().position(|result| result.figure == "duplicated");
    let last_required = last_of_fault.filter(|_| fault(row, Side::Ours).is_some()).unwrap_or(0);

    let mut shown = Vec::new();
    for (index, result) in row.results.iter().enumerate() {
        let is_main =
            index <= last_required || (result.not_comparable.is_none() && shown.len() < METRICS_SHOWN);
        if is_main || (result.not_comparable.is_none() && result.finding == Finding::Regression) {
            shown.push(result);
        }
    }
    if shown.is_empty() {
        return String::new();
    }

    let names = row.side_names();
    let mut cells = vec![["", names[0], names[1], "times better", "outcome"].map(str::to_string).to_vec()];
    for result in &shown {
        let [ours, theirs] = [result.ours, result.theirs].map(|value| {
            value.map_or_else(|| "-".to_string(), |value| units::with_unit(value, &result.unit))
        });
        let [factor, outcome] = match result.not_comparable {
            Some(_) => ["-".to_string(), "not comparable".to_string()],
            None => [factor(result, ""), result.finding.word().to_string()],
        };
        cells.push(vec![result.label.clone(), ours, theirs, factor, outcome]);
    }

    let table = TableLayout { indent: 0, right_aligned: 1..3, width: None }.render(&cells);
    let mut lines = Vec::from_iter(answer(row));
    lines.extend([Side::Ours, Side::Theirs].into_iter().filter_map(|side| fault(row, side)));
    lines.extend(table.lines().map(str::to_string));
    lines.extend([Side::Ours, Side::Theirs].into_iter().filter_map(|side| conditions(row, side)));
    lines.extend(clock_note(row.slots.iter()));
    lines.iter().map(|line| format!("        {line}\n")).collect()
}

/// Says what failed in a side's median run.
fn fault(row: &RowDocument, side: Side) -> Option<String> {
    let cause = row.median_run(side)?.conditions.faults.as_ref()?;
    Some(format!("{}: {cause}", row.side_names()[usize::from(side == Side::Theirs)]))
}

/// Lists each mark of a side once.
fn conditions(row: &RowDocument, side: Side) -> Option<String> {
    let index = usize::from(side == Side::Theirs);
    let mut marks: Vec<&str> = Vec::new();
    for mark in row.results.iter().flat_map(|result| &result.sides()[index].1.marks) {
        if !marks.contains(&mark.as_str()) {
            marks.push(mark);
        }
    }
    (!marks.is_empty()).then(|| format!("{}: {}", row.side_names()[index], marks.join(" · ")))
}

/// Prints the results of a row's unpinned runs.
pub fn print_unpinned(row: &RowDocument) {
    println!("row     {}: {}, unpinned, one run each", row.name, row.title);
    for result in &row.results {
        let unit = if is_duration(result) { String::new() } else { format!(" {}", result.unit) };
        println!("        {:<28} Ringlog and baseline: {}{unit}", result.label, both_unpinned(row, result));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_terminal_shows_a_fraction_as_a_percentage() {
        let mut row = report::versus::sample::document().rows.remove(0);
        (row.results[0].unit, row.results[0].ours) = ("of 1".to_string(), Some(0.987));
        assert!(results(&row).contains("98.7 %"));
    }

    #[test]
    fn the_terminal_names_a_fault_and_shows_all_its_figures() {
        let mut row = report::versus::sample::document().rows.remove(0);
        let figures =
            ["p99", "throughput", "p99-degraded", "recovery-time", "isr-recovery-time", "lost", "duplicated"];
        let named = |figure: &str| ResultDocument {
            figure: figure.to_string(),
            label: figure.to_string(),
            finding: Finding::Pass,
            ..row.results[0].clone()
        };
        row.results = figures.map(named).to_vec();
        let conditions =
            report::versus::document::RunConditions::of(&report::sample::distributed::run(7).document);
        row.slots.iter_mut().for_each(|slot| slot.conditions = conditions.clone());

        let text = results(&row);
        assert_eq!(text.matches("a command ran at 5 s").count(), 2, "{text}");
        assert!(figures.iter().all(|figure| text.contains(figure)), "{text}");
    }

    #[test]
    fn a_long_latency_is_shown_in_seconds() {
        let mut document = report::versus::sample::document();
        let result = &mut document.rows[0].results[0];
        (result.label, result.unit, result.ours) = ("p99".to_string(), "µs".to_string(), Some(10_980_688.0));
        let table = markdown(&document);
        assert!(table.contains(&format!("| p99 | {}", units::latency(10_980_688_000))), "{table}");
    }

    #[test]
    fn terminal_and_markdown_show_ranges_and_marks_but_no_ratio_for_a_saturated_broker() {
        let mut document = report::versus::sample::document();
        document.rows.drain(..2);
        document.rows[0].title = "a|<b>".to_string();
        let table = markdown(&document);
        assert!(table.contains(r"| a\|\<b\> |") && table.contains("- *saturated*: "), "{table}");
        for text in [table, results(&document.rows[0])] {
            assert_eq!(text.matches("a broker was saturated").count(), 1, "{text}");
            assert!(text.contains("(1.92 to 2.02)") && text.contains("lasts up to 14 minutes"), "{text}");
        }
    }

    #[test]
    fn the_table_names_a_broker_whose_warm_up_was_too_short() {
        let mut document = report::versus::sample::document();
        for (program, steps, is_stable, expected) in [
            ("java", 6, true, [false, false]),
            ("java", 6, false, [true, false]),
            ("java", 5, false, [false, true]),
            ("ringlog", 1, false, [false, false]),
        ] {
            let broker = &mut document.brokers[1];
            broker.command = vec![program.to_string()];
            (broker.warm_runs_mb_per_s, broker.warm_agreed) = (vec![1.0; steps], is_stable);

            let text = markdown(&document);
            assert_eq!(
                ["not yet stable", "too briefly"].map(|words| text.contains(words)),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn epoll_host_warnings_and_the_clock_error_are_each_stated_once() {
        let mut report = report::sample::run(7).document;
        report.broker.io_backend = Some("epoll".to_string());
        let mut document = report::versus::sample::document();
        for host in &mut document.hosts {
            host.health.warnings.push("slow volume".to_string());
        }

        let row = &mut document.rows[0];
        row.slots[0].conditions = report::versus::document::RunConditions::of(&report);
        row.slots[0].conditions.clock_error_us = Some(81_000.0);
        row.slots[1].conditions.clock_error_us = Some(5.0);
        row.results[0].ours_runs.marks = marks::of(&[&row.slots[0]], true);

        let table = markdown(&document);
        for expected in ["- *epoll*: ", "slow volume", "clock error of up to ±81"] {
            assert_eq!(table.matches(expected).count(), 1, "{expected}: {table}");
        }
    }

    #[test]
    fn a_throttled_run_is_marked() {
        let mut report = report::sample::run(7).document;
        let mut slot = report::versus::sample::document().rows[0].slots.remove(1);
        for time_s in [0.0, report.throughput.wall_s] {
            report.throttling.get_or_insert_default().produce.time_s = time_s;
            slot.conditions = report::versus::document::RunConditions::of(&report);
            assert_eq!(marks::of(&[&slot], false).contains(&"throttled".to_string()), time_s > 0.0);
        }
    }

    #[test]
    fn a_range_of_few_pairs_is_not_mistaken_for_a_confidence_interval() {
        let document = report::versus::sample::document();
        for text in [markdown(&document), results(&document.rows[2])] {
            assert_eq!(text.matches("(1.92 to 2.02) in 3 pairs").count(), 1, "{text}");
        }
    }

    #[test]
    fn brokers_started_for_a_single_run_are_named_in_the_table() {
        let mut document = report::versus::sample::document();
        document.brokers.clear();
        let text = markdown(&document);
        assert!(text.starts_with("| row | metric | Ringlog 0.1.0 | Sample 1.0 |"), "{text}");
    }

    #[test]
    fn another_ringlog_version_is_not_mistaken_for_the_other_broker() {
        let mut document = report::versus::sample::document();
        let mut earlier = document.rows[0].clone();
        earlier.theirs = None;
        earlier.ours.broker = "Ringlog 0.0.9".to_string();
        document.rows.insert(0, earlier);
        assert_eq!(document.names(), ["Ringlog 0.0.9", "Sample 1.0"]);
    }

    #[test]
    fn second_ringlog_load_is_not_attributed_to_the_other_broker() {
        let mut row = report::versus::sample::document().rows[0].clone();
        let said = |row: &RowDocument| with_mode("1".to_string(), row, Side::Theirs, true);
        assert_eq!(said(&row), "1 (page-cache)");
        row.theirs = Some(row.ours.clone());
        assert_eq!(said(&row), "1 (flushed)", "this build beside itself");
        let beside = row.theirs.as_mut().expect("just set");
        beside.workload = "durable-1p".to_string();
        assert_eq!(said(&row), "1 (Ringlog, durable-1p)");
        row.theirs.as_mut().expect("still set").mode = "relaxed".to_string();
        assert_eq!(said(&row), "1 (Ringlog, relaxed)");
    }

    #[test]
    fn numbers_have_three_significant_digits() {
        assert_eq!(number(None), "-");
        assert_eq!(number(Some(1_234.4)), "1,234");
        assert_eq!(number(Some(12.34)), "12.3");
        assert_eq!(number(Some(0.987)), "0.99");
    }
}
