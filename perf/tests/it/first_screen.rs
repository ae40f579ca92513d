//! For generated runs, the page, the terminal summary and the verdict answer the user's question with the same figures.

use std::path::Path;

use hdrhistogram::Histogram;
use load::random::Random;
use render::compare::writer::TextFormat;
use render::compare::{overlay, paired};
use render::{page, summary};
use report::Run;
use report::compare::runs::RunSet;
use report::compare::source::Source;
use report::compare::{self, CompareOptions};
use report::run::cause::InvalidCause;
use report::run::data::{Arrivals, LatencySet};
use report::sample::sweep::SampleSystem;
use text::terminal::Screen;
use text::units;

const RATE: f64 = 1_000.0;
const PERCENTILE_CHART: &str = "Latency by percentile";

/// What sets a run apart from the others of its side.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Oddity {
    None,
    Stall,
    MissedRate,
}

/// Keeps two significant digits. Each point of a chart scans all buckets, which is slow in a debug build.
fn coarsen(histogram: &mut Histogram<u64>) {
    let mut coarse = Histogram::new(2).unwrap();
    coarse.add(&*histogram).unwrap();
    *histogram = coarse;
}

/// Returns a run whose lowest latency is about `idle_us`.
fn run(random: &mut Random, idle_us: f64, is_closed_loop: bool, oddity: Oddity) -> Run {
    let stall = if oddity == Oddity::Stall { 300.0 } else { 1.0 };
    let idle_us = idle_us * stall * (1.0 + 0.05 * random.unit());
    let produce_max = if oddity == Oddity::MissedRate { 0.8 * RATE } else { 10.0 * RATE };
    let rate = if is_closed_loop { RATE * (1.0 + 0.05 * random.unit()) } else { RATE };

    let mut run = SampleSystem { produce_max, consume_max: 1e6, idle_us }.run(rate);
    [&mut run.latency.produce_response, &mut run.latency.end_to_end].into_iter().flatten().for_each(coarsen);
    run.document.failover = None;
    run.document.faults = None;
    run.document.transactions = None;
    run.document.cluster = None;
    run.document.floors = None;
    run.document.share_of_floor.clear();
    if is_closed_loop {
        run.document.load.arrivals = Arrivals::Closed { depth: 5 };
    } else if oddity == Oddity::MissedRate {
        run.document.validity.add(InvalidCause::MissedRate, "the rate was missed");
    }
    run.with_derived_fields()
}

/// Returns `count` sides of five runs each. Any one of the runs has `oddity`.
fn sides(random: &mut Random, count: u64, is_closed_loop: bool, oddity: Oddity) -> Vec<RunSet> {
    let odd = random.below(5 * count);
    let mut sets = Vec::new();
    for side in 0..count {
        let idle_us = 200.0 + 2_000.0 * random.unit();
        let mut runs = Vec::new();
        let mut latency = LatencySet::default();
        for pair in 0..5 {
            let oddity = if 5 * side + pair == odd { oddity } else { Oddity::None };
            let mut run = run(random, idle_us, is_closed_loop, oddity);
            run.document.started_unix_ms += count * pair + side;
            latency.add(&run.latency);
            runs.push(run);
        }

        let label = Some(side.to_string());
        sets.push(RunSet {
            path: "side".into(),
            label,
            runs,
            dirs: Vec::new(),
            latency,
            intervals: Vec::new(),
        });
    }
    sets
}

fn cases() -> impl Iterator<Item = (Random, bool, Oddity)> {
    let oddities = [Oddity::Stall, Oddity::MissedRate, Oddity::None];
    (0..5).map(move |seed| (Random::new(seed), seed >= 3, oddities[seed as usize % 3]))
}

/// Returns what stands between the first `start` and the next `end`.
fn between<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = page.split_once(start).expect(start);
    rest.split_once(end).expect(end).0
}

fn sentence(page: &str) -> &str {
    between(page, "<p class=\"result\">", "</p>")
}

