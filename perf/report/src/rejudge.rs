//! Judges comparisons that were saved without a threshold. Their findings only said whether a difference was proved, so
//! none of them means "pass". They are derived again from the saved values of the runs.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::compare::metric;
use crate::compare::stats::{self, BetterDirection, Comparison};
use crate::compare::threshold::{self, Thresholds};
use crate::compare::verdict::{self, CandidateFailure};
use crate::judge::{self, Finding, Reason};
use crate::upgrade::visit;
use crate::versus::document::{self, SlotDocument};
use crate::versus::result::times_better;

const NOTE: &str =
    "saved by a release without --threshold, so its pairs were judged again with the default thresholds";

/// The sentences of `no_factor`, which the first releases saved without a typed reason.
const SAVED_REASONS: [(&str, Option<Reason>); 9] = [
    ("data check", Some(Reason::DataCheckFailed)),
    ("too few samples", Some(Reason::TooFewSamples)),
    ("saturated", Some(Reason::Saturated)),
    ("own rate", Some(Reason::OwnRate)),
    ("missed", Some(Reason::MissedRate)),
    ("replicas", Some(Reason::ReplicasBehind)),
    ("consumers", Some(Reason::ConsumersBehind)),
    ("clock error", Some(Reason::WithinClockError)),
    ("noise", None),
];

pub(crate) fn judge_comparison_again(comparison: &mut Value) {
    // Only those releases saved their noise floors.
    if comparison.get("noise").is_none() {
        return;
    }

    let mut deciding = Vec::new();
    visit(comparison, "metrics", &mut |row| {
        let Ok(values) = Vec::<(f64, f64)>::deserialize(&row["runs"]) else { return };
        let Ok(better) = BetterDirection::deserialize(&row["better"]) else { return };
        let spec = row["metric"].as_str().and_then(metric::lookup);
        let threshold = spec.map_or(threshold::DEFAULT, |(_, spec)| Thresholds::default().of(&spec.path));

        let (ratio, finding) = judge_again(row, &values, better, threshold);
        set(row, json!(ratio));
        if row["primary"] == true {
            deciding.push(finding);
        }
    });

    let failure = CandidateFailure::deserialize(&comparison["failure"]).ok();
    let finding = verdict::overall(deciding.into_iter(), failure.as_ref());
    set(comparison, json!({ "finding": finding }));
    if let Some(warnings) = comparison.get_mut("warnings").and_then(Value::as_array_mut) {
        warnings.push(json!(NOTE));
    }
}

pub(crate) fn judge_row_again(row: &mut Value) {
    let Ok(slots) = Vec::<SlotDocument>::deserialize(&row["slots"]) else { return };

    visit(row, "results", &mut |result| {
        let Ok(better) = BetterDirection::deserialize(&result["better"]) else { return };
        if !result["threshold"].is_null() {
            return;
        }

        let figure = result["figure"].as_str().unwrap_or_default();
        let value = |slot: &SlotDocument| slot.values.get(figure).copied().flatten();
        let values: Vec<_> =
            document::pairs(&slots).filter_map(|(ours, theirs)| value(theirs).zip(value(ours))).collect();

        // A result does not have its metric's path.
        let is_tail = result["label"].as_str().is_some_and(|label| label.contains("p9"));
        let threshold = if is_tail { threshold::TAIL_DEFAULT } else { threshold::DEFAULT };

        let (ratio, _) = judge_again(result, &values, better, threshold);
        let reason = not_comparable(result);
        set(result, json!({ "times_better": times_better(ratio, better), "not_comparable": reason }));
    });
}

