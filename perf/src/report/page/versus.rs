//! Renders the page of a `bench versus` comparison: an overview of the ratios, followed by the details of each row.

use std::fmt::Write;
use std::path::Path;

use super::facts::{self, shortened};
use super::html::{escaped, figure};
use super::ratios::{self, Line, TableHeadings};
use super::{PAGE_BYTES_MAX, shell, versus_row};
use crate::compare::metric_comparison::RatioKind;
use crate::report::{calendar, units};
use crate::versus::document::{GoalDocument, GoalVerdict, Side, SideDocument, VersusReport};

/// Maximum number of rows on the page.
const ROWS_SHOWN_MAX: usize = 60;
/// Maximum number of notes, results or goals to list per row.
pub(super) const LINES_SHOWN_MAX: usize = 24;
/// Maximum characters per listed line.
pub(super) const LINE_SHOWN_MAX: usize = 400;
/// Once the page reaches this size, further rows get no charts. One row's charts are far smaller than the remaining
/// space.
const DRAWN_BYTES_MAX: usize = PAGE_BYTES_MAX / 2;
/// Once the page reaches this size, further rows are omitted and appear only in `versus.json`.
const ROWS_BYTES_MAX: usize = PAGE_BYTES_MAX * 3 / 4;

/// Renders the page. Samples are read from the run directories in `dir`, and unreadable directories are listed on the
/// page.
pub(super) fn page(document: &VersusReport, dir: &Path) -> String {
    let mut sections = vec![header(document), overview(document)];
    let mut bytes = 0;
    let mut shown = 0;
    for (index, row) in document.rows.iter().enumerate().take(ROWS_SHOWN_MAX) {
        if bytes > ROWS_BYTES_MAX {
            break;
        }
        let drawings = if bytes < DRAWN_BYTES_MAX {
            versus_row::drawings(row, dir)
        } else {
            "<p class=\"lead\">Charts were omitted to limit the page size. Each run's directory has the \
             raw data.</p>"
                .to_string()
        };
        let drawings = drawings + &versus_row::links(row, dir);
        let section = versus_row::section(row, index, &drawings);
        bytes += section.len();
        shown += 1;
        sections.push(section);
    }
    if shown < document.rows.len() {
        let more = document.rows.len() - shown;
        sections.push(format!(
            "<p class=\"lead\">{more} more rows do not fit here; they are in versus.json.</p>\n"
        ));
    }
    if !document.brokers.is_empty() {
        sections.push(brokers(document));
    }
    sections.push(facts::machine_table(&document.machine));
    sections.push(format!(
        "<section>\n<h2>Run it again</h2>\n<pre>{}</pre>\n</section>\n",
        facts::command(&document.command_line)
    ));
    sections.push(method(document));
    sections.push(format!(
        "<footer>ringlog {} · schema {} · {}</footer>\n",
        escaped(&document.tool_version),
        document.schema_version,
        facts::file("versus.json")
    ));
    shell::html(&format!("{} · ringlog versus", names(document)), &sections)
}

fn names(document: &VersusReport) -> String {
    shortened(&document.names().join(" and "), LINE_SHOWN_MAX)
}

pub(super) fn class(side: Side) -> &'static str {
    match side {
        Side::Ours => "s1",
        Side::Theirs => "s3",
    }
}

fn header(document: &VersusReport) -> String {
    let goals = || document.rows.iter().flat_map(|row| &row.goals);
    let count = |verdict| goals().filter(|goal| goal.verdict == verdict && !goal.in_doubt).count();
    let (reached, missed) = (count(GoalVerdict::Reached), count(GoalVerdict::Missed));
    let badge = if missed > 0 {
        "bad"
    } else if reached < goals().count() {
        "warn"
    } else {
        "good"
    };
    let badge = match goals().count() {
        0 => String::new(),
        all => format!("<span class=\"badge {badge}\">{reached} of {all} goals reached</span>"),
    };
    format!(
        "<header>\n<div>\n<p class=\"over\">Ringlog versus</p>\n<h1>{}</h1>\n<p class=\"sub\">{} · \
         interleaved runs (A B B A) on the same cores: broker on {}, generator {} · the idle broker is \
         paused · machine <code>{}</code></p>\n</div>\n<div>{badge}</div>\n</header>\n",
        escaped(&names(document)),
        calendar::utc(document.started_unix_ms),
        escaped(&document.broker_cores),
        document.load_core.map_or("not pinned".to_string(), |cpu| format!("on {cpu}")),
        escaped(&document.machine.hardware_id)
    )
}

