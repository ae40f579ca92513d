//! Service level objectives (SLOs), such as `produce.response_us.p99 < 3ms`. A violation gives exit code 99.
//!
//! [`metric::resolve`] finds the metric. Its path implies its unit, and the limit may use any compatible unit.

use std::fmt;
use std::str::FromStr;

use hdrhistogram::Histogram;
use load::Outcome;
use report::Run;
use report::compare::metric::{self, MetricSpec, split_percentile};
use report::judge::{Figure, Limit, LimitVerdict, MetricUnit};
use report::latency::percentile::Percentile;
use report::run::data::{CheckVerdict, SloResult};
use report::traffic::faults::Faults;
use report::traffic::send_delay::lower_bound_ns;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// The counts of errors that the data check found. They are also 0 if the check was incomplete, so 0 does not prove
/// that the data is intact.
const FAULT_COUNTS: [&str; 4] = ["check.lost", "check.duplicate", "check.reordered", "check.corrupt"];

/// One limit.
#[derive(Clone, PartialEq, Debug)]
pub struct Slo {
    /// The metric's name as the user wrote it.
    typed_name: String,
    key: String,
    metric: MetricSpec,
    limit: Limit,
    /// The limit as the user wrote it.
    text: String,
}

impl Slo {
    /// Parses a limit such as `< 3ms` on the metric `name`.
    fn new(name: &str, limit: &str) -> Result<Slo, String> {
        let typed_name = name.trim().to_string();
        let (name, metric) = metric::resolve(&typed_name).map_err(|error| error.to_string())?;
        let is_plain =
            metric.over.is_none() && !metric.path.contains('|') && metric::scope(&metric.path).is_none();
        let key = if is_plain { metric.path.clone() } else { name };

        let text = limit.trim();
        let unit_path = if metric.over.is_none() { &metric.path } else { &key };
        let limit = Limit::parse(unit_path, text)?;

        // k6 reads a bare number as milliseconds, and other options here read it as seconds.
        let number = text.trim_start_matches(['<', '>', '=', ' ']);
        let is_bare = number.replace('_', "").parse::<f64>().is_ok_and(|number| number != 0.0);
        if is_bare && MetricUnit::of(unit_path).microseconds().is_some() {
            return Err(format!("the time {number} needs a unit; write {number}ms or {number}s"));
        }
        Ok(Slo { typed_name, key, metric, limit, text: text.to_string() })
    }

