//! Formats the results for the terminal and as a table.

use super::document::{ResultDocument, RowDocument, Side, SlotTime, VersusReport};
use crate::compare::metric_comparison::RatioKind;
use crate::compare::stats::Comparison;
use crate::compare::table::Table;
use crate::report::terminal::Screen;

/// Formats the rows as a Markdown table, with the command that reproduces each.
pub(super) fn markdown(document: &VersusReport) -> String {
    let names = document.names();
    // Add the unpinned column only if some row has unpinned runs.
    let unpinned = document.rows.iter().any(|row| !row.unpinned.is_empty());
    let (head, rule) = if unpinned { (" unpinned, one run each |", "---|") } else { ("", "") };
    let mut text = format!(
        "| row | metric | {} | {} | times better (95 %) |{head} goal | `ringlog bench versus …` \
         |\n|---|---|---|---|---|{rule}---|---|\n",
        names.first().unwrap_or(&"Ringlog"),
        names.get(1).unwrap_or(&"baseline")
    );
    for row in &document.rows {
        let command = row.command.strip_prefix("ringlog bench versus ").unwrap_or(&row.command);
        let verdicts: Vec<&str> = row.goals.iter().map(|goal| goal.word()).collect();
        let goal = if verdicts.is_empty() { "-".to_string() } else { verdicts.join(", ") };
        if row.results.is_empty() {
            let why = row.not_measured.as_deref().unwrap_or("no runs");
            let none = if unpinned { " - |" } else { "" };
            text.push_str(&format!("| {} | {why} | - | - | - |{none} {goal} | `{command}` |\n", row.title));
        }
        for (index, result) in row.results.iter().enumerate() {
            let seen = &result.times_better;
            let first = index == 0;
            let free = if unpinned { format!(" {} |", both_unpinned(row, result)) } else { String::new() };
            text.push_str(&format!(
                "| {} | {}, {} | {} | {} | {} |{free} {} | {} |\n",
                if first { row.title.as_str() } else { "" },
                result.label,
                result.unit,
                with_mode(number(result.ours), row, Side::Ours, first),
                with_mode(number(result.theirs), row, Side::Theirs, first),
                times(seen),
                if first { goal.as_str() } else { "" },
                if first { format!("`{command}`") } else { String::new() },
            ));
        }
    }
    text
}

/// Formats both sides' values from the unpinned runs.
fn both_unpinned(row: &RowDocument, result: &ResultDocument) -> String {
    let of = |side| number(row.unpinned_value(side, &result.figure).map(|(_, value)| value));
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

/// Formats the factor by which Ringlog is better and its confidence interval, or `-` if no pair has both values.
fn times(seen: &Comparison) -> String {
    if seen.pairs == 0 {
        return "-".to_string();
    }
    let [median, low, high] = [seen.median_ratio, seen.low, seen.high].map(|v| number(Some(v)));
    format!("**{median}** ({low} to {high})")
}

/// Formats a value with about three significant digits.
fn number(value: Option<f64>) -> String {
    match value {
        None => "-".to_string(),
        Some(v) if v.abs() >= 100.0 => crate::report::units::grouped(v.round() as u64),
        Some(v) if v.abs() >= 10.0 => format!("{v:.1}"),
        Some(v) => format!("{v:.2}"),
    }
}

/// Prints a finished row to standard output.
pub(super) fn print(row: &RowDocument) {
    println!("row     {}: {}", row.name, row.title);
    if let Some(reason) = &row.not_measured {
        println!("        not measured: {reason}");
    }
    if let Some(theirs) = row.theirs.as_ref().filter(|_| !row.results.is_empty()) {
        let (screen, rows) = (Screen::output(), row.compared());
        let sides = if theirs.broker == row.ours.broker {
            ["Ringlog", "baseline"]
        } else {
            [&*row.ours.broker, &*theirs.broker]
        };
        let (table, _) = Table { sides, says: RatioKind::TimesBetter, rows: &rows }.text(screen.width);
        print!("{}", screen.shown(&table));
    }
    for goal in &row.goals {
        println!("        goal {}: {} ({})", goal.word(), goal.text, goal.found);
    }
    if !row.slots.is_empty() {
        println!("        {}", time(row));
    }
}

/// Formats a breakdown of the time that a row took.
fn time(row: &RowDocument) -> String {
    let mut sum = SlotTime::default();
    row.slots.iter().for_each(|slot| sum.add(&slot.time));
    let shared = row.slots.iter().filter(|slot| !slot.folder.starts_with(&format!("{}/", row.name))).count();
    let shared = if shared == 0 { String::new() } else { format!(", {shared} shared with another row") };
    format!(
        "time {:.0} s in {} runs{shared}: {:.0} measured, {:.0} warming up, {:.0} waiting for the disk, \
         {:.0} starting brokers, {:.0} other",
        sum.seconds(),
        row.slots.len(),
        sum.measured_s,
        sum.warm_s,
        sum.settle_s,
        sum.start_s,
        sum.other_s
    )
}

/// Prints the results of a row's unpinned runs.
pub(super) fn print_unpinned(row: &RowDocument) {
    println!("row     {}: {}, unpinned, one run each", row.name, row.title);
    for result in &row.results {
        println!(
            "        {:<28} Ringlog and baseline: {} {}",
            result.label,
            both_unpinned(row, result),
            result.unit
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_time_is_broken_down_by_phase() {
        let mut row = crate::versus::sample::document().rows[0].clone();
        row.slots.truncate(2);
        let folder = std::mem::replace(&mut row.slots[0].folder, "another/01-ours".to_string());
        assert!(folder.starts_with(&row.name), "{folder}");
        let said = time(&row);
        assert!(said.contains("in 2 runs, 1 shared with another row: 60 measured"), "{said}");
    }

    #[test]
    fn brokers_started_for_a_single_run_are_named_in_the_table() {
        let mut document = crate::versus::sample::document();
        document.brokers.clear();
        let text = markdown(&document);
        assert!(text.starts_with("| row | metric | Ringlog 0.1.0 | Sample 1.0 |"), "{text}");
    }

    #[test]
    fn another_ringlog_version_is_not_mistaken_for_the_other_broker() {
        let mut document = crate::versus::sample::document();
        let mut earlier = document.rows[0].clone();
        earlier.theirs = None;
        earlier.ours.broker = "Ringlog 0.0.9".to_string();
        document.rows.insert(0, earlier);
        assert_eq!(document.names(), ["Ringlog 0.0.9", "Sample 1.0"]);
    }

    #[test]
    fn second_ringlog_load_is_not_attributed_to_the_other_broker() {
        let mut row = crate::versus::sample::document().rows[0].clone();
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
