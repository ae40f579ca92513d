//! Compares one metric over the pairs of a row.

use super::document::{FAILED, ResultDocument, RunsSummary, Side, SlotDocument, pairs};
use super::marks;
use crate::compare::metric::MetricSpec;
use crate::compare::stats::{self, BetterDirection, Comparison};
use crate::compare::threshold::Thresholds;
use crate::judge::{Figure, FigureKind, Measurement, Reason, compare_figures};

/// Judges one metric of one run.
fn figure_of(slot: &SlotDocument, name: &str, spec: &MetricSpec) -> Figure {
    // Exceeding the planned rate only makes up for an earlier delay, so it is no better than reaching it.
    let limit = if spec.path == "validity.achieved_share" { 1.0 } else { f64::INFINITY };
    let value = slot.values.get(name).copied().flatten().map(|value| value.min(limit));

    let distribution = slot.conditions.distributions.get(&spec.path).cloned();
    Figure::of(&slot.facts(), &Measurement { distribution, ..Measurement::at(&spec.path, value, spec.scale) })
}

/// Compares one metric over all pairs.
pub fn result(
    name: &str,
    figure: &MetricSpec,
    slots: &[SlotDocument],
    thresholds: &Thresholds,
) -> ResultDocument {
    let of = |slot: &SlotDocument| slot.values.get(name).copied().flatten();
    let side = |side| stats::median(slots.iter().filter(|slot| slot.side == side).filter_map(of));
    let is_latency = FigureKind::of(&figure.path).is_latency();
    let summary = |side| {
        let runs: Vec<_> = slots.iter().filter(|slot| slot.side == side).collect();
        let mut values: Vec<f64> = runs.iter().filter_map(|slot| of(slot)).collect();
        values.sort_by(f64::total_cmp);
        let range = if let [low, .., high] = values[..] { Some((low, high)) } else { None };

        let mut marks = marks::of(&runs, is_latency);
        if slots.iter().any(|slot| of(slot).is_some()) {
            marks.extend(marks::without_value(&runs, name));
        }
        RunsSummary { range, marks }
    };

    let figures: Vec<(Figure, Figure)> = pairs(slots)
        .map(|(ours, theirs)| (figure_of(theirs, name, figure), figure_of(ours, name, figure)))
        .collect();
    let threshold = thresholds.of(&figure.path);
    let compared = compare_figures(&figures, figure.better, threshold);

    let lacks_samples = |side| {
        let mut runs = slots.iter().filter(|slot| slot.side == side && slot.verdict != FAILED).peekable();
        is_latency && runs.peek().is_some() && runs.all(|slot| of(slot).is_none())
    };
    let too_few = (lacks_samples(Side::Ours) || lacks_samples(Side::Theirs)).then_some(Reason::TooFewSamples);

    ResultDocument {
        figure: name.to_string(),
        label: figure.label.clone(),
        unit: figure.unit.clone(),
        better: figure.better,
        ours: side(Side::Ours),
        theirs: side(Side::Theirs),
        times_better: times_better(compared.ratio, figure.better),
        not_comparable: compared.not_comparable.into_iter().chain(too_few).min(),
        threshold,
        finding: compared.finding,
        no_verdict: compared.no_verdict,
        more_pairs: compared.more_pairs,
        ours_runs: summary(Side::Ours),
        theirs_runs: summary(Side::Theirs),
    }
}

/// Converts the ratio of Ringlog to the other side, so that more than 1 means that Ringlog is better.
pub(crate) fn times_better(ratio: Comparison, better: BetterDirection) -> Comparison {
    match better {
        BetterDirection::Higher => ratio,
        BetterDirection::Lower => ratio.inverted(),
    }
}
