//! Brings the documents that earlier releases saved into today's form.
//!
//! Every reader of a saved document parses it here. A missing `Option` needs no code. For any other new key, add its
//! value in older documents to the `complete_` function of its document. `tools/tests/data` has reports of each
//! release.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use wire::ErrorCode;

use crate::broker::observed::ObservedBroker;
use crate::broker::remote::RemoteCluster;
use crate::broker::stages::{BrokerStages, NodeCores};
use crate::broker::topic::TopicDurability;
use crate::curve::{
    CapacityRange, CurveDocument, CurveLimit, CurvePoint, LimitingFactor, PointLatency, SearchResult, assess,
};
use crate::host::health::HostHealth;
use crate::judge::{Figure, Limit, LimitVerdict, Noise};
use crate::run::cause::{EarlyEnd, InvalidCause};
use crate::run::data::SloResult;
use crate::traffic::generator::{GeneratorFacts, GeneratorThread, WorkerFacts};
use crate::traffic::groups::ConsumerGroups;
use crate::versus::conditions::RunConditions;
use crate::{Run, RunReport};

/// The setting that a report has if an OpenMessaging workload ran with its own topics and subscriptions.
pub(crate) const OMB_REVISION: &str = "load.omb-revision";

/// The warning for runs that differ in [`OMB_REVISION`].
pub(crate) const OMB_WARNING: &str = "these runs translated their OpenMessaging workload differently (setting load.omb-revision); \
    earlier releases used Poisson arrivals or one combined topic, so repeat the older runs";

/// The setting that a report has if its producers used a buffer and a sticky partitioner.
pub(crate) const BUFFER_MEMORY: &str = "load.buffer-memory";

/// The warning for runs of which only some have [`BUFFER_MEMORY`].
pub(crate) const PARTITIONER_WARNING: &str = "the producers' partitioner and buffering differ (earlier releases changed partition with \
    every batch and had no buffer), which affects latency on a cluster, so repeat the older runs";

/// Parses a `report.json` of any release.
///
/// # Errors
/// If `json` is not a run's report.
pub fn parse_run(json: &[u8]) -> serde_json::Result<RunReport> {
    parse(json, complete_run).map(with_inferred_fields)
}

/// Like [`parse_run`], for a report inside another document: `#[serde(deserialize_with = "…")]`.
///
/// # Errors
/// If the value is not a run's report.
pub fn deserialize_run<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RunReport, D::Error> {
    let mut report = Value::deserialize(deserializer)?;
    complete_run(&mut report);
    serde_json::from_value(report).map(with_inferred_fields).map_err(serde::de::Error::custom)
}

/// Parses a saved document. `complete` adds the keys that an earlier release did not write.
///
/// # Errors
/// If `json` is not such a document.
pub fn parse<T: DeserializeOwned>(json: &[u8], complete: fn(&mut Value)) -> serde_json::Result<T> {
    // An index reads thousands of reports, so a current one skips the detour through `Value`.
    if let Ok(current) = serde_json::from_slice(json) {
        return Ok(current);
    }

    let mut document = serde_json::from_slice(json)?;
    complete(&mut document);
    serde_json::from_value(document)
}

fn complete_run(report: &mut Value) {
    let added = json!({
        "workload_approximations": [], "partial_reasons": [], "per_broker": [], "slowest_partitions": [], "events": [],
        "generator": {}, "hosts": [], "monitoring_notes": [], "share_of_floor": [], "brokers": [],
        "topic": TopicDurability::default(), "labels": {},
    });
    add(report, "", added);
    add(report, "load", json!({ "rtt_ms": 0.0, "topics": 1 }));
    add(report, "intervals", json!({ "bytes_caught_up": 0 }));
    add(report, "hosts", json!({ "timeline": [] }));
    add(report, "consumer_groups", ConsumerGroups::default());

    let added = json!({ "explained_by_in_flight": false, "failed_share": 0.0, "generator_bound": false, "causes": [] });
    add(report, "validity", added);

    add(report, "generator", GeneratorFacts::default());
    add(report, "generator.threads", GeneratorThread::default());
    add(report, "generator.workers", WorkerFacts::default());

    add(report, "remote", RemoteCluster::default());
    add(report, "remote.topic", TopicDurability::default());
    add(report, "remote.brokers", ObservedBroker::default());
    add(report, "remote.brokers.stages", json!({ "marks": [] }));

    complete_broker(report);
}

