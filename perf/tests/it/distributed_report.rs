//! Workers, consumer groups and remote brokers in the summary and on the page.

use render::{page, summary};
use report::broker::observed::ObservedBroker;
use report::run::data::{Acks, CheckVerdict, DurabilityMode, Origin, Setting};
use report::sample::distributed;
use report::{Run, RunReport};

fn outputs(run: &Run) -> [String; 2] {
    let run = run.clone().with_derived_fields();
    [summary::summary(&run), page::page(&run)]
}

#[test]
fn each_caveat_appears_only_when_it_applies() {
    type Change = fn(&mut RunReport);
    let cases: [(&str, Change); 6] = [
        ("was the bottleneck", |report| report.generator.bottleneck = true),
        ("clock error between workers is unknown", |report| report.generator.clock_error_us = None),
        ("low disk space", |report| report.partial_reasons.push("low disk space".into())),
        ("7 redelivered", |report| report.check.found.redelivered = 7),
        ("check incomplete", |report| report.check.verdict = CheckVerdict::NotChecked),
        ("its own topics and subscriptions", |report| {
            report.settings.push(Setting {
                name: "load.omb-revision".into(),
                value: "2".into(),
                origin: Origin::Derived,
            });
        }),
    ];
    let mut run = distributed::run(7);
    let before = outputs(&run);
    for expected in ["±120 µs", "replication factor 3"] {
        assert!(before.iter().all(|text| text.contains(expected)), "{expected}");
    }
    cases.iter().for_each(|(_, change)| change(&mut run.document));
    for (before, after) in before.iter().zip(outputs(&run)) {
        for (caveat, _) in cases {
            assert!(!before.contains(caveat) && after.contains(caveat), "{caveat}");
        }
    }
}

#[test]
fn the_page_counts_lost_workers() {
    let mut run = distributed::run(7);
    assert!(!page::page(&run).contains("(1 lost)"));

    run.document.generator.workers[1].lost = true;
    assert!(page::page(&run).contains("2 workers (1 lost)"));
}

#[test]
fn the_summary_leaves_diagnostics_to_the_page() {
    let [summary, page] = outputs(&distributed::run(7));
    for expected in [
        "load-7-1",
        "max 200 records",
        "consumer lag",
        "2 partitions moved from broker 2",
        "2 new member assignments",
    ] {
        assert!(!summary.contains(expected) && page.contains(expected), "{expected}");
    }
    assert!(page.contains("per_broker.1.produce.response_us.p99") && page.contains("Latency distribution"));
    assert_eq!(
        page.matches(" · leader change</tspan>").count(),
        7,
        "the first chart, four panels and two heat maps"
    );
}

#[test]
fn a_share_group_run_reports_that_order_was_not_checked() {
    let mut run = distributed::run(7);
    assert!(outputs(&run).iter().all(|text| text.contains("order not checked")));
    run.document.share_groups = None;
    assert!(
        outputs(&run).iter().all(|text| text.contains(" reordered") && !text.contains("order not checked"))
    );
}

#[test]
fn page_escapes_markup_from_a_large_cluster() {
    let markup = "<img src=x>\u{1b}[2J".repeat(100);
    let mut run = distributed::run(7);
    let report = &mut run.document;
    let broker = |id| ObservedBroker {
        id,
        address: markup.clone(),
        version: Some(markup.clone()),
        note: Some(format!("{id} {markup}")),
        ..report.brokers[0].clone()
    };
    report.brokers = (0..300).map(broker).collect();
    report.remote.as_mut().expect("a cluster").cluster_id = Some(markup.clone());
    report.generator.workers[0].host.clone_from(&markup);
    report.per_broker[0].address.clone_from(&markup);
    report.per_broker = vec![report.per_broker[0].clone(); 300];
    report.slowest_partitions[0].topic.clone_from(&markup);
    report.events.iter_mut().for_each(|event| event.label.clone_from(&markup));
    report.events = report.events.iter().cycle().take(5_000).cloned().collect();
    report.hosts[0].host.clone_from(&markup);
    report.hosts[0].disks.push(markup.clone());
    report.hosts = vec![report.hosts[0].clone(); 300];
    report.partial_reasons.push(markup);
    let [summary, page] = outputs(&run);
    assert!(!summary.contains('\u{1b}') && !page.contains('\u{1b}') && !page.contains("<img"));
    assert!(page.len() <= page::PAGE_BYTES_MAX && page.contains("more in report.json"));
}

#[test]
fn durability_follows_from_the_flush_settings() {
    let acks = Acks::All;
    let mut report = distributed::run(7).document;
    report.load.acks = acks;
    assert_eq!(report.observed_durability(), DurabilityMode::Flushed { acks });
    (report.topic.flush_messages, report.topic.flush_ms) = (Some(500), Some(0));
    assert_eq!(report.observed_durability(), DurabilityMode::Flushed { acks });
    report.brokers.iter_mut().for_each(|broker| broker.version = None);
    assert_eq!(
        report.observed_durability(),
        DurabilityMode::Relaxed { acks, flush_messages: 500, flush_ms: 0 }
    );
    report.topic.flush_messages = None;
    assert_eq!(report.observed_durability(), DurabilityMode::Unknown { acks });
}

#[test]
fn report_without_the_optional_sections_is_readable() {
    let mut json = serde_json::to_value(distributed::run(7).document).expect("JSON");
    for path in [
        "/partial_reasons",
        "/generator",
        "/consumer_groups",
        "/share_groups",
        "/fetch_sessions",
        "/throttling",
        "/remote",
        "/hosts",
        "/monitoring_notes",
        "/workload_approximations",
        "/per_broker",
        "/slowest_partitions",
        "/consumer_lag",
        "/events",
        "/load/topics",
        "/check/unchecked",
        "/check/redelivered",
        "/check/foreign",
    ] {
        let (parent, key) = path.rsplit_once('/').expect("a path");
        json.pointer_mut(parent).and_then(|parent| parent.as_object_mut()?.remove(key)).expect(path);
    }
    json["partial"] = true.into();
    let report = report::upgrade::parse_run(json.to_string().as_bytes()).expect("an older report");
    assert_eq!((report.load.topics, report.partial_reason().as_deref()), (1, Some("interrupted")));
}
