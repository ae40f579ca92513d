//! Tests that a run's report files are consistent, self-contained, within their size limits and readable by other
//! tools.

use std::collections::BTreeSet;
use std::fs;
use std::io::Cursor;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
use render::{page, summary};
use report::broker::iops::IopsShortage;
use report::run::cause::InvalidCause;
use report::run::data::{
    Arrivals, BrokerFacts, Interval, LatencySet, Origin, Setting, Verdict, latency_histogram,
};
use report::run::document::Check;
use report::sample::{self, distributed};
use report::{Run, RunReport};
use serde_json::Value;

static SAMPLE: LazyLock<Run> = LazyLock::new(|| distributed::run(7));

fn without_faults() -> Run {
    let mut run = SAMPLE.clone();
    run.document.failover = None;
    run.document.faults = None;
    run
}

/// Recomputes and writes the report of a possibly modified run. Returns its directory, JSON and HTML page.
fn written(run: &Run) -> (tempfile::TempDir, Value, String) {
    let dir = tempfile::tempdir().expect("temporary directory");
    render::save::run(&run.clone().with_derived_fields(), dir.path()).expect("the report is written");
    let document = serde_json::from_str(&read(dir.path(), "report.json")).expect("report.json is JSON");
    let page = read(dir.path(), "index.html");
    (dir, document, page)
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// Returns the key, value and displayed text of every `<data data-key="…" value="…">…</data>` element in a page.
pub(crate) fn figures(page: &str) -> Vec<(String, String, String)> {
    let quoted = |text: &str, name: &str| {
        let (_, rest) = text.split_once(&format!("{name}=\"")).expect("the attribute is there");
        rest.split('"').next().expect("it is closed").to_string()
    };
    page.split("<data ")
        .skip(1)
        .map(|element| {
            let (head, rest) = element.split_once('>').expect("the tag is closed");
            let shown = rest.split('<').next().expect("the element is closed").to_string();
            (quoted(head, "data-key"), quoted(head, "value"), shown)
        })
        .collect()
}

#[test]
fn page_values_match_report_json() {
    let (_dir, document, page) = written(&SAMPLE);
    let figures = figures(&page);
    for (key, value, shown) in &figures {
        let expected = document.pointer(&format!("/{}", key.replace('.', "/")));
        let expected = expected.unwrap_or_else(|| panic!("{key} is not in report.json"));
        assert_eq!(&expected.to_string(), value, "{key}");
        assert!(!shown.is_empty(), "{key} shows nothing");
    }
    let keys: BTreeSet<&str> = figures.iter().map(|(key, ..)| key.as_str()).collect();
    for operation in ["produce.response_us", "produce.service_us", "end_to_end_us"] {
        for figure in ["p50", "p90", "p99", "p999", "p9999", "max", "mean", "count"] {
            let key = format!("{operation}.{figure}");
            assert!(keys.contains(key.as_str()), "{key} is not on the page");
        }
    }
    for key in [
        "floors.rows.0.value",
        "consumer_groups.commit_us.p99",
        "generator.threads.1.busy_share",
        "brokers.2.stages.cores.0.busy_share",
        "brokers.2.disk.written_bytes",
        "fetch_sessions.incremental_fetches",
        "share_of_floor.0.share",
        "brokers.0.stages.time_us.0.p99",
        "brokers.0.stages.flush_bytes.p50",
        "brokers.0.stages.cores.0.leaders",
        "brokers.0.stages.sent_bytes.spliced",
        "brokers.1.stages.sent_bytes.copied",
        "brokers.2.stages.sent_bytes.sendmsg_zc",
    ] {
        assert!(keys.contains(key), "{key} is not on the page");
    }
    for key in ["throughput.mb_per_s", "throughput.records_per_s", "throughput_read.mb_per_s", "check.lost"] {
        assert!(keys.contains(key), "{key} is not on the page");
    }
}

#[test]
fn a_drain_leads_the_page_with_the_values_of_report_json() {
    let (_dir, document, page) = written(&sample::with_drain(without_faults()));
    let (unfolded, _) = page.split_once("<summary>Validity").expect("the page has folds");
    assert!(unfolded.contains("Drained 1 GiB from memory in 2.00 s at 537 MB/s. Produce p99 was"));
    assert!(!page.contains("busy during the drain"));

    let shown = figures(unfolded);
    for key in
        ["catch_up.mb_per_s", "drain.time_s", "drain.produce_before_us.p50", "drain.produce_during_us.p99"]
    {
        let (_, value, _) = shown.iter().find(|(known, ..)| known == key).expect(key);
        let expected = document.pointer(&format!("/{}", key.replace('.', "/"))).expect(key);
        assert_eq!(&expected.to_string(), value, "{key}");
    }
}

#[test]
fn an_unfinished_drain_and_a_busy_generator_are_stated() {
    let mut run = sample::with_drain(without_faults());
    let drain = run.document.drain.as_mut().expect("the sample has a drain");
    (drain.time_s, drain.read_share, drain.generator_busy_share) = (None, 0.9999, 0.95);

    for text in [summary::summary(&run), page::page(&run)] {
        assert!(text.contains("The drain is unfinished") && !text.contains("Drained"));
        assert!(text.contains("99 % of the backlog") && text.contains("busy during the drain"));
    }
}

#[test]
fn report_json_round_trips() {
    let document = &SAMPLE.document;
    let text = serde_json::to_string(document).expect("it serialises");
    let back: RunReport = serde_json::from_str(&text).expect("it is read back");
    assert_eq!(serde_json::to_string(&back).expect("it serialises"), text);
    assert_eq!(back.verdict, Verdict::Valid);
    assert_eq!(back.check, document.check);
}

#[test]
fn the_second_read_pass_after_a_failover_is_explained() {
    let mut run = SAMPLE.clone();
    run.document.failover.as_mut().expect("the sample has a failover").lost = Some(0);
    for (passes, explained) in [(1, false), (2, true)] {
        run.document.check.found.read = passes * run.document.check.sent;
        assert_eq!(summary::summary(&run).contains("a second pass"), explained);
        assert_eq!(page::page(&run).contains("a second pass"), explained);
    }
}

#[test]
fn an_iops_limit_that_is_too_low_for_the_shards_comes_with_advice() {
    let mut run = SAMPLE.clone();
    run.document.broker.iops_shortage =
        Some(IopsShortage { limit: 3_000, needed: 5_760, shards: 32, log_dirs: 1, shards_advised: None });
    for text in [summary::summary(&run), page::page(&run)] {
        assert!(text.contains("server.shards=16"));
    }
}

#[test]
fn the_journal_backlog_is_shown_and_its_setting_is_named_if_it_is_full() {
    let mut run = SAMPLE.clone();
    for (end_bytes, limit_reached) in [(0, false), (3 << 20, false), (3 << 20, true)] {
        let backlog = run.document.broker.backlog.as_mut().expect("the sample has a backlog");
        (backlog.end_bytes, backlog.limit_reached) = (end_bytes, limit_reached);
        for text in [summary::summary(&run), page::page(&run)] {
            assert_eq!(text.contains("journal backlog of 3"), end_bytes > 0);
            assert_eq!(text.contains("journal.backlog_bytes"), limit_reached);
        }
    }
}

#[test]
fn flush_method_is_stored_but_not_displayed() {
    assert_eq!(SAMPLE.document.durability.label, "acks=all, flushed (fdatasync per group)");
    for text in [summary::summary(&SAMPLE), page::page(&SAMPLE)] {
        assert!(text.contains("acks=all, flushed") && !text.contains("fdatasync per group"));
    }
}

#[test]
fn throughput_is_bytes_divided_by_wall_clock_time() {
    let (_dir, document, _) = written(&SAMPLE);
    let number = |key: &str| document["throughput"][key].as_f64().expect("a number");
    assert!((number("mb_per_s") - number("bytes") / number("wall_s") / 1e6).abs() < 1e-9);
    assert!((number("mib_per_s") - number("bytes") / number("wall_s") / 1_048_576.0).abs() < 1e-9);
    assert!((number("records_per_s") - number("records") / number("wall_s")).abs() < 1e-6);
}

#[test]
fn interval_log_contains_every_sample() {
    let run = SAMPLE.clone();
    let (dir, ..) = written(&run);
    let log = read(dir.path(), "latency.hlog");
    assert!(log.contains("#[Histogram log format version 1.3]\n"));
    let mut sums = LatencySet::default();
    let mut starts = 0;
    for entry in IntervalLogIterator::new(log.as_bytes()) {
        match entry.expect("every line is read") {
            LogEntry::Interval(interval) => {
                let packed = base64::engine::general_purpose::STANDARD.decode(interval.encoded_histogram());
                let histogram: Histogram<u64> = Deserializer::new()
                    .deserialize(&mut Cursor::new(packed.expect("base64")))
                    .expect("a V2 histogram");
                assert!(
                    (interval.max() - histogram.max() as f64 / 1e6).abs() < 0.001,
                    "max is in milliseconds"
                );
                let set = match &*interval.tag().expect("a tag") {
                    "produce.response" => {
                        LatencySet { produce_response: Some(histogram), ..LatencySet::default() }
                    }
                    "produce.service" => {
                        LatencySet { produce_service: Some(histogram), ..LatencySet::default() }
                    }
                    "end_to_end" => LatencySet { end_to_end: Some(histogram), ..LatencySet::default() },
                    "fetch" => LatencySet { fetch: Some(histogram), ..LatencySet::default() },
                    other => panic!("tag {other}"),
                };
                sums.add(&set);
            }
            LogEntry::StartTime(time) | LogEntry::BaseTime(time) => {
                assert_eq!(time, Duration::from_millis(run.document.started_unix_ms));
                starts += 1;
            }
        }
    }
    assert_eq!(starts, 2);
    assert_eq!(sums.produce_response, run.latency.produce_response);
    assert_eq!(sums.produce_service, run.latency.produce_service);
    assert_eq!(sums.end_to_end, run.latency.end_to_end);
    assert_eq!(sums.fetch, run.latency.fetch);
}

#[test]
fn hgrm_file_ends_at_the_largest_sample() {
    let run = SAMPLE.clone();
    let (dir, ..) = written(&run);
    let histogram = run.latency.produce_response.as_ref().expect("samples");
    let text = read(dir.path(), "produce.response.hgrm");
    let rows: Vec<Vec<&str>> = text
        .lines()
        .skip(2)
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split_whitespace().collect())
        .collect();
    let last = rows.last().expect("rows");
    assert_eq!(last[1..], ["1.000000000000", histogram.len().to_string().as_str()]);
    assert!(rows[..rows.len() - 1].iter().all(|row| row.len() == 4));
    assert!(text.contains(&format!("Total count    = {:12}]", histogram.len())));
}