    /// Returns the metric's path in `report.json`, or its name if no single path has its value.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the metric's path in `report.json`, with `|` between alternatives.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.metric.path
    }

    /// Returns the group or topic that the limit is about, such as `payments` for `payments.end_to_end_p99`.
    #[must_use]
    pub fn scope(&self) -> Option<&str> {
        metric::scope(self.path())
    }

    fn value(&self, document: &Value, run: &Run, outcome: &Outcome) -> Option<f64> {
        if let Some((histogram, percentile)) = histogram_percentile(self.path(), run, outcome) {
            let value = percentile.value(histogram)? as f64;
            let is_time = MetricUnit::of(self.path()) == MetricUnit::Microseconds;
            return Some(if is_time { value / 1e3 } else { value });
        }
        if run.document.check.verdict == CheckVerdict::NotChecked && FAULT_COUNTS.contains(&self.path()) {
            return None;
        }

        // The limit must hold for every element of a list.
        let nearest_to_violation = if self.limit.is_ceiling() { f64::max } else { f64::min };
        self.metric.values(document).into_iter().reduce(nearest_to_violation)
    }

    /// Returns whether the metric's true value may be higher than `value`. That is so if it leaves out records that
    /// were never acknowledged, or if it times a failover that no record waited for.
    fn is_lower_bound(&self, value: f64, outcome: &Outcome) -> bool {
        let failed = outcome.unanswered + outcome.errors.iter().map(|(_, records)| records).sum::<u64>();
        if self.key == "failover.pause_ms" {
            return failed > 0 || value == 0.0;
        }
        if self.key == "faults.pause_ms" {
            return failed > 0;
        }
        let path = self.path();
        let times_records = ["produce.", "drain.produce_", "faults.degraded.", "end_to_end_us."]
            .iter()
            .any(|part| path.contains(part));
        let tail_share = split_percentile(path).map_or(0.0, |(_, percentile)| 1.0 - percentile.quantile());
        // Ignore failed records if there are fewer than a tenth as many as samples above the percentile, because they
        // barely change it.
        times_records
            && MetricUnit::of(path) == MetricUnit::Microseconds
            && failed as f64 > outcome.measured.counts.records_in as f64 * tail_share / 10.0
    }

    /// Returns the figure with its bounds. The send delay of each record narrows those of any percentile.
    fn figure(&self, value: Option<f64>, run: &Run, outcome: &Outcome) -> Figure {
        let mut measurement = run.document.measurement(self.path(), value, 1.0, Some(&run.latency));
        if let Some(known) = &mut measurement.distribution
            && let Some(delays) = &outcome.send_delay
            && let Some((samples, percentile)) = histogram_percentile(self.path(), run, outcome)
        {
            known.without_delay_us =
                Some(lower_bound_ns(samples, delays, percentile.quantile()) as f64 / 1e3);
        }
        Figure::of(&run.document.facts(), &measurement)
    }

    fn judge(&self, document: &Value, run: &Run, outcome: &Outcome) -> SloResult {
        let faults = run.document.faults.as_ref().filter(|_| self.key == "faults.recovery_s");
        let unrecovered_s = faults.and_then(Faults::unrecovered_s);
        let value = self.value(document, run, outcome).or(unrecovered_s);

        // A value that is only a lower bound can prove that an upper limit is violated, but not that it is met.
        let is_lower_bound = |value| unrecovered_s.is_some() || self.is_lower_bound(value, outcome);
        let value = value
            .filter(|value| !(self.limit.is_ceiling() && self.limit.holds(*value) && is_lower_bound(*value)));

        let verdict = self.limit.judge(&self.figure(value, run, outcome));
        SloResult {
            name: Some(self.typed_name.clone()),
            key: self.key.clone(),
            limit: self.text.clone(),
            value,
            held: !run.document.partial && verdict == LimitVerdict::Met,
            open: Some(verdict == LimitVerdict::Open),
        }
    }
}

/// Evaluates each SLO against a run.
pub(super) fn judge(slos: &[Slo], run: &Run, outcome: &Outcome) -> Vec<SloResult> {
    let document = metric::report(&run.document);
    slos.iter().map(|slo| slo.judge(&document, run, outcome)).collect()
}

/// If `path` is a percentile of one of [`metric::HISTOGRAMS`] that the run recorded, returns both.
fn histogram_percentile<'a>(
    path: &str,
    run: &'a Run,
    outcome: &'a Outcome,
) -> Option<(&'a Histogram<u64>, Percentile)> {
    let (distribution, percentile) = split_percentile(path)?;
    let histogram = match distribution {
        "produce.response_us" => run.latency.produce_response.as_ref()?,
        "produce.service_us" => run.latency.produce_service.as_ref()?,
        "end_to_end_us" => run.latency.end_to_end.as_ref()?,
        "fetch_us" => run.latency.fetch.as_ref()?,
        "transactions.commit_us" => &outcome.transactions.as_ref()?.1.commit,
        "transactions.pause_us" => &outcome.transactions.as_ref()?.1.pause,
        "consumer_groups.commit_us" => &outcome.groups.as_ref()?.commit,
        "consumer_groups.join_us" => &outcome.groups.as_ref()?.join,
        "consumer_groups.rebalance_pause_us" => &outcome.groups.as_ref()?.rebalance_pause,
        "consumer_groups.lag_records" => &outcome.groups.as_ref()?.lag,
        _ => return None,
    };
    Some((histogram, percentile))
}

/// Parses the command-line form, such as `produce.response_us.p99 < 3ms`.
impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Slo, String> {
        let at = text.find(['<', '>']);
        let at = at.ok_or_else(|| format!("{text:?} is not a limit; write \"produce_p99 < 3ms\""))?;
        Slo::new(&text[..at], &text[at..])
    }
}

impl fmt::Display for Slo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key, self.text)
    }
}

/// Deserializes a workload file's table of SLOs, sorted by key.
pub(super) fn table<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Slo>, D::Error> {
    let limits = std::collections::BTreeMap::<String, String>::deserialize(deserializer)?;
    limits.iter().map(|(key, limit)| Slo::new(key, limit).map_err(serde::de::Error::custom)).collect()
}

#[cfg(test)]
mod tests {
    use load::PartialRun;
    use report::sample;