/// Writes the keys that the results of both kinds of comparison share.
fn judge_again(
    result: &mut Value,
    values: &[(f64, f64)],
    better: BetterDirection,
    threshold: f64,
) -> (Comparison, Finding) {
    let ratio = stats::pairs(values);
    // Noise is no longer a reason, so it does not parse.
    let no_verdict = Reason::deserialize(&result["no_verdict"]).ok();
    let finding =
        if no_verdict.is_some() { Finding::Undecided } else { judge::decide(&ratio, better, threshold) };

    let awaits_pairs = finding == Finding::Undecided && no_verdict.is_none();
    let more_pairs = if awaits_pairs { judge::more_pairs(values, better, threshold) } else { None };
    set(
        result,
        json!({ "threshold": threshold, "finding": finding, "no_verdict": no_verdict, "more_pairs": more_pairs }),
    );
    (ratio, finding)
}

fn not_comparable(result: &Value) -> Option<Reason> {
    if !result["no_factor_reason"].is_null() {
        return Reason::deserialize(&result["no_factor_reason"]).ok();
    }

    let sentence = result["no_factor"].as_str()?;
    let known = SAVED_REASONS.into_iter().find(|(words, _)| sentence.contains(words));
    known.map_or(Some(Reason::Invalid), |(_, reason)| reason)
}

fn set(object: &mut Value, keys: Value) {
    if let (Value::Object(object), Value::Object(keys)) = (object, keys) {
        object.extend(keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::verdict::ComparisonDocument;
    use crate::saved::{complete_comparison, complete_versus};
    use crate::upgrade::parse;
    use crate::versus::document::VersusReport;
    use crate::versus::sample;

    #[test]
    fn a_saved_comparison_that_hid_a_regression_opens_as_one() {
        let side = json!({ "path": "a", "broker": "b", "tool_version": "0.3.0", "runs": [], "merged": {} });
        let saved = json!({
            "schema_version": 1, "kind": "comparison", "a": side, "b": side, "workload": "w", "durability": "d",
            "hardware_id": "h", "pairs": 5, "interleaved": true, "noise": { "source": "none", "floors": {} },
            "finding": "too_few_pairs", "failure": null, "warnings": [], "differences": [], "command_line": "",
            "metrics": [{
                "metric": "produce_p99", "label": "produce p99", "unit": "us", "better": "lower", "primary": true,
                "a": 10.0, "b": 60.0, "pairs": 5, "left_out": 0, "median_ratio": 6.0, "low": 0.07, "high": 6.1,
                "noise_floor": null, "smallest_seen": 88.0, "finding": "no_change", "no_verdict": "noise",
                "at_least": null, "runs": [[10, 60], [10, 61], [900, 60], [10, 59], [10, 60]],
            }],
        });

        let opened: ComparisonDocument = parse(saved.to_string().as_bytes(), complete_comparison).unwrap();
        assert_eq!(
            (opened.finding, opened.metrics[0].threshold),
            (Finding::Regression, threshold::TAIL_DEFAULT)
        );
        assert_eq!(opened.warnings, [NOTE]);
    }

    #[test]
    fn a_saved_result_of_versus_keeps_its_ratio_and_its_reason_unless_that_was_noise() {
        let current = sample::document();
        for (keys, expected) in [
            (json!({ "no_factor": "a run was saturated" }), Some(Reason::Saturated)),
            (json!({ "no_factor": "…", "no_factor_reason": "cold_jvm" }), Some(Reason::ColdJvm)),
            (json!({ "no_factor": "…", "no_factor_reason": "noise", "no_verdict": "noise" }), None),
        ] {
            let mut saved = json!(current);
            visit(&mut saved, "rows.results", &mut |result| {
                set(result, json!({ "threshold": null, "finding": "faster", "times_better": {} }));
                set(result, keys.clone());
            });

            let opened: VersusReport = parse(saved.to_string().as_bytes(), complete_versus).unwrap();
            for (old, new) in opened.rows[0].results.iter().zip(&current.rows[0].results) {
                assert!((old.times_better.median_ratio - new.times_better.median_ratio).abs() < 1e-9);
                assert_eq!(old.not_comparable, expected);
            }
        }
    }
}
