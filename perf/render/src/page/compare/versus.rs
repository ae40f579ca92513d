//! Adapts `bench versus` to the comparison page. Each side of each row is a variant.

use std::path::{Path, PathBuf};

use maud::{Markup, html};
use report::broker::shards::BrokerShards;
use report::compare::metric;
use report::compare::metric_comparison::RatioKind;
use report::compare::overlay::charts;
use report::compare::runs::{self, RunSet};
use report::compare::source::Source;
use report::judge::Finding;
use report::run;
use report::versus::document::{HostDocument, RowDocument, Side, SideDocument, VersusReport};
use report::versus::marks;
use text::{calendar, units};

use super::budget::ByteBudget;
use super::layout::{command, distinct, each_once, paragraph};
use super::ratios::{self, Line, TableHeadings};
use super::versus_row::{self, LINES_SHOWN_MAX};
use super::{sweep_chart, variants};
use crate::compare::headline::DRAIN_RATE;
use crate::compare::versus::answer;
use crate::page::PAGE_BYTES_MAX;
use crate::page::chart::overlay_chart;
use crate::page::common::html::{concat, join};
use crate::page::common::listing::approximations;
use crate::page::common::shell::Banner;
use crate::page::common::table::{self, clipped, code, titled};
use crate::page::run::facts::{self, shortened};

/// Maximum number of rows on the page.
const ROWS_SHOWN_MAX: usize = 60;

/// More rows than this are counted in the first sentence, instead of being stated one by one.
const ANSWERS_MAX: usize = 3;

const METHOD: [(&str, &str); 4] = [
    (
        "Interleaving",
        "The brokers take turns in the order A B B A, with the same load generator. Brokers that the comparison starts use the same CPUs and disks, and only one system runs at a time.",
    ),
    (
        "Times better",
        "×2 means that Ringlog has twice the throughput or half the latency. Each pair of runs gives one ratio. The table shows the median and its confidence interval, or the range of fewer than five pairs.",
    ),
    ("Durability", "Results without flushing measure writes to memory."),
    (
        "Unpinned",
        "In an unpinned run, the broker shares all CPUs with the load generator. It does not affect any verdict.",
    ),
];

/// The runs of one side of a row. Rows that share their runs share a variant.
struct VersusVariant<'a> {
    system: String,
    /// The value of the swept parameter.
    value: &'a str,
    first_folder: &'a str,
}

/// Renders the page. Samples are read from the run directories in `dir`.
pub(crate) fn page(document: &VersusReport, dir: &Path, banner: &Banner) -> String {
    let rows = &document.rows[..document.rows.len().min(ROWS_SHOWN_MAX)];
    let parameter = rows.iter().find_map(|row| row.varied.as_ref()).map(|varied| varied.0.as_str());
    let scenarios = rows.iter().filter(|row| row.varied == rows[0].varied);
    let several_loads = distinct(scenarios.map(|row| (&row.ours.workload, &row.ours.flags))).len() > 1;
    let mut unread = Vec::new();
    let (found, sources) = read_variants(rows, dir, several_loads, &mut unread);
    let rule = rule(document);

    let metrics = Vec::from_iter(headline_metric(rows));
    let mut page = variants::page(&sources, &metrics, dir, &document.command_line);
    page.title = document.names().join(" and ");
    page.badge = document.data_check_failed().then_some(("bad", "DATA CHECK FAILED"));
    page.caveats = caveats(document, &unread);
    page.method.extend(METHOD.into_iter().chain([("Warm-up", rule.as_str())]));

    let (ratio_chart, ratio_table) = overview(rows);
    if let Some(parameter) = parameter {
        let places: Vec<_> = found.iter().map(|variant| (variant.system.as_str(), variant.value)).collect();
        sweep_chart::plot_sweep(&mut page, (parameter, &metrics), &sources, &places);
    } else if several_loads && !ratio_chart.0.is_empty() {
        // Only ratios can be compared across unrelated loads.
        page.chart = ratio_chart;
    }
    if parameter.is_none() {
        let answers: Vec<String> = rows.iter().filter_map(answer).collect();
        if several_loads || answers.len() > ANSWERS_MAX {
            page.result = tally(rows);
        } else if !answers.is_empty() {
            page.result = answers.join(" ");
        }
    }
    let slots = rows.iter().flat_map(|row| &row.slots);
    let approximated = distinct(slots.flat_map(|slot| slot.conditions.workload_approximations.clone()));
    page.table = html! { (page.table) (ratio_table) (approximations(&approximated)) };

    page.details.insert(0, ("Tuning of both systems", concat([tuning(document), shards(rows)])));
    page.details.push(("Hosts and data", machines(document)));
    let (mut tables, mut drawings) =
        (ByteBudget::new(PAGE_BYTES_MAX / 2), ByteBudget::new(2 * PAGE_BYTES_MAX));
    for (index, row) in rows.iter().enumerate() {
        let mut body =
            vec![tables.spend(|| concat([versus_row::section(row, index), versus_row::run_charts(row)]))];
        for (operation, mut curves) in
            charts(&sources).into_iter().filter(|_| several_loads || parameter.is_some())
        {
            curves.retain(|(at, _)| row.slots.iter().any(|slot| slot.folder == found[*at].first_folder));
            if !curves.is_empty() {
                body.push(drawings.spend(|| overlay_chart::section(&sources, operation, &curves)));
            }
        }
        page.details.push((row.title.as_str(), concat(body)));
    }
    page.html(banner)
}

