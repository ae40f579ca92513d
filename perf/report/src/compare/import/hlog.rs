//! Imports an HdrHistogram interval log by merging the intervals of each tag.
//!
//! Lines are split here because the `hdrhistogram` crate's parser reports no line numbers and rejects blank lines.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use hdrhistogram::Histogram;
use load::histogram_math;

use super::argument::{InputArgument, TimeUnit};
use super::histogram::{CORRUPT, decode};
use crate::compare::overlay::SOURCES_MAX;
use crate::compare::source::{Distribution, Operation, Source};
use crate::run::data::latency_histogram;

/// A latency of more than a day means that the unit is wrong.
const PLAUSIBLE_NS_MAX: u64 = 86_400_000_000_000;

const UNKNOWN_SETUP: &str =
    "An HdrHistogram log does not record the broker, workload, hardware, durability or data loss.";
const UNKNOWN_METHOD: &str =
    "It is unknown whether the log includes warm-up or corrects for coordinated omission.";
const UNKNOWN_OPERATION: &str = "The log does not say what was timed, so it is drawn in the first chart. \
    To choose another, append an option such as #as=end_to_end to the file name.";
const UNKNOWN_UNIT: &str = "the log does not state its unit; append #unit=ns, #unit=us or #unit=ms to the file name, or \
    pass --hlog-unit";

/// Parses an interval log. The tags that Ringlog knows form one source together, and every other tag forms its own
/// source.
pub(super) fn parse(
    text: &str,
    input: &InputArgument,
    default_unit: Option<TimeUnit>,
) -> anyhow::Result<Vec<Source>> {
    let from_ringlog = text.trim_start().starts_with("#[Logged with ringlog ");
    let own_unit = (from_ringlog || is_from_broker(text)).then_some(TimeUnit::Ns);
    let unit = input.unit.or(own_unit).or(default_unit);

    // Parse first, so that a file of another format is not asked for its unit.
    let histograms = merge_by_tag(text, input.tag.as_deref(), unit.unwrap_or(TimeUnit::Ns))?;
    ensure!(unit.is_some(), UNKNOWN_UNIT);

    let mut curves: BTreeMap<&str, BTreeMap<Operation, Distribution>> = BTreeMap::new();
    for (tag, histogram) in histograms {
        let (suffix, operation) = match (input.operation, Operation::from_tag(tag)) {
            (None, Some(known)) => ("", known),
            (chosen, _) => (tag, chosen.unwrap_or(Operation::Unknown)),
        };
        curves.entry(suffix).or_default().insert(operation, Distribution::Samples(histogram));
    }
    let show_tags = curves.len() > 1 || input.name.is_none();
    let source = |(tag, latency): (&str, BTreeMap<Operation, Distribution>)| {
        let mut facts = input.facts("hlog");
        if show_tags && !tag.is_empty() {
            facts.name = format!("{} {tag}", facts.name);
        }
        let notes = [
            latency.contains_key(&Operation::Unknown).then_some(UNKNOWN_OPERATION),
            Some(UNKNOWN_SETUP),
            (!from_ringlog).then_some(UNKNOWN_METHOD),
        ];
        facts.notes = notes.into_iter().flatten().map(str::to_string).collect();
        Source { facts, latency, runs: None }
    };
    Ok(curves.into_iter().map(source).collect())
}

/// Recognizes the output of a broker's `/histograms` endpoint, which does not name its writer, by its tags.
fn is_from_broker(text: &str) -> bool {
    let is_broker_tag = |tag: &str| {
        let Some((core, name)) = tag.split_once('.') else { return false };
        let is_stage = name.starts_with("produce.") || name.starts_with("fetch.");
        core.parse::<u16>().is_ok() && (is_stage || ["flush_bytes", "acks_per_flush"].contains(&name))
    };

    text.lines().filter_map(split_interval).all(|(tag, _)| is_broker_tag(tag))
}