fn first_chart(page: &str) -> &str {
    between(page, "<svg viewBox", "</svg>")
}

/// Returns the rows of the first table, without its headings.
fn first_rows(page: &str) -> Vec<&str> {
    between(page, "<table", "</table>").split("<tr><td").skip(1).collect()
}

#[test]
fn a_run_opens_with_the_answer_to_its_question() {
    for (mut random, is_closed_loop, oddity) in cases() {
        let mut run = run(&mut random, 500.0, is_closed_loop, oddity);
        let p99 = units::with_unit(run.document.produce.response_us.unwrap().p99.unwrap(), "us");
        let throughput =
            format!("Throughput is {} MB/s", units::significant(run.document.throughput.mb_per_s));
        let plain =
            if is_closed_loop { (throughput, "Throughput over time") } else { (p99, PERCENTILE_CHART) };

        let kill = report::sample::run(7).document.failover;
        for (failover, (figure, chart)) in [(None, plain), (kill, ("812 ms".to_string(), "produce response"))]
        {
            run.document.failover = failover;
            let page = page::page(&run);
            let text = summary::summary(&run);
            let answer = text.lines().next().unwrap().trim();

            assert!(answer.contains(&figure) && sentence(&page).starts_with(answer), "{text}");
            assert!(first_chart(&page).split('>').next().unwrap().contains(chart), "{chart}: {text}");
            assert!(text.lines().count() <= if oddity == Oddity::MissedRate { 12 } else { 8 }, "{text}");
        }
    }
}

#[test]
fn a_comparison_shows_the_figures_of_its_verdict_despite_one_odd_run() {
    for (mut random, is_closed_loop, oddity) in cases() {
        let [a, b] = &sides(&mut random, 2, is_closed_loop, oddity)[..] else { unreachable!() };
        let options = CompareOptions { deliberate: true, ..CompareOptions::default() };
        let document = compare::compare_sets(a, b, options).unwrap();
        let page = page::comparison(&document, a, b, Path::new(""));
        let text = paired::terminal(&document, Screen { width: None, colours: false });

        let headline = document.headline().unwrap();
        let verdict = text.lines().next().unwrap().split_once(": ").unwrap().1;
        let figures = [headline.shown(headline.a), headline.shown(headline.b), headline.change_words()];
        assert!(sentence(&page).contains(verdict), "{text}");
        assert!(figures.iter().all(|figure| verdict.contains(figure)), "{text}");
        assert_eq!(document.metrics[0].metric, if is_closed_loop { "throughput" } else { "produce_p99" });
        assert!(text.lines().count() - document.warnings.len() <= 10, "{text}");

        let rows = first_rows(&page);
        for metric in document.primary() {
            for (row, value) in rows.iter().zip([metric.a, metric.b]) {
                let shown = metric.shown(value);
                assert!(row.contains(&shown) && text.contains(&shown), "{}: {text}", metric.label);
            }
        }

        if is_closed_loop {
            assert!(
                [headline.a, headline.b]
                    .iter()
                    .all(|value| first_chart(&page).contains(&headline.shown(*value)))
            );
        } else {
            assert_eq!(first_chart(&page).matches("own single").count(), 10, "{text}");
            assert!(between(&page, "<figcaption>", "</figcaption>").contains("median of the runs"));
        }
    }
}

#[test]
fn a_paired_change_that_opposes_the_medians_is_explained() {
    let mut sets = sides(&mut Random::new(1), 2, false, Oddity::None);
    // B is 4 % slower in four of five pairs, but has the lower median.
    let medians_us =
        [[1_000.0, 1_200.0, 1_370.0, 1_500.0, 1_600.0], [1_040.0, 1_248.0, 1_320.0, 1_560.0, 1_664.0]];
    for (set, medians_us) in sets.iter_mut().zip(medians_us) {
        for (run, us) in set.runs.iter_mut().zip(medians_us) {
            run.document.produce.response_us.as_mut().unwrap().p50 = Some(us);
        }
    }
    let options = CompareOptions { deliberate: true, metrics: vec!["p50".to_string()], ..Default::default() };
    let document = compare::compare_sets(&sets[0], &sets[1], options).unwrap();

    for text in [
        page::comparison(&document, &sets[0], &sets[1], Path::new("")),
        paired::terminal(&document, Screen { width: None, colours: false }),
        paired::markdown(&document),
    ] {
        assert!(text.contains("produce p50 +4.0 % in the median pair") && !text.contains("ms → 1.32 ms"));
        assert!(text.contains("the medians differ by −3.6 %, but the pairs by +4.0 %"));
    }
}

