//! Renders the charts with which the page of a backlog drain opens.

use maud::{Markup, html};
use report::latency::figures::Rates;
use report::run::data::{Interval, SamplesOf};
use report::traffic::drain::BacklogDrain;
use report::traffic::events::{EventKind, TimelineEvent};

use crate::page::chart::broker_events::Marks;
use crate::page::chart::timeline::{self, TimeSeries};

/// Draws the drain rate above the produce latency, on the same time axis.
pub(crate) fn charts(drain: &BacklogDrain, rates: &Rates, intervals: &[Interval]) -> Markup {
    let series = TimeSeries { class: "s2", name: "drain", points: rate_steps(drain, rates, intervals) };
    let rate = timeline::plain("MB/s", &[series], timeline::time_scale(intervals).1);

    let (start_s, length_s) = (drain.start_s, rates.wall_s);
    let events = [TimelineEvent { kind: EventKind::Drain, start_s, length_s, label: String::new() }];
    let response: SamplesOf = |set| set.produce_response.as_ref();
    let range = timeline::latency_range(intervals, &[response]);
    let marks = Marks { background: &[], events: &events };
    let latency = timeline::latency(intervals, "s1", "produce response", range, response, marks);

    html! { figure { (rate) } figure { (latency) } }
}

/// Returns the drain rate as one step per interval. The first and last steps cover only the time of the drain.
fn rate_steps(drain: &BacklogDrain, rates: &Rates, intervals: &[Interval]) -> Vec<(f64, f64)> {
    let end_s = drain.start_s + rates.wall_s;
    let mut points = vec![(0.0, 0.0), (drain.start_s, 0.0)];

    for interval in intervals {
        let from_s = interval.start.as_secs_f64().max(drain.start_s);
        let until_s = interval.end().as_secs_f64().min(end_s);
        if from_s < until_s {
            let rate = interval.counts.bytes_caught_up as f64 / 1e6 / (until_s - from_s);
            points.extend([(from_s, rate), (until_s, rate)]);
        }
    }

    if drain.time_s.is_some() {
        points.extend([(end_s, 0.0), (timeline::time_scale(intervals).1, 0.0)]);
    }
    points
}
