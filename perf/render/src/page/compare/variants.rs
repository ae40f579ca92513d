//! Fills the comparison page from the runs of its variants, for `compare`, overlays, sweeps and `versus`.

use std::path::Path;

use maud::{Markup, html};
use report::compare::overlay::{charts, short_names};
use report::compare::source::Source;
use text::units;

use super::layout::{ComparisonPage, common_load, distinct, paragraph};
use super::variant_table;
use crate::compare::headline::{headline, result};
use crate::compare::overlay::{FACT_HEADINGS, fact_cells};
use crate::compare::series::{MetricSeries, reports};
use crate::page::chart::overlay_chart::{self, elided, name_cell};
use crate::page::chart::{bars, overlay_timeline};
use crate::page::common::html::address;
use crate::page::common::shell;
use crate::page::common::table::{self, cell, clipped, titled};
use crate::page::run::facts;

const RUN_LINKS_MAX: usize = 60;

const METHOD: [(&str, &str); 3] = [
    (
        "Percentiles",
        "A variant's percentile is the median of that percentile over its runs, so one stalled run does not move it. A dash means that the value is unknown, or that fewer than ten samples lie beyond it. An OMB curve joins the percentiles in its file.",
    ),
    (
        "Response and service time",
        "Response time starts when a record was scheduled, so it includes any wait in the client. Service time starts when the request was sent.",
    ),
    (
        "Significance",
        "A difference between single runs may be noise. A verdict needs at least five pairs of comparable runs.",
    ),
];

/// The page of `sources`, which the caller adapts. The first of `metrics` chooses its sentence and chart. Links are
/// relative to the directory `here`.
pub(crate) fn page<'a>(
    sources: &[Source],
    metrics: &[String],
    here: &Path,
    command: &'a str,
) -> ComparisonPage<'a> {
    let headline = headline(sources, metrics);
    let mut curves = charts(sources);
    let main = headline.latency.and_then(|(operation, _)| curves.remove(&operation));
    let distributions = main.map(|main| overlay_chart::distributions(sources, &main)).unwrap_or_default();
    let histograms = html! {
        (distributions)
        @for (operation, curves) in &curves { (overlay_chart::section(sources, *operation, curves)) }
    };

    let faults = variant_table::fault_table(sources);
    let (leading_table, table) = if headline.is_of_fault && !faults.0.is_empty() {
        (faults, Markup::default())
    } else {
        (Markup::default(), html! { (variant_table::table(sources)) (faults) })
    };

    ComparisonPage {
        title: match short_names(sources)[..] {
            [a, b] => format!("{} and {}", elided(a, 32), elided(b, 32)),
            _ => format!("Comparison of {}", units::counted(sources.len() as u64, "result")),
        },
        load: common_load(&sources.iter().filter_map(load).collect::<Vec<_>>()),
        result: result(sources, metrics),
        chart: chart(sources, &headline),
        leading_table,
        table,
        badge: None,
        caveats: Vec::new(),
        details: vec![
            ("More histograms", histograms),
            ("Over time", overlay_timeline::sections(sources)),
            ("What was compared", setups(sources, here)),
        ],
        method: METHOD.to_vec(),
        command,
    }
}

/// Draws the chart that shows `headline`: percentile curves, latency over time for a fault, or else bars.
pub(crate) fn chart(sources: &[Source], headline: &MetricSeries) -> Markup {
    if let Some((operation, _)) = headline.latency
        && let Some(curves) = charts(sources).get(&operation)
    {
        return overlay_chart::percentiles(sources, operation, curves);
    }

    let pauses = headline.is_of_fault.then(|| overlay_timeline::pauses(sources)).flatten();
    pauses.unwrap_or_else(|| bars::figure(headline, &short_names(sources)))
}

fn load(source: &Source) -> Option<String> {
    reports(source).next().map(shell::load_line)
}