fn overview(document: &VersusReport) -> String {
    let lines = document.rows.iter().enumerate().take(ROWS_SHOWN_MAX).map(|(index, row)| {
        let label = row.results.first().map(|result| escaped(&result.label)).unwrap_or_default();
        let mode = |side: Option<&SideDocument>| {
            side.map_or_else(String::new, |side| format!("<small>{}</small>", escaped(&side.mode)))
        };
        let why = || shortened(row.not_measured.as_deref().unwrap_or("no runs"), LINE_SHOWN_MAX);
        let goals: String = row.goals.iter().take(LINES_SHOWN_MAX).map(chip).collect();
        Line {
            at: format!("rows.{index}.results.0"),
            name: shortened(&row.name, 30),
            cell: format!(
                "<td class=\"op flat\"><a href=\"#row-{index}\">{}</a><small>{label}</small></td>",
                escaped(&shortened(&row.title, LINE_SHOWN_MAX)),
            ),
            compared: row.compared().into_iter().next().ok_or_else(why),
            below: [mode(Some(&row.ours)), mode(row.theirs.as_ref())],
            more: format!("<td>{goals}</td>"),
        }
    });
    let lines: Vec<Line> = lines.collect();
    let heads = TableHeadings {
        name: "row",
        sides: ["Ringlog", "baseline"],
        says: RatioKind::TimesBetter,
        more: &["goal"],
    };
    format!(
        "<section>\n<h2>How many times better</h2>\n<p class=\"lead\">The main metric of each row, as \
         the median ratio over its pairs with a 95 % confidence interval. ×2 means twice the throughput \
         or half the latency. Select a row's name for details.</p>\n<figure \
         class=\"broad\">{}</figure>\n{}</section>\n",
        ratios::drawing(&lines, heads.says),
        ratios::table(&lines, heads)
    )
}

pub(super) fn chip(goal: &GoalDocument) -> String {
    let class = match goal.verdict {
        _ if goal.in_doubt => "plain",
        GoalVerdict::Reached => "good",
        GoalVerdict::Missed => "bad",
        GoalVerdict::NotMeasured => "plain",
    };
    format!("<span class=\"goal {class}\">{}</span> ", goal.word())
}

fn brokers(document: &VersusReport) -> String {
    let mut rows = String::new();
    for (index, broker) in document.brokers.iter().enumerate().take(4) {
        let runs: Vec<String> =
            broker.warm_runs_mb_per_s.iter().take(12).map(|mb| units::significant(*mb)).collect();
        let _ = writeln!(
            rows,
            "<tr><td><span class=\"key {}\"></span><strong>{} {}</strong></td><td>{}</td><td class=\"num\">{}</td>\
             <td>{} MB/s in {} s, {}</td></tr><tr><td></td><td colspan=\"3\"><code>{}</code></td></tr>",
            class(broker.side),
            escaped(&shortened(&broker.title, LINE_SHOWN_MAX)),
            escaped(&shortened(&broker.version, LINE_SHOWN_MAX)),
            escaped(&shortened(&broker.about, 2 * LINE_SHOWN_MAX)),
            figure(
                &format!("brokers.{index}.ready_ms"),
                broker.ready_ms,
                &super::spread::latency(broker.ready_ms * 1e3)
            ),
            runs.join(", "),
            units::significant(broker.warm_s),
            if broker.warm_agreed { "stable" } else { "not yet stable" },
            escaped(&shortened(&broker.command.join(" "), 4 * LINE_SHOWN_MAX))
        );
    }
    format!(
        "<section>\n<h2>Brokers</h2>\n<div class=\"card\"><table>\n\
         <thead><tr><th>broker</th><th>about</th><th class=\"num\">startup time</th><th>initial warm-up \
         runs</th></tr></thead>\n<tbody>\n{rows}</tbody>\n</table></div>\n</section>\n"
    )
}

fn method(document: &VersusReport) -> String {
    let rule = &document.rule;
    let mut entries = vec![
        ("Interleaving", "Runs alternate in the order A B B A. The idle broker is paused with SIGSTOP and has no clients. \
             Both brokers use the same cores, load generator and disk.".to_string()),
        ("Warm-up", format!("Measurement starts when every partition has a record and two consecutive windows of {} s agree \
             within {}, or after {} s at most. The warm-up chart shows these windows.", units::significant_trimmed(rule.window_s), units::percent(rule.tolerance), units::significant_trimmed(rule.warm_max_s))),
        ("Between runs", format!("The topic is deleted and the broker runs until its disk space is freed. The benchmark then \
             pauses the broker, syncs the file system and waits for the disk to become idle, for at most {} \
             s in total.", units::significant_trimmed(rule.quiet_max_s))),
        ("Times better", "Each pair of runs gives one ratio. The table shows the median and a 95 % bootstrap interval \
             over pairs. With fewer than five pairs there is no interval and no verdict.".to_string()),
        ("In doubt", "At least half of the runs that could have caused the verdict had high CPU steal time or late \
             sends. Both make a broker look slower than it is.".to_string()),
        ("Durability", "Each side is labelled with whether it flushes records before acknowledging them. Results \
             without flushing measure writes to memory.".to_string()),
        ("Percentiles", "The .hlog histograms of all of a broker's runs are merged, never averaged. Response time starts \
             at the scheduled send.".to_string()),
    ];
    if document.rows.iter().any(|row| !row.unpinned.is_empty()) {
        let text = "After all pairs, each broker is restarted for one run in which it shares all CPUs with the load \
             generator. This run shows the effect of CPU pinning and does not affect any verdict.";
        entries.push(("Unpinned", text.to_string()));
    }
    facts::explained("How it was measured", &entries)
}