/// Completes the section that `report.json` and `curve.json` share.
fn complete_broker(document: &mut Value) {
    let added = json!({
        "placement": [], "nodes": [], "shards": [], "containers": [], "host_warnings": [], "cold_jvm": false,
    });
    add(document, "broker", added);
    add(document, "broker.stages", json!({ "marks": [] }));
}

/// Completes a `curve.json`. Its reader must also call [`reassess_curve`].
pub(crate) fn complete_curve(curve: &mut Value) {
    let added = json!({
        "workload_approximations": [], "sustainable": SearchResult::default(), "consumers_assessed": false,
        "labels": {},
    });
    add(curve, "", added);
    for result in ["sustainable", "found"] {
        add(curve, result, json!({ "range": CapacityRange::default() }));
    }

    let added = json!({
        "invalid": false, "other_response_us": {}, "other_end_to_end_us": {}, "monitoring_notes": [],
        "host_warnings": [], "slo": [], "saturated": false, "repeats": [],
    });
    add(curve, "points", &added);
    add(curve, "points.repeats", &added);

    complete_broker(curve);
}

/// Completes a `comparison.json`.
pub(crate) fn complete_comparison(comparison: &mut Value) {
    for side in ["a", "b"] {
        add(comparison, side, json!({ "saturated": false }));
    }
}

/// Completes a `versus.json`.
pub(crate) fn complete_versus(versus: &mut Value) {
    add(versus, "", json!({ "hosts": [] }));
    add(versus, "hosts", json!({ "health": HostHealth::default() }));
    visit(versus, "rows", &mut complete_row);
}

/// Completes a row of a `versus.json`, which is also the content of a `row.json`.
pub(crate) fn complete_row(row: &mut Value) {
    add(row, "", json!({ "setup": "", "unpinned": [] }));
    for side in ["ours", "theirs"] {
        add(row, side, json!({ "settings": [] }));
    }

    visit(row, "slots", &mut complete_slot);
    visit(row, "unpinned", &mut complete_slot);
    add(row, "results", json!({ "ours_runs": { "marks": [] }, "theirs_runs": { "marks": [] } }));
}

fn complete_slot(slot: &mut Value) {
    let time = json!({ "start_s": 0.0, "settle_s": 0.0, "warm_s": 0.0, "measured_s": 0.0, "other_s": 0.0 });
    add(slot, "", json!({ "conditions": {}, "time": time }));
    add(slot, "conditions", RunConditions::default());
    add(slot, "conditions.noise", Noise::default());
    add(slot, "conditions.hosts", json!({ "timeline": [] }));
}

/// Adds each key of `added` to the objects at `path` that lack it.
fn add(document: &mut Value, path: &str, added: impl Serialize) {
    let Value::Object(added) = json!(added) else { unreachable!("the keys for {path} are an object") };

    visit(document, path, &mut |object| {
        let Some(object) = object.as_object_mut() else { return };
        for (key, value) in &added {
            object.entry(key).or_insert_with(|| value.clone());
        }
    });
}

/// Calls `edit` on each object at the dotted `path`. A list on the way stands for all of its elements.
pub(crate) fn visit(value: &mut Value, path: &str, edit: &mut dyn FnMut(&mut Value)) {
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| visit(element, path, edit)),
        Value::Object(_) if path.is_empty() => edit(value),
        Value::Object(object) => object.get_mut(key).into_iter().for_each(|child| visit(child, rest, edit)),
        _ => {}
    }
}

/// Infers the typed causes and verdicts that earlier releases stored only as sentences, or not at all.
fn with_inferred_fields(mut report: RunReport) -> RunReport {
    if report.brokers.is_empty() {
        report.topic = report.remote.as_ref().map_or(report.topic, |remote| remote.topic);
        report.brokers = listed_brokers(&report);
    }

    if report.validity.causes.len() != report.validity.reasons.len() {
        report.validity.causes = inferred_causes(&report);
    }

    if report.validity.early_end.is_none() {
        report.validity.early_end = report.partial_reason().map(|reason| match reason.as_str() {
            "interrupted" => EarlyEnd::Interrupted,
            "stopped by an error" => EarlyEnd::Error,
            _ => EarlyEnd::Incomplete,
        });
    }

    for index in 0..report.slo.len() {
        if report.slo[index].open.is_none() {
            report.slo[index].open = Some(is_open(&report, &report.slo[index]));
        }
    }
    report
}