fn setups(sources: &[Source], here: &Path) -> Markup {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let dirs = source.runs.iter().flat_map(|set| &set.dirs).take(RUN_LINKS_MAX);
        let links = html! {
            @for (run, dir) in dirs.enumerate() {
                a href=(address(here, &dir.join("index.html"))) { (run + 1) } " "
            }
        };
        let durability = source.facts.durability.as_deref().unwrap_or("unknown");

        let mut cells = vec![name_cell(index, names[index])];
        cells.extend(fact_cells(&source.facts).map(|fact| cell(clipped(&fact))));
        cells.push(titled(durability, &load(source).unwrap_or_default()));
        cells.push(if links.0.is_empty() { cell(source.facts.format) } else { cell(links) });
        cells
    });

    let headings = [&[""][..], &FACT_HEADINGS, &["durability and load", "runs"]].concat();
    let tuning = sources
        .iter()
        .flat_map(reports)
        .filter_map(|report| Some(format!("{}: {}", report.broker.name, report.broker.tuning.as_ref()?)));
    html! {
        div.sources { (table::table(&headings, &[], rows)) }
        @for tuning in distinct(tuning) { (paragraph(&tuning)) }
        @if let Some(first) = sources.iter().flat_map(reports).next() {
            (facts::machine_table(&first.machine))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sweep_chart::plot_sweep;
    use super::*;
    use report::compare::runs::{self, RunSet};
    use report::run::data::{Arrivals, SloResult};
    use report::sample;
    use report::sample::sweep::SampleSystem;

    #[test]
    fn the_result_names_each_system_at_the_same_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        crate::sample::write_sweep(system, dir.path(), &[500.0], None).unwrap();
        let set = runs::read(&dir.path().join("01")).unwrap();

        let places = [("a", "1"), ("b", "1"), ("a", "2"), ("b", "2"), ("a", "3")];
        let sources = places.map(|(name, value)| {
            Source::from(RunSet { label: Some(format!("{name}, x={value}")), ..set.clone() })
        });
        let mut sweep = page(&sources, &[], dir.path(), "");
        plot_sweep(&mut sweep, ("x", &[]), &sources, &places);
        assert!(sweep.result.contains("a, x=2") && sweep.result.contains("b, x=2"), "{}", sweep.result);

        let of_three = result(&sources[..3], &[]);
        assert_eq!(of_three.matches(", x=").count(), 3, "{of_three}");
    }

    /// One set of two runs for each rate, at which a rate of 0 is a closed loop that reaches 900 records/s.
    fn sets_at(dir: &Path, rates: &[f64]) -> Vec<RunSet> {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        let set = |&rate: &f64| {
            let folder = dir.join(rate.to_string());
            for (name, share) in [("01", 1.0), ("02", 0.9)] {
                let mut run = system.run(share * if rate == 0.0 { 900.0 } else { rate });
                if rate == 0.0 {
                    run.document.load.arrivals = Arrivals::Closed { depth: 5 };
                }
                crate::save::run(&run, &folder.join(name)).unwrap();
            }
            RunSet { label: Some(rate.to_string()), ..runs::read(&folder).unwrap() }
        };
        rates.iter().map(set).collect()
    }

    #[test]
    fn the_load_or_the_chosen_metric_selects_the_sentence_and_the_chart() {
        let dir = tempfile::tempdir().unwrap();
        let sources: Vec<Source> =
            sets_at(dir.path(), &[100.0, 500.0, 0.0]).into_iter().map(Source::from).collect();

        for (sources, metric, sentence, chart) in [
            (&sources[..2], None, "Produce response time p99 is ", "<b>Produce response time.</b>"),
            (&sources[1..], None, "Throughput is 0.876 MB/s (0", "Throughput in MB/s"),
            (
                &sources[1..],
                Some("end_to_end_p95"),
                "End-to-end latency p95 is ",
                "<b>End-to-end latency.</b>",
            ),
            (&sources[..2], Some("cpu_per_gb"), "Broker CPU per GB is ", "Broker CPU per GB in s/GB"),
        ] {
            let page = page(sources, &Vec::from_iter(metric.map(String::from)), dir.path(), "");
            assert!(page.result.starts_with(sentence), "{}", page.result);
            assert!(page.chart.0.contains(chart), "{chart}");
        }
    }

    #[test]
    fn a_sweep_plots_an_unlimited_rate_last_with_the_range_of_its_runs() {
        let dir = tempfile::tempdir().unwrap();
        let html = crate::page::sweep(
            "rate",
            &sets_at(dir.path(), &[0.0, 500.0, 100.0]),
            dir.path(),
            &crate::page::Banner::None,
        );

        let chart = html.split("</svg>").next().unwrap();
        let points = chart.split("<title>median at rate ").skip(1);
        let plotted: Vec<_> = points.map(|rest| rest.split(':').next().unwrap()).collect();
        assert_eq!(plotted, ["100", "500", "0 (maximum)"]);
        assert!(chart.contains("Throughput in MB/s"));
        assert_eq!(chart.matches("range own").count(), 3);
    }

    #[test]
    fn a_comparison_of_drains_leads_with_their_rates() {
        let dir = tempfile::tempdir().unwrap();
        crate::save::run(&sample::with_drain(sample::run(7)), dir.path()).unwrap();
        let set = runs::read(dir.path()).unwrap();

        let sources = [("a", Some(2.0)), ("b", None)].map(|(name, time_s)| {
            let mut set = RunSet { label: Some(name.to_string()), ..set.clone() };
            set.runs[0].document.drain.as_mut().unwrap().time_s = time_s;
            Source::from(set)
        });

        let page = page(&sources, &[], dir.path(), "");
        let expected = "Drain rate is 537 MB/s (a) and 537 MB/s (b, unfinished). Meanwhile, produce p99 is ";
        assert!(page.result.starts_with(expected), "{}", page.result);
        assert_eq!(page.table.0.matches("2.00 s").count(), 1, "{}", page.table.0);
    }

    #[test]
    fn a_sweep_leads_with_its_violated_slo_and_its_saturated_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        crate::sample::write_sweep(system, dir.path(), &[500.0, 5_000.0], None).unwrap();
        let mut sets = [("01", "500"), ("02", "5000")].map(|(run, rate)| RunSet {
            label: Some(rate.to_string()),
            ..runs::read(&dir.path().join(run)).unwrap()
        });
        assert!(
            !crate::page::sweep("rate", &sets, dir.path(), &crate::page::Banner::None)
                .contains("SLO VIOLATED")
        );

        let slo = report::sample::distributed::run(7).document.slo.remove(0);
        sets[1].runs[0].document.slo = vec![SloResult { held: false, ..slo }];
        let html = crate::page::sweep("rate", &sets, dir.path(), &crate::page::Banner::None);
        for expected in ["SLO VIOLATED", "not met with rate=5000. ", "MB/s (rate=5000, invalid)"] {
            assert!(html.contains(expected), "{expected}");
        }
    }
}