#[test]
fn each_named_group_has_a_row_above_the_first_chart() {
    let run = run(&mut Random::new(1), 500.0, false, Oddity::None);
    let page = page::page(&report::sample::distributed::with_named_rows(run));
    let top = between(&page, "<p class=\"result\">", "<svg viewBox");

    assert!(top.contains("payments") && top.contains("analytics"));
}

#[test]
fn a_sweep_shows_the_figures_of_its_verdicts_despite_one_odd_run() {
    for (mut random, is_closed_loop, oddity) in cases() {
        let sets = sides(&mut random, 3, is_closed_loop, oddity);
        let sources: Vec<Source> = sets.iter().cloned().map(Source::from).collect();
        let options = CompareOptions { deliberate: true, ..CompareOptions::default() };
        let mut document = compare::compare_sources(&sources, &options).unwrap();
        document.parameter = Some("x".to_string());

        let verdicts: Vec<_> = document.sources.iter().map(|entry| entry.verdict.clone()).collect();
        let page = page::sweep_by(&[], "x", &sets, &verdicts, Path::new(""), &page::Banner::None);
        let text = overlay::render(&document, &sources, TextFormat::Plain);
        assert_eq!(text.lines().next(), Some(sentence(&page)));
        assert_eq!(sentence(&page).starts_with("Throughput"), is_closed_loop, "{text}");
        assert!(verdicts.iter().flatten().all(|verdict| page.contains(verdict) && text.contains(verdict)));

        for (set, row) in sets.iter().zip(first_rows(&page)) {
            let options = CompareOptions { metrics: vec!["produce_p99".to_string()], ..options.clone() };
            let p99 = &compare::compare_sets(&sets[0], set, options).unwrap().metrics[0];
            let shown = p99.shown(p99.b);
            assert!(row.contains(&format!(">{shown}<")) && text.contains(&shown), "{shown}: {text}");
        }
    }
}

#[test]
fn versus_opens_with_the_medians_of_its_runs_despite_one_stall() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = Random::new(1);
    let made = |position, slowness: f64| {
        run(&mut random, 500.0 * slowness, false, if position == 2 { Oddity::Stall } else { Oddity::None })
    };
    let mut document = render::sample::write_versus(dir.path(), made).unwrap();
    document.rows.truncate(1);
    let page = page::versus(&document, dir.path(), &page::Banner::None);

    let result = &document.rows[0].compared()[0];
    for (row, value) in first_rows(&page).into_iter().zip([result.a, result.b]) {
        let shown = result.shown(value);
        assert!(sentence(&page).contains(&shown) && row.contains(&format!(">{shown}<")), "{shown}: {row}");
    }
}

#[test]
fn a_search_opens_with_the_latency_that_it_limits() {
    let system = SampleSystem { produce_max: 2_000.0, consume_max: 1e6, idle_us: 500.0 };
    for (path, title) in
        [("produce.response_us.p99", "produce latency"), ("end_to_end_us.p90", "end-to-end latency")]
    {
        let dir = tempfile::tempdir().unwrap();
        render::sample::write_sweep(system, dir.path(), &[500.0, 1_800.0], Some((path, 3.0))).unwrap();
        let page = std::fs::read_to_string(dir.path().join("index.html")).unwrap();

        assert!(first_chart(&page).contains(title) && first_chart(&page).contains("limit 3.00 ms"), "{path}");
        assert!(page.contains("in trials of 10 s"));
    }
}
