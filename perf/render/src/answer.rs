//! The sentences that open a run's page and its terminal summary.

use report::RunReport;
use report::assess::question::Question;
use report::curve::rate_text;
use report::latency::figures::{Percentiles, Rates};
use report::run::limit::LimitingPart;
use report::traffic::drain::BacklogDrain;
use text::units;

use crate::faults;

/// Answers the run's [`Question`] in plain text, without a full stop.
pub fn answer(document: &RunReport) -> String {
    let answer = match document.question() {
        Question::Fault => faults::answer(document),
        Question::Drain => {
            document.drain.zip(document.catch_up).map(|(drain, rates)| drained(&drain, &rates))
        }
        Question::Throughput => None,
        Question::Latency => latency(document),
    };
    capitalized(&answer.unwrap_or_else(|| throughput(document)))
}

/// Names the bottleneck with its evidence, unless that adds nothing to the answer.
pub(crate) fn bottleneck(document: &RunReport) -> Option<String> {
    let limit = document.limited_by();
    match (limit.part, document.question()) {
        (LimitingPart::Nothing, _) | (LimitingPart::Unknown, Question::Fault | Question::Drain) => None,
        _ => Some(limit.to_string()),
    }
}

/// Turns `text` into the start of a sentence.
pub(crate) fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

fn throughput(document: &RunReport) -> String {
    let (name, rates) = match &document.throughput_read {
        Some(read) if document.throughput.records == 0 && read.records > 0 => ("read throughput", read),
        _ => ("throughput", &document.throughput),
    };
    let records = rate_text(rates.records_per_s);
    format!("{name} is {} MB/s ({records} records/s)", units::significant(rates.mb_per_s))
}

fn latency(document: &RunReport) -> Option<String> {
    let produce = document.produce.response_us?;
    let median = produce.p50.map(|us| format!("p50 is {} and ", time(us))).unwrap_or_default();
    let end_to_end = document.end_to_end_us.map(|us| format!("; end-to-end {}", tail(&us)));

    let rates = &document.throughput;
    let mut rate = rate_text(rates.records_per_s);
    if let Some(planned) = document.load.arrivals.records_per_s()
        && !document.validity.kept_up()
        && document.validity.achieved_share < 1.0
    {
        rate = format!("only {rate} of the planned {}", rate_text(planned));
    }

    Some(format!(
        "produce {median}{} at {rate} records/s ({} MB/s){}",
        tail(&produce),
        units::significant(rates.mb_per_s),
        end_to_end.unwrap_or_default(),
    ))
}

/// States the p99, or the maximum if there are too few samples for it.
fn tail(figures: &Percentiles) -> String {
    let (name, us) = figures.p99.map_or(("max", figures.max), |us| ("p99", us));
    format!("{name} is {}", time(us))
}

fn drained(drain: &BacklogDrain, rates: &Rates) -> String {
    let periods = drain.periods().into_iter();
    let latencies = periods.filter_map(|(period, figures)| Some(format!("{} {period}", time(figures?.p99?))));

    match latencies.reduce(|before, during| format!("{before} and {during}")) {
        Some(latencies) => format!("{}. Produce p99 was {latencies} the drain", drain.sentence(rates)),
        None => drain.sentence(rates),
    }
}

fn time(us: f64) -> String {
    units::with_unit(us, "us")
}
