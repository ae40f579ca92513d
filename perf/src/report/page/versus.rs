//! Renders the page of a `bench versus` comparison: an overview of the ratios, followed by the details of each row.

use std::fmt::Write;
use std::path::Path;

use super::facts::{self, shortened};
use super::html::{escaped, figure};
use super::ratios::{self, Line, TableHeadings};
use super::versus_row::{self, LINE_SHOWN_MAX, LINES_SHOWN_MAX, chip, class};
use super::{PAGE_BYTES_MAX, shell};
use crate::compare::metric_comparison::RatioKind;
use crate::report::{calendar, units};
use crate::versus::document::{GoalVerdict, HostDocument, SideDocument, VersusReport};
use crate::versus::marks;

/// Maximum number of rows on the page.
const ROWS_SHOWN_MAX: usize = 60;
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
    sections.push(machines(document));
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
        _ if document.data_check_failed() => "<span class=\"badge bad\">DATA CHECK FAILED</span>".to_string(),
        0 => String::new(),
        all => format!("<span class=\"badge {badge}\">{reached} of {all} goals reached</span>"),
    };
    let place = if !document.hosts.is_empty() {
        format!(" · brokers on {}", host_names(&document.hosts))
    } else if matches!(document.broker_cores.as_str(), "" | "all") {
        String::new()
    } else {
        format!(
            " · brokers on CPU {}, generator {} · machine <code>{}</code>",
            escaped(&document.broker_cores),
            document.load_core.map_or("not pinned".to_string(), |cpu| format!("on CPU {cpu}")),
            escaped(&document.machine.hardware_id)
        )
    };
    format!(
        "<header>\n<div>\n<p class=\"over\">Ringlog versus</p>\n<h1>{}</h1>\n<p class=\"sub\">{} · \
         interleaved runs (A B B A){place}</p>\n</div>\n<div>{badge}</div>\n</header>\n",
        escaped(&names(document)),
        calendar::utc(document.started_unix_ms),
    )
}

fn host_names(hosts: &[HostDocument]) -> String {
    let names: Vec<_> = hosts.iter().map(|host| host.host.as_str()).collect();
    escaped(&shortened(&names.join(", "), LINE_SHOWN_MAX))
}

/// Describes the brokers' machines. Consecutive hosts with the same hardware and kernel share a table.
fn machines(document: &VersusReport) -> String {
    if document.hosts.is_empty() {
        return facts::machine_table(&document.machine);
    }
    let alike = |a: &HostDocument, b: &HostDocument| {
        a.machine.hardware_id == b.machine.hardware_id && a.machine.kernel == b.machine.kernel
    };
    let card = |hosts: &[HostDocument]| {
        format!(
            "<p class=\"lead below\">{}</p>\n{}\n",
            host_names(hosts),
            facts::machine_card(&hosts[0].machine)
        )
    };
    let cards: String = document.hosts.chunk_by(alike).take(LINES_SHOWN_MAX).map(card).collect();
    format!("<section>\n<h2>Broker hosts</h2>\n{cards}</section>\n")
}