#[test]
fn the_page_needs_no_network() {
    let (_dir, _, page) = written(&SAMPLE);
    assert_eq!(page.matches("<script").count(), 1, "only the script of the controls");
    for forbidden in ["http:", "https:", "<iframe", "<object", "src=", "@import", "url(", "javascript:"] {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
    assert_eq!(page.matches("<link").count(), page.matches("href=\"data:,\"").count());
    assert!(page.contains("default-src 'none'"));
    assert!(page.contains("prefers-color-scheme: dark") && page.contains("@media print"));
}

#[test]
fn page_of_a_long_run_with_many_settings_stays_below_two_megabytes() {
    let mut run = SAMPLE.clone();
    let cuts = run.intervals.clone();
    let at = |i: u64| Interval { start: Duration::from_secs(i), ..cuts[(i * 7 % 30) as usize].clone() };
    run.intervals = (0..1_000).map(at).collect();
    run.document.settings = (0..800)
        .map(|i| Setting {
            name: format!("name.{i}.").repeat(80),
            value: "<&>".repeat(900),
            origin: Origin::Set,
        })
        .collect();
    run.document.command_line = "--flag '<&>' ".repeat(9_000);
    run.document.validity.reasons = vec!["\"late\"".repeat(1_000); 100];
    let (_dir, document, page) = written(&run);
    assert!(page.len() <= page::PAGE_BYTES_MAX, "{} bytes", page.len());
    assert_eq!(document["intervals"].as_array().map(Vec::len), Some(1_000), "report.json keeps all");
}

#[test]
fn external_strings_are_escaped() {
    const HOSTILE: &str = "<img src=x onerror=alert(1)>\"'&";
    let mut run = SAMPLE.clone();
    for text in [
        &mut run.document.run_id,
        &mut run.document.tool_version,
        &mut run.document.workload,
        &mut run.document.command_line,
        &mut run.document.load.compression,
        &mut run.document.broker.name,
        &mut run.document.broker.address,
        &mut run.document.machine.hardware_id,
        &mut run.document.machine.cpu_model,
        &mut run.document.machine.kernel,
        &mut run.document.machine.os,
        &mut run.document.machine.filesystem,
        &mut run.document.machine.mount_point,
        &mut run.document.machine.mount_options,
        &mut run.document.machine.device,
        &mut run.document.machine.clocksource,
        &mut run.document.machine.governor,
    ] {
        *text = HOSTILE.to_string();
    }
    run.document.settings.push(Setting { name: HOSTILE.into(), value: HOSTILE.into(), origin: Origin::Flag });
    run.document.validity.reasons.push(HOSTILE.to_string());
    let (_dir, document, page) = written(&run);
    assert!(!page.contains("<img") && !page.contains("onerror=alert(1)>\""));
    assert!(page.matches("&lt;img").count() >= 18, "each of them is on the page");
    assert_eq!(document["workload"], HOSTILE, "JSON keeps the text as it was");
}

#[test]
fn page_shows_the_verdict_and_its_reasons() {
    let mut run = SAMPLE.clone();
    assert!(written(&run).2.contains(">VALID<"));
    run.document.validity.reasons.push("12.0 % of sends were late".to_string());
    run.document.partial = true;
    let (_dir, document, page) = written(&run);
    assert_eq!(
        (run.clone().with_derived_fields().document.verdict.exit_code(), &document["verdict"]),
        (6, &Value::from("invalid"))
    );
    assert!(
        page.contains(">INVALID<")
            && page.contains("12.0 % of sends were late")
            && page.contains(">PARTIAL<")
    );
    run.document.check.found.lost = 3;
    let (_dir, document, page) = written(&run);
    assert_eq!(
        (run.clone().with_derived_fields().document.verdict.exit_code(), &document["verdict"]),
        (5, &Value::from("data_check_failed"))
    );
    assert!(page.contains("DATA CHECK FAILED") && page.contains("value=\"3\">3</data> were lost"));
}

/// Returns a run of one broker whose verdict is `invalid` for these causes.
fn run_with_causes(causes: &[InvalidCause]) -> Run {
    let mut run = SAMPLE.clone();
    let report = &mut run.document;
    (report.cluster, report.failover, report.slo) = (None, None, Vec::new());
    (report.validity.steal_share, report.validity.late_share) = (Some(0.045), 0.03);
    causes.iter().for_each(|cause| report.validity.add(*cause, format!("because of {cause:?}")));
    run.with_derived_fields()
}

#[test]
fn a_noisy_run_is_labelled_in_one_line_and_never_called_invalid() {
    let run = run_with_causes(&[InvalidCause::LateSends, InvalidCause::Steal]);
    let (_dir, document, page) = written(&run);
    assert_eq!((&document["verdict"], run.document.judgement().exit_code), (&Value::from("invalid"), 0));

    let text = summary::summary(&run);
    let sentence = "CPU steal time was 4.5 % and 3.0 % of sends were late, so latencies are upper bounds";
    assert!(text.contains(&format!("\n NOISY: {sentence}\n")), "{text}");
    assert_eq!(text.lines().count(), summary::summary(&run_with_causes(&[])).lines().count(), "{text}");
    assert!(page.contains(">NOISY<") && page.contains(sentence) && page.contains("run without disk I/O"));
    assert!([text, page].iter().all(|shown| !shown.to_lowercase().contains("invalid")));
}

#[test]
fn an_invalid_run_labels_each_reason_and_suggests_one_command() {
    let run = run_with_causes(&[InvalidCause::Steal, InvalidCause::FailedRequests]);
    let (text, page) = (summary::summary(&run), page::page(&run));

    for expected in [" INVALID", " noisy: because of Steal", " invalid: because of Failed", "ringlog bench"] {
        assert_eq!(text.matches(expected).count(), 1, "{expected}: {text}");
    }
    assert!(page.contains(">INVALID<") && page.contains("<strong>Noisy</strong>: because of Steal"));
}

#[test]
fn a_closed_loop_leads_with_throughput_unless_its_requests_never_queue() {
    for (depth, has_latency) in [(1, true), (5, false)] {
        let mut run = without_faults();
        run.document.load.arrivals = Arrivals::Closed { depth };
        let page = page::page(&run);
        let (first_screen, _) = page.split_once("<div class=\"why").expect("the caveats");

        assert_eq!(first_screen.contains("class=\"result\">Produce p50 is"), has_latency);
        assert_eq!(first_screen.contains("Throughput over time"), !has_latency);
    }
}

#[test]
fn a_page_with_many_caveats_leads_with_the_result_and_states_each_once() {
    let mut run = without_faults();
    let reason = |number: usize| format!("reason {}: {}", number / 2, "word ".repeat(80));
    run.document.validity.reasons = (0..20).map(reason).collect();
    let page = written(&run).2;
    let (shown, _) = page.split_once("<details").expect("a fold");

    for expected in ["records in", "Produce p50 is", "Latency by percentile", "reason 0:"] {
        assert!(shown.contains(expected), "{expected}");
    }
    assert!(!shown.contains("reason 3:"));
    assert!((0..20).all(|number| page.matches(&reason(number)).count() == 1));
}

#[test]
fn percentiles_with_too_few_samples_are_omitted_from_all_outputs() {
    let mut run = SAMPLE.clone();
    let mut few = latency_histogram();
    few.record_n(500_000, 150).expect("in range");
    run.latency = LatencySet { produce_response: Some(few), ..LatencySet::default() };
    let (_dir, document, page) = written(&run);
    let response = &document["produce"]["response_us"];
    assert!(response["p50"].is_number() && response["p90"].is_number());
    assert!(response["p99"].is_null() && response["p9999"].is_null());
    assert!(document["end_to_end_us"].is_null());
    assert!(figures(&page).iter().all(|(key, ..)| key != "produce.response_us.p99"));
    assert!(page.contains("too few samples") && page.contains("not measured"));
    let text = summary::summary(&run.clone().with_derived_fields());
    let row = text.lines().find(|line| line.starts_with(" produce ")).expect("the row");
    let cells: Vec<&str> = row.split_whitespace().take(7).collect();
    assert_eq!(cells, ["produce", "0.500", "0.500", "-", "-", "-", "0.500"]);
}

#[test]
fn fetch_latency_is_shown_only_for_read_only_runs() {
    let mut run = SAMPLE.clone();
    assert!(!written(&run).2.contains("fetch_us."));
    let only_fetch = |set: &LatencySet| LatencySet { fetch: set.fetch.clone(), ..LatencySet::default() };
    run.latency = only_fetch(&run.latency);
    run.intervals.iter_mut().for_each(|interval| interval.latency = only_fetch(&interval.latency));
    let (_dir, _, page) = written(&run);
    assert!(page.contains("data-key=\"fetch_us.p99\"") && page.contains("class=\"heat "));
    assert!(summary::summary(&run.clone().with_derived_fields()).contains("\n fetch "));
}

#[test]
fn sections_without_data_are_omitted() {
    let mut run = SAMPLE.clone();
    let sections = ["Hardware limits", "Stages in the broker", "CPU per core", "Warm-up"];
    let page = written(&run).2;
    assert!(sections.iter().all(|section| page.contains(&format!("<h2>{section}</h2>"))));
    (run.document.floors, run.document.warm_up) = (None, None);
    run.document.share_of_floor.clear();
    run.document.brokers.iter_mut().for_each(|broker| broker.stages = None);
    let page = written(&run).2;
    assert!(sections.iter().all(|section| !page.contains(&format!("<h2>{section}</h2>"))));
}

#[test]
fn generator_bound_run_is_flagged_on_the_page() {
    let mut run = SAMPLE.clone();
    assert!(!written(&run).2.contains("Generator-bound"));
    (run.document.validity.generator_bound, run.document.validity.generator_ceiling_share) =
        (true, Some(0.61));
    assert!(written(&run).2.contains("<strong>Generator-bound</strong>: the run reached <data"));
}

#[test]
fn run_without_measurements_still_writes_a_report() {
    let mut run = SAMPLE.clone();
    run.document.broker = BrokerFacts::foreign("broker:9092");
    run.latency = LatencySet::default();
    run.intervals.clear();
    run.document.settings.clear();
    run.document.throughput_read = None;
    run.document.throughput = Default::default();
    run.document.check = Check::default();
    run.document.partial = true;
    let (dir, document, page) = written(&run);
    assert_eq!(document["check"]["verdict"], "not_checked");
    assert!(page.contains("No latency was recorded") && page.contains("the data was not verified"));
    assert!(!dir.path().join("end_to_end.hgrm").exists());
    assert!(summary::summary(&run.clone().with_derived_fields()).contains("not read back"));
}