/// Earlier releases had no list of brokers, but one shape each for a remote cluster, a local cluster and a local broker.
fn listed_brokers(report: &RunReport) -> Vec<ObservedBroker> {
    let with_stages = |mut broker: ObservedBroker, stages| {
        broker.set_stages(stages);
        broker
    };
    if let Some(remote) = &report.remote {
        return remote
            .brokers
            .iter()
            .map(|broker| with_stages(broker.clone(), broker.stages.clone()))
            .collect();
    }

    let local = |id| {
        let listed = report.per_broker.iter().find(|broker| broker.id == id);
        ObservedBroker {
            id,
            address: listed.map(|broker| broker.address.clone()).unwrap_or_default(),
            version: Some(report.broker.name.clone()),
            io_backend: report.broker.io_backend.clone(),
            ..ObservedBroker::default()
        }
    };
    if report.broker.stages.is_some() {
        let id = report.per_broker.first().map_or(1, |broker| broker.id);
        return vec![with_stages(local(id), report.broker.stages.clone())];
    }

    let of_node = |node: &NodeCores| {
        let stages = BrokerStages {
            window_s: report.throughput.wall_s,
            cores: node.cores.clone(),
            held_us: node.held_us,
            sent_bytes: node.sent_bytes,
            ..BrokerStages::default()
        };
        ObservedBroker {
            stages: Some(stages),
            commit_wait_us: node.commit_wait_us,
            acknowledge_us: node.acknowledge_us,
            ..local(node.id)
        }
    };
    report.broker.nodes.iter().map(of_node).collect()
}

/// Earlier releases wrote one sentence for each of these conditions, and one for any other cause.
fn inferred_causes(report: &RunReport) -> Vec<InvalidCause> {
    let validity = &report.validity;
    let was_too_large =
        validity.reasons.iter().any(|reason| reason.contains(ErrorCode::MessageTooLarge.name()));
    let known = [
        (InvalidCause::BatchTooLarge, was_too_large),
        (InvalidCause::MissedRate, !validity.kept_up()),
        (InvalidCause::Steal, validity.stalled_share().is_some()),
        (InvalidCause::LateSends, validity.blames_generator(report.generator.bottleneck)),
    ];

    let known = known.into_iter().filter_map(|(cause, applies)| applies.then_some(cause));
    known.chain(std::iter::repeat(InvalidCause::Other)).take(validity.reasons.len()).collect()
}

/// Whether the limit of an unmet SLO lies between the bounds of its figure.
fn is_open(report: &RunReport, slo: &SloResult) -> bool {
    if slo.held || slo.value.is_none() {
        return false;
    }

    let figure = Figure::of(&report.facts(), &report.measurement(&slo.key, slo.value, 1.0, None));
    Limit::parse(&slo.key, &slo.limit).is_ok_and(|limit| limit.judge(&figure) == LimitVerdict::Open)
}

/// Assesses the rates of a sweep again if its release ignored consumers and `--slo`. `read_run` reads a rate's run.
pub(crate) fn reassess_curve(
    curve: &mut CurveDocument,
    read_run: impl Fn(&CurveDocument, &CurvePoint) -> anyhow::Result<Run>,
) {
    if curve.consumers_assessed {
        return;
    }

    let reassessed = |point: &CurvePoint| {
        let refused = point.stopped_by == Some(LimitingFactor::Refused);
        match read_run(curve, point) {
            Ok(_) if curve.limit.as_ref().is_some_and(|limit| missed_limit(point, limit)) => point.clone(),
            Ok(run) => assess(&run, &point.run, point.records_per_s, refused),
            Err(_) if point.held => CurvePoint {
                held: false,
                stopped_by: Some(LimitingFactor::Incomplete),
                reason: Some("consumers and --slo cannot be checked without the run's report".to_string()),
                ..point.clone()
            },
            Err(_) => point.clone(),
        }
    };
    curve.points = curve.points.iter().map(reassessed).collect();
    curve.upgrade_note = Some(
        "saved by a release that ignored consumers and --slo, so its rates were assessed again from their reports",
    );
}