fn overview(document: &VersusReport) -> String {
    let has_goals = document.rows.iter().any(|row| !row.goals.is_empty());
    let lines = document.rows.iter().enumerate().take(ROWS_SHOWN_MAX).map(|(index, row)| {
        let label = row.results.first().map(|result| escaped(&result.label)).unwrap_or_default();
        let mode = |side: Option<&SideDocument>| {
            side.map_or_else(String::new, |side| format!("<small>{}</small>", escaped(&side.mode)))
        };
        let why = || shortened(row.not_measured.as_deref().unwrap_or("no runs"), LINE_SHOWN_MAX);
        let goals: String = row.goals.iter().take(LINES_SHOWN_MAX).map(chip).collect();
        let [ours, theirs] = row.results.first().map(versus_row::captions).unwrap_or_default();
        Line {
            at: format!("rows.{index}.results.0"),
            name: shortened(&row.name, 30),
            cell: format!(
                "<td class=\"op flat\"><a href=\"#row-{index}\">{}</a><small>{label}</small></td>",
                escaped(&shortened(&row.title, LINE_SHOWN_MAX)),
            ),
            compared: row.compared().into_iter().next().ok_or_else(why),
            no_ratio: row.results.first().and_then(|result| result.no_factor.clone()),
            below: [ours + &mode(Some(&row.ours)), theirs + &mode(row.theirs.as_ref())],
            more: if has_goals { format!("<td>{goals}</td>") } else { String::new() },
        }
    });
    let lines: Vec<Line> = lines.collect();
    let mut baselines: Vec<_> =
        document.rows.iter().filter(|row| row.theirs.is_some()).map(|row| row.side_names()[1]).collect();
    baselines.dedup();
    let drawing = ratios::drawing(&lines, RatioKind::TimesBetter);
    let drawing =
        if drawing.is_empty() { drawing } else { format!("<figure class=\"broad\">{drawing}</figure>\n") };
    let explain = |(mark, meaning)| format!("<li><strong>{mark}</strong>: {meaning}</li>\n");
    let legend: String = marks::legend(&document.marks()).into_iter().map(explain).collect();
    let heads = TableHeadings {
        name: "row",
        sides: ["Ringlog", if let [only] = baselines[..] { only } else { "baseline" }],
        says: RatioKind::TimesBetter,
        more: if has_goals { &["goal"] } else { &[] },
    };
    format!(
        "<section>\n<h2>How many times better</h2>\n<p class=\"lead\">The main metric of each row, with \
         the median and range of its runs. ×2 means that Ringlog has twice the throughput or half the latency. \
         Select a row's name for details.</p>\n{drawing}{}<ul class=\"notes\">{legend}</ul>\n</section>\n",
        ratios::table(&lines, heads)
    )
}

fn brokers(document: &VersusReport) -> String {
    let mut rows = String::new();
    for (index, broker) in document.brokers.iter().enumerate().take(4) {
        let runs: Vec<String> =
            broker.warm_runs_mb_per_s.iter().take(12).map(|mb| units::significant(*mb)).collect();
        let warm_up = if runs.is_empty() {
            "none".to_string()
        } else {
            let end = if broker.warm_agreed { "stable" } else { "not yet stable" };
            format!("{} MB/s in {} s, {end}", runs.join(", "), units::significant(broker.warm_s))
        };
        let _ = writeln!(
            rows,
            "<tr><td><span class=\"key {}\"></span><strong>{} {}</strong></td><td>{}</td><td class=\"num\">{}</td>\
             <td>{warm_up}</td></tr><tr><td></td><td colspan=\"3\"><code>{}</code></td></tr>",
            class(broker.side),
            escaped(&shortened(&broker.title, LINE_SHOWN_MAX)),
            escaped(&shortened(&broker.version, LINE_SHOWN_MAX)),
            escaped(&shortened(&broker.about, 2 * LINE_SHOWN_MAX)),
            figure(
                &format!("brokers.{index}.ready_ms"),
                broker.ready_ms,
                &super::spread::latency(broker.ready_ms * 1e3)
            ),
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
        ("Interleaving", "The brokers take turns in the order A B B A, with the same load generator. Brokers that \
             the comparison starts use the same CPUs and disks, and only one system runs at a time.".to_string()),
        ("Warm-up", format!("A scenario without a warm-up chart has a fixed warm-up, which each run's report states. \
             Otherwise, measurement starts when every partition has a record and two consecutive windows of {} s agree \
             within {}, or after {} s at most. The warm-up chart shows these windows.", units::significant_trimmed(rule.window_s), units::percent(rule.tolerance), units::significant_trimmed(rule.warm_max_s))),
        ("Between runs", format!("The topic is deleted. For brokers that it started, the comparison then waits up \
             to {} s for the disks to become idle.", units::significant_trimmed(rule.quiet_max_s))),
        ("Times better", "Each pair of runs gives one ratio. The table shows the median and a 95 % bootstrap interval \
             over pairs. With fewer than five pairs it shows their range, and gives no verdict.".to_string()),
        ("In doubt", "At least half of the runs that could have caused the verdict had high CPU steal time or late \
             sends. Both make a broker look slower than it is. A goal is also in doubt if it was reached with a \
             growing backlog or lagging replicas.".to_string()),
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