    use super::*;
    use crate::bench::load_options::LoadOptions;
    use crate::bench::resolve::resolve_load;

    fn result(limit: &str, run: &Run) -> SloResult {
        let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
        judge(&[limit.parse().expect("a limit")], run, &PartialRun::new(&plan).outcome()).remove(0)
    }

    #[test]
    fn an_unrecovered_fault_never_meets_a_recovery_time_limit() {
        let mut run = report::sample::distributed::run(1);
        assert!(result("faults.recovery_s < 5s", &run).held);
        let faults = run.document.faults.as_mut().unwrap();
        (faults.recovery_s, faults.commands[0].effect.recovery_s) = (None, None);
        let [short, long] = ["1s", "5s"].map(|limit| result(&format!("faults.recovery_s < {limit}"), &run));
        assert_eq!((short.held, short.value.is_some(), long.held, long.value), (false, true, false, None));
    }

    #[test]
    fn unacknowledged_records_keep_a_tail_latency_limit_from_being_met() {
        let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
        let (run, mut outcome) = (sample::run(1), PartialRun::new(&plan).outcome());
        outcome.measured.counts.records_in = 1_000;
        let keys =
            ["produce.response_us.p50", "produce.response_us.p99", "end_to_end_us.max", "failover.pause_ms"];
        let slos = keys.map(|key| Slo::new(key, "< 60s").expect("a limit"));
        for (unanswered, expected) in [(0, [true; 4]), (20, [true, false, false, false])] {
            outcome.unanswered = unanswered;
            assert_eq!(judge(&slos, &run, &outcome).iter().map(|slo| slo.held).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_limit_on_any_percentile_is_evaluated_from_the_histogram() {
        let run = sample::run(1);
        let histogram = run.latency.end_to_end.as_ref().unwrap();
        for (name, quantile) in [("p95", 0.95), ("p99.95", 0.9995), ("p9995", 0.9995)] {
            let found = result(&format!("end_to_end_us.{name} < 10s"), &run);
            let expected = histogram.value_at_quantile(quantile) as f64 / 1e3;
            assert_eq!((found.value, found.held), (Some(expected), true), "{name}");
        }
    }

    #[test]
    fn a_limit_on_a_metric_that_was_not_assessed_is_not_met() {
        let mut run = sample::run(1);
        run.document.check.verdict = CheckVerdict::NotChecked;
        for limit in ["check.lost <= 0", "end_to_end_us.p99.999999 < 10s", "transactions.commit_us.p95 < 10s"]
        {
            assert!(!result(limit, &run).held, "{limit}");
        }
        assert!(result("check.sent > 0", &run).held);
        run.document.partial = true;
        assert!(!result("check.sent > 0", &run).held);
    }

    #[test]
    fn limits_are_converted_to_the_metrics_unit_and_evaluated() {
        let run = sample::run(1);
        let held = |limit: &str| result(limit, &run).held;
        for name in ["p99", "produce_p99", "throughput", "cpu_per_gb", "resident"] {
            assert!(result(&format!("{name} > 0"), &run).held, "{name}");
        }
        let p99_us = run.document.produce.response_us.and_then(|p| p.p99).expect("it is carried");
        assert!(held(&format!("produce.response_us.p99 <= {}us", p99_us.ceil())));
        assert!(!held(&format!("produce.response_us.p99 < {}us", p99_us.floor())));
        assert!(held(&format!("produce.response_us.p99 > {}ms", (p99_us - 1.0) / 1e3)));
        assert!(held("throughput.records_per_s >= 1") && held("validity.late_share < 5%"));
        assert!(held("check.lost <= 0"));
    }

    #[test]
    fn a_result_has_the_name_that_the_user_typed() {
        let mut run = sample::run(1);
        run.document.slo = vec![result("lost <= 0", &run), result("p99 < 1us", &run)];

        let lines: Vec<String> = run.document.slo_lines().collect();
        assert!(lines[0].starts_with("met: lost <= 0") && lines[1].contains(": p99 < 1us"), "{lines:?}");
    }

    #[test]
    fn a_time_needs_its_unit() {
        for limit in ["p99 < 20", "failover.pause_ms <= 1_500", "drain_time<0.5", "before_drain_max < 20"] {
            assert!(limit.parse::<Slo>().is_err_and(|error| error.contains("needs a unit")), "{limit}");
        }
        for limit in
            ["p99 < 20ms", "p99 > 0", "lost < 20", "cpu_per_gb < 20", "produce.response_us.count > 20"]
        {
            assert!(limit.parse::<Slo>().is_ok(), "{limit}");
        }
    }

    /// Adds the path of each number in `value`, with an index for the first and the last element of each list.
    fn collect_numbers(value: &Value, path: &str, found: &mut Vec<(String, f64)>) {
        match value {
            Value::Number(number) => found.push((path[1..].to_string(), number.as_f64().unwrap())),
            Value::Object(fields) => {
                fields
                    .iter()
                    .for_each(|(key, field)| collect_numbers(field, &format!("{path}.{key}"), found));
            }
            Value::Array(list) if list.first().is_some_and(Value::is_object) => {
                for index in [0, list.len() - 1] {
                    collect_numbers(&list[index], &format!("{path}[{index}]"), found);
                }
            }
            _ => {}
        }
    }

    /// Returns the value that `--slo` finds for `name`, after checking that `--metric` finds the same.
    fn value_of(name: &str, run: &Run, document: &Value) -> f64 {
        static OUTCOME: std::sync::LazyLock<Outcome> = std::sync::LazyLock::new(|| {
            let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
            PartialRun::new(&plan).outcome()
        });
        let slo: Slo = format!("{name} >= 0").parse().expect(name);
        let limited = slo.value(document, run, &OUTCOME).expect(name);

        let compared = metric::resolve(name).expect(name).1.of(document).expect(name);
        assert!((limited - compared).abs() <= 1e-3, "{name}: {limited} and {compared}");
        limited
    }

    #[test]
    fn every_number_of_a_report_is_a_metric() {
        let run = sample::with_drain(sample::distributed::with_named_rows(sample::distributed::run(7)))
            .with_derived_fields();
        let document = metric::report(&run.document);
        let mut numbers = Vec::new();
        collect_numbers(&document, "", &mut numbers);

        assert!(numbers.len() > 500);
        for (path, expected) in numbers {
            assert!((value_of(&path, &run, &document) - expected).abs() <= 1e-3, "{path}");
        }
    }

    #[test]
    fn every_latency_and_count_of_a_summary_is_a_metric_by_its_printed_name() {
        let run = sample::with_drain(sample::distributed::with_named_rows(sample::distributed::run(7)))
            .with_derived_fields();
        let document = metric::report(&run.document);
        let summary = render::summary::summary(&run);
        let lines = || summary.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());

        let heading = lines().find(|words| words.starts_with(&["latency,", "ms"])).expect(&summary);
        let columns = &heading[2..];
        let mut rows = 0;
        for words in lines() {
            let Some(cells) = words.get(1..=columns.len()) else { continue };
            if !cells.iter().all(|cell| *cell == "-" || cell.replace(',', "").parse::<f64>().is_ok()) {
                continue;
            }

            rows += 1;
            for (column, cell) in columns.iter().zip(cells).filter(|(_, cell)| **cell != "-") {
                let name = format!("{}_{column}", words[0]);
                let ns = value_of(&name, &run, &document) * 1e3;
                assert_eq!(text::units::milliseconds(ns.round() as u64), *cell, "{name}");
            }
        }
        assert!(rows >= 4, "{summary}");

        let group = &run.document.per_group[0].name;
        let topic = &run.document.per_topic[0].name;
        for figure in ["end_to_end_p99", "lag", "rebalance_time"] {
            assert!(summary.contains(figure), "{summary}");
            value_of(&format!("{group}.{figure}"), &run, &document);
        }
        value_of(&format!("{topic}.produce_p99"), &run, &document);

        for name in ["in", "out", "catch-up", "sent", "read", "lost", "duplicate", "reordered", "corrupt"] {
            value_of(name, &run, &document);
        }
    }

    #[test]
    fn unknown_metric_is_rejected_with_a_suggestion() {
        let refused = |text: &str| text.parse::<Slo>().expect_err("a typo");
        assert!(refused("produce.response_us.p99x < 3ms").contains("did you mean produce.response_us.p9"));
        assert!(refused("run_id < 3").contains("unknown metric"));
        assert!(refused("produce.response_us.p99 < soon").contains("not a time"));
        assert!(refused("produce.response_us.p99 = 3ms").contains("is not a limit"));
    }
}