/// Whether a rate did not meet the `--limit` of an earlier release, which its run does not record.
fn missed_limit(point: &CurvePoint, limit: &CurveLimit) -> bool {
    let percentile = limit.percentile.parse().ok();
    let us = percentile.and_then(|percentile| point.latency_us(PointLatency::Response, percentile));
    let is_cause = matches!(point.stopped_by, Some(LimitingFactor::Latency | LimitingFactor::Samples));

    !point.held && (is_cause || us.is_none_or(|us| us > limit.us))
}

/// Copies the journal backlog to a rate of a sweep, because earlier releases recorded it only in the run.
pub(crate) fn complete_point(point: &mut CurvePoint, report: &RunReport) {
    point.backlog = report.backlog_growth();
}

/// Returns the value of the fetch or payload setting `load.NAME`, or the value that releases without it used.
pub(crate) fn client_setting(report: &RunReport, name: &str) -> String {
    if let Some(value) = report.setting(&format!("load.{name}")) {
        return value.to_string();
    }

    match name {
        "fetch-sessions" => "false".to_string(),
        "fetch-max-bytes" => "1MiB".to_string(),
        "max-partition-fetch-bytes" => client_setting(report, "fetch-max-bytes"),
        "fetch-min-bytes" | "payload-pool" => "1".to_string(),
        "fetch-max-wait" => "500ms".to_string(),
        "values" => format!("repeated from a pool of {}", client_setting(report, "payload-pool")),
        _ => "not set".to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::judge::Finding;
    use crate::versus::document::VersusReport;
    use crate::{curve, run, sample, versus};

    fn saved(path: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/tests/data").join(path)
    }

    fn without(document: &impl Serialize, paths: &[&str]) -> Vec<u8> {
        let mut document = json!(document);
        for path in paths {
            let (parent, key) = path.rsplit_once('.').unwrap_or(("", path));
            visit(&mut document, parent, &mut |object| {
                object.as_object_mut().unwrap().remove(key).expect(path);
            });
        }
        document.to_string().into_bytes()
    }

    #[test]
    fn the_saved_run_of_every_release_opens() {
        for release in ["3bdcc8b", "6fe3e52", "bad76b0"] {
            let report = run::read(&saved(&format!("reports-{release}/run"))).expect(release).document;

            assert_eq!(report.load.topics, 1, "{release}");
            assert_eq!(report.validity.causes.len(), report.validity.reasons.len(), "{release}");
        }
    }

    #[test]
    fn a_sweep_that_ignored_its_consumers_is_assessed_again() {
        for kind in ["curve", "search"] {
            let curve = curve::read(&saved(&format!("reports-6fe3e52/{kind}"))).expect(kind);

            assert!(curve.points.iter().all(|point| point.consumers.is_some()), "{kind}");
            assert!(curve.notes().concat().contains("assessed again"), "{kind}");
        }
    }

    #[test]
    fn causes_that_were_stored_only_as_sentences_are_inferred() {
        let mut report = sample::run(7).document;
        report.validity.steal_share = Some(0.1);
        report.validity.reasons = vec!["steal".to_string(), "a worker was lost".to_string()];
        report.partial = true;
        report.partial_reasons = vec!["stopped by an error".to_string()];

        let report = parse_run(&without(&report, &["validity.causes", "validity.early_end"])).unwrap();
        assert_eq!(report.invalid_causes(), [InvalidCause::Steal, InvalidCause::Other]);
        assert_eq!(report.early_end(), Some(EarlyEnd::Error));
    }

    #[test]
    fn a_comparison_of_two_brokers_opens_without_its_newer_keys() {
        let newer = [
            "hosts",
            "rows.setup",
            "rows.unpinned",
            "rows.ours.settings",
            "rows.theirs.settings",
            "rows.slots.conditions",
            "rows.slots.time",
            "rows.results.finding",
            "rows.results.threshold",
            "rows.results.ours_runs",
            "rows.results.theirs_runs",
        ];

        let old: VersusReport =
            parse(&without(&versus::sample::document(), &newer), crate::saved::complete_versus).unwrap();
        let findings: Vec<Finding> = old.rows[0].results.iter().map(|result| result.finding).collect();
        assert_eq!(findings, [Finding::Pass, Finding::Improvement]);
    }

    #[test]
    fn a_key_that_every_release_wrote_is_still_required() {
        let error = parse_run(&without(&sample::run(7).document, &["events", "throughput"])).unwrap_err();
        assert!(error.to_string().contains("throughput"), "{error}");
    }
}