/// Merges the intervals of each tag. Untagged intervals have the empty tag.
fn merge_by_tag<'a>(
    text: &'a str,
    wanted: Option<&str>,
    unit: TimeUnit,
) -> anyhow::Result<BTreeMap<&'a str, Histogram<u64>>> {
    let mut merged = BTreeMap::new();
    let mut other_tags = BTreeSet::new();
    for (number, line) in (1_u64..).zip(text.lines().map(str::trim)) {
        if line.is_empty()
            || line.starts_with('#')
            || line.trim_start_matches('"').starts_with("StartTimestamp")
        {
            continue;
        }
        let (tag, payload) = split_interval(line).with_context(|| {
            format!(
                "line {number} is not an interval of the form [Tag=NAME,]START,LENGTH,MAX,HISTOGRAM; expected an \
                 HdrHistogram log (.hlog) or percentile table (.hgrm), an OpenMessaging Benchmark result (.json) or a run directory"
            )
        })?;
        if wanted.is_some_and(|wanted| wanted != tag) {
            other_tags.insert(tag);
            continue;
        }
        let total = merged.entry(tag).or_insert_with(latency_histogram);
        add_interval(total, payload, unit).with_context(|| format!("line {number}"))?;
        ensure!(
            merged.len() <= SOURCES_MAX,
            "the log has more than {SOURCES_MAX} tags; select one with FILE#tag=TAG"
        );
    }
    if let Some(wanted) = wanted.filter(|_| merged.is_empty()) {
        bail!(
            "the log has no tag `{wanted}`; its tags are {:?}",
            Vec::from_iter(other_tags.iter().take(SOURCES_MAX))
        );
    }
    merged.retain(|_, histogram| !histogram.is_empty());
    ensure!(!merged.is_empty(), "the file contains no samples");
    Ok(merged)
}

fn split_interval(line: &str) -> Option<(&str, &str)> {
    let fields: Vec<&str> = line.splitn(6, ',').map(|field| field.trim().trim_matches('"')).collect();
    match fields[..] {
        [start, _, _, payload] if start.parse::<f64>().is_ok() => Some(("", payload)),
        [tag, _, _, _, payload] => Some((tag.strip_prefix("Tag=")?, payload)),
        _ => None,
    }
}

fn add_interval(total: &mut Histogram<u64>, payload: &str, unit: TimeUnit) -> anyhow::Result<()> {
    for (value, count) in histogram_math::recorded(&decode(payload)?) {
        let ns = value.saturating_mul(unit.nanoseconds());
        ensure!(
            ns <= PLAUSIBLE_NS_MAX,
            "the value {value} would be a latency of more than a day; check the unit"
        );
        total.len().checked_add(count).context(CORRUPT)?;
        total.record_n(ns, count)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log written by HdrHistogram 2.2.2 for Java. Its two untagged intervals hold the values 1 to 1,000 and 1,001
    /// to 2,000. The tag `READ` has 100 samples of 500.
    const JAVA_LOG: &str = include_str!("../../../../examples/data/java.hlog");

    fn median_us(source: &Source) -> f64 {
        source.latency.values().next().unwrap().summary().p50.unwrap().round()
    }

    #[test]
    fn intervals_are_merged_per_tag_and_scaled() {
        let sources = parse(JAVA_LOG, &InputArgument::default(), Some(TimeUnit::Us)).unwrap();
        assert_eq!(sources.iter().map(median_us).collect::<Vec<_>>(), [1000.0, 500.0]);
        assert_eq!(sources[0].latency[&Operation::Unknown].summary().count, Some(2000));
        assert!(sources[1].facts.name.ends_with("READ"));
        assert_eq!(sources[0].facts.caveat, Some("imported"));
    }

    #[test]
    fn a_foreign_log_needs_a_unit() {
        assert_eq!(parse(JAVA_LOG, &InputArgument::default(), None).unwrap_err().to_string(), UNKNOWN_UNIT);
    }

    #[test]
    fn ringlog_logs_need_no_unit_and_ignore_the_default_unit() {
        let interval = JAVA_LOG.lines().last().unwrap().replace("READ", "0.produce.total");
        let of_broker = format!("#[Histogram log format version 1.3]\n{interval}\n");
        assert_eq!(parse(&of_broker, &InputArgument::default(), None).unwrap().len(), 1);

        let own = format!("#[Logged with ringlog 0.1.0]\n\n{}", JAVA_LOG.trim_end());
        for unit in [None, Some(TimeUnit::Ms)] {
            assert_eq!(median_us(&parse(&own, &InputArgument::default(), unit).unwrap()[0]), 1.0);
        }
    }

    #[test]
    fn errors_name_the_line_or_the_available_tags() {
        let error = |text: &str, tag: Option<&str>| {
            let input = InputArgument { tag: tag.map(str::to_string), ..InputArgument::default() };
            format!("{:#}", parse(text, &input, None).unwrap_err())
        };
        assert!(error(JAVA_LOG, Some("WRITE")).contains("READ"));
        assert!(
            error(&JAVA_LOG[..JAVA_LOG.len() - 25], None).starts_with("line 6: the histogram is truncated")
        );
        assert!(error("Value Percentile", None).starts_with("line 1 is not an interval"));
        assert!(error("", None).contains("no samples"));
    }
}