/// The metric that all rows lead with, by its name in `--metric`.
fn headline_metric(rows: &[RowDocument]) -> Option<String> {
    let figures = distinct(rows.iter().filter_map(|row| Some(row.results.first()?.figure.as_str())));
    let name = match figures[..] {
        ["read"] => "throughput_read",
        ["drain"] => DRAIN_RATE,
        ["end-to-end"] => "end_to_end_p99",
        [figure] => figure,
        _ => return None,
    };
    metric::lookup(name).map(|(name, _)| name)
}

fn sides(row: &RowDocument) -> impl Iterator<Item = (Side, &SideDocument)> {
    [(Side::Ours, &row.ours)].into_iter().chain(row.theirs.as_ref().map(|side| (Side::Theirs, side)))
}

fn system(row: &RowDocument, side: Side, setup: &SideDocument) -> String {
    format!("{} {}", row.side_names()[usize::from(side == Side::Theirs)], setup.mode)
}

/// Reads the runs of each variant, and adds the folders that cannot be read to `unread`.
fn read_variants<'a>(
    rows: &'a [RowDocument],
    dir: &Path,
    name_rows: bool,
    unread: &mut Vec<&'a str>,
) -> (Vec<VersusVariant<'a>>, Vec<Source>) {
    let (mut found, mut sources) = (Vec::<VersusVariant<'a>>::new(), Vec::new());
    for (row, (side, setup)) in rows.iter().flat_map(|row| sides(row).map(move |side| (row, side))) {
        let folders = row.reported_folders(side);
        let value = row.varied.as_ref().map_or("default", |varied| varied.1.as_str());
        if found.iter().any(|known| known.value == value && folders.contains(&known.first_folder)) {
            continue;
        }

        let read = |folders: &[&str]| {
            runs::side_of(dir, &folders.iter().map(|folder| dir.join(folder)).collect::<Vec<PathBuf>>())
        };
        let set = read(&folders).or_else(|_| {
            let (good, bad): (Vec<&str>, Vec<&str>) =
                folders.iter().copied().partition(|folder| run::read(&dir.join(folder)).is_ok());
            unread.extend(bad);
            read(&good)
        });
        let Some(set) = set.ok().filter(|set| !set.runs.is_empty()) else { continue };

        let varied = row.varied.as_ref().map(|(name, value)| format!(", {name}={value}")).unwrap_or_default();
        let scenario = if name_rows {
            format!(", {}", row.title.strip_suffix(varied.as_str()).unwrap_or(&row.title))
        } else {
            String::new()
        };
        let system = system(row, side, setup) + &scenario;
        let label = format!("{system}{varied}");

        // The histograms of every second of a long comparison would take too much memory.
        sources.push(Source::from(RunSet { label: Some(label), intervals: Vec::new(), ..set }));
        found.push(VersusVariant { system, value, first_folder: folders[0] });
    }
    (found, sources)
}

/// Counts the scenarios by the outcome of their main metric.
fn tally(rows: &[RowDocument]) -> String {
    let outcome = |row: &RowDocument| match row.results.first() {
        None => "not measured",
        Some(result) if result.not_comparable.is_some() => "not comparable",
        Some(result) => match result.finding {
            Finding::Improvement => "better",
            Finding::Pass => "within the threshold",
            Finding::Undecided => "undecided",
            Finding::Regression | Finding::SloViolated => "worse",
        },
    };

    let outcomes: Vec<&str> = rows.iter().map(outcome).collect();
    let counted = distinct(outcomes.iter().copied())
        .into_iter()
        .map(|word| format!("{word} in {}", outcomes.iter().filter(|other| **other == word).count()));
    format!("Of {} scenarios, Ringlog is {}.", rows.len(), counted.collect::<Vec<_>>().join(", "))
}

/// Each mark once, with its meaning and the systems that have it, and the notes on the setup.
fn caveats(document: &VersusReport, unread: &[&str]) -> Vec<String> {
    let mut notes = Vec::new();
    for row in document.rows.iter().take(ROWS_SHOWN_MAX) {
        for (index, (side, setup)) in sides(row).enumerate() {
            let used: Vec<&str> = row
                .results
                .iter()
                .flat_map(|result| &result.sides()[index].1.marks)
                .map(String::as_str)
                .collect();
            let explained =
                marks::legend(&used).into_iter().map(|(mark, meaning)| format!("{mark} – {meaning}"));
            let gaps = row.slots.iter().filter(|slot| slot.side == side).flat_map(|slot| {
                slot.conditions.monitoring_notes.iter().chain(&slot.conditions.shard_advice).cloned()
            });
            notes.extend(explained.chain(gaps).map(|note| (system(row, side, setup), note)));
        }
    }

    let mut caveats = [each_once(notes), document.host_notes()].concat();
    if !unread.is_empty() {
        caveats.push(format!("Not drawn, because their files could not be read: {}.", unread.join(", ")));
    }
    if document.rows.len() > ROWS_SHOWN_MAX {
        caveats.push(format!("Only the first {ROWS_SHOWN_MAX} rows are shown; versus.json has all of them."));
    }
    caveats
}

/// The chart and the table of each row's main metric.
fn overview(rows: &[RowDocument]) -> (Markup, Markup) {
    let lines = rows.iter().enumerate().map(|(index, row)| {
        let main = row.results.first();
        let why = || shortened(row.not_measured.as_deref().unwrap_or("no runs"), 400);
        Line {
            at: format!("rows.{index}.results.0"),
            name: shortened(&row.name, 30),
            cell: titled(
                &row.title,
                &main.map(|result| format!("{}, median of the runs", result.label)).unwrap_or_default(),
            ),
            compared: row.compared().into_iter().next().ok_or_else(why),
            no_ratio: main.and_then(|result| Some(result.not_comparable?.words().to_string())),
            below: [Some(&row.ours), row.theirs.as_ref()].map(|side| {
                html! { @if let Some(side) = side { small { (clipped(&side.mode)) } } }
            }),
            more: None,
        }
    });
    let lines: Vec<Line> = lines.collect();

    let baselines = distinct(rows.iter().filter(|row| row.theirs.is_some()).map(|row| row.side_names()[1]));
    let heads = TableHeadings {
        name: "row",
        sides: ["Ringlog", if let [only] = baselines[..] { only } else { "baseline" }],
        says: RatioKind::TimesBetter,
        more: &[],
    };
    (ratios::drawing(&lines, heads.says), ratios::table(&lines, heads))
}

fn tuning(document: &VersusReport) -> Markup {
    let setups = document.rows.iter().flat_map(sides).map(|(_, side)| {
        let nodes = side.nodes.map(|nodes| units::counted(nodes as u64, "broker")).unwrap_or_default();
        let topic = side.topic.iter().map(|(name, value)| format!("topic: {name}={value}"));
        let settings: Vec<String> = side.settings.iter().cloned().chain(topic).collect();
        let mode = side.durability();
        (&side.broker, nodes, mode, &side.meaning, settings)
    });
    let rows = distinct(setups).into_iter().map(|(broker, nodes, mode, meaning, settings)| {
        let settings = join(settings.iter().map(|setting| clipped(setting)), html! { br; });
        vec![titled(broker, &nodes), titled(&mode, meaning), code(settings)]
    });

    let mut parts = vec![table::table(&["system", "durability", "settings"], &[], rows)];
    for broker in document.brokers.iter().take(4) {
        let runs: Vec<String> = broker.warm_runs_mb_per_s.iter().map(|mb| units::significant(*mb)).collect();
        let warm_up = if runs.is_empty() {
            "none".to_string()
        } else {
            let end = broker.stability();
            format!("{} s, with {} MB/s; {end}", units::significant(broker.warm_s), runs.join(", "))
        };

        let ready = units::with_unit(broker.ready_ms * 1e3, "us");
        let start = format!("{} {} started in {ready}. Warm-up: {warm_up}.", broker.title, broker.version);
        parts.extend([paragraph(&start), paragraph(&broker.about), command(&broker.command.join(" "))]);
    }
    concat(parts)
}

/// Describes the shards of the Ringlog brokers. Each temporary cluster measures its disks anew.
fn shards(rows: &[RowDocument]) -> Markup {
    let slots = rows.iter().flat_map(|row| &row.slots);
    let lines = distinct(slots.flat_map(|slot| BrokerShards::lines(&slot.conditions.shards)));
    concat(lines.iter().take(LINES_SHOWN_MAX).map(|line| paragraph(&format!("Ringlog: {line}."))))
}

/// Describes the brokers' machines. Consecutive hosts with the same hardware and kernel share a table.
fn machines(document: &VersusReport) -> Markup {
    let alike = |a: &HostDocument, b: &HostDocument| {
        a.machine.hardware_id == b.machine.hardware_id && a.machine.kernel == b.machine.kernel
    };
    let card = |hosts: &[HostDocument]| {
        let iops = |host: &HostDocument| host.health.write_iops.map_or("unknown".to_string(), units::grouped);
        let names: Vec<_> =
            hosts.iter().map(|host| format!("{} ({} write IOPS)", host.host, iops(host))).collect();
        html! { (paragraph(&names.join(", "))) (facts::machine_card(&hosts[0].machine)) }
    };
    let cards = concat(document.hosts.chunk_by(alike).take(LINES_SHOWN_MAX).map(card));

    let about = format!(
        "{} by ringlog {} · broker CPUs: {} · generator CPU: {}",
        calendar::utc(document.started_unix_ms),
        document.tool_version,
        document.broker_cores,
        document.load_core.map_or("not pinned".to_string(), |cpu| cpu.to_string())
    );
    html! { (paragraph(&about)) (cards) (facts::file("versus.json")) }
}

fn rule(document: &VersusReport) -> String {
    let rule = &document.rule;
    let [window, warm, quiet] =
        [rule.window_s, rule.warm_max_s, rule.quiet_max_s].map(units::significant_trimmed);
    format!(
        "Unless the warm-up is fixed, measurement starts when every partition has a record and two consecutive windows of \
         {window} s agree within {}, or after {warm} s. Between runs, the topic is deleted and the disks of temporary brokers get up \
         to {quiet} s to become idle.",
        units::percent(rule.tolerance)
    )
}
