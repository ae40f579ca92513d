//! Extracts metric values from reports, and compares them in pairs.

use std::collections::BTreeMap;

use serde_json::Value;

use super::document::{ResultDocument, Side, SlotDocument};
use super::suite::Suite;
use crate::compare::metric::MetricSpec;
use crate::compare::stats::{self, BetterDirection};

/// Extracts the named metrics from one report.
pub(super) fn values(lab: &Suite, figures: &[String], report: &Value) -> BTreeMap<String, Option<f64>> {
    let of = |name: &String| Some((name.clone(), lab.figure.get(name)?.of(report)));
    figures.iter().filter_map(of).collect()
}

/// Compares each of the named metrics over all pairs.
pub(super) fn results(lab: &Suite, figures: &[String], slots: &[SlotDocument]) -> Vec<ResultDocument> {
    figures.iter().filter_map(|name| Some(result(name, lab.figure.get(name)?, slots))).collect()
}

/// Compares one metric over all pairs.
pub(super) fn result(name: &str, figure: &MetricSpec, slots: &[SlotDocument]) -> ResultDocument {
    let of = |slot: &SlotDocument| slot.values.get(name).copied().flatten();
    let side = |side| stats::median(slots.iter().filter(|slot| slot.side == side).filter_map(of));
    let pairs: Vec<(f64, f64)> = pairs(slots)
        .map(|(ours, theirs)| {
            let (ours, theirs) = (of(ours).unwrap_or(f64::NAN), of(theirs).unwrap_or(f64::NAN));
            if figure.better == BetterDirection::Higher { (theirs, ours) } else { (ours, theirs) }
        })
        .collect();
    ResultDocument {
        figure: name.to_string(),
        label: figure.label.clone(),
        unit: figure.unit.clone(),
        better: figure.better,
        ours: side(Side::Ours),
        theirs: side(Side::Theirs),
        times_better: stats::pairs(&pairs),
    }
}

/// Returns the pairs of runs, with Ringlog's run first in each.
pub(super) fn pairs(slots: &[SlotDocument]) -> impl Iterator<Item = (&SlotDocument, &SlotDocument)> {
    slots.iter().filter(|slot| slot.side == Side::Ours).filter_map(|ours| {
        let theirs = slots.iter().find(|slot| slot.side == Side::Theirs && slot.pair == ours.pair)?;
        Some((ours, theirs))
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{lab, slot};
    use super::*;

    #[test]
    fn drift_that_affects_both_sides_of_a_pair_cancels_out() {
        let slots: Vec<SlotDocument> = (1..=5)
            .flat_map(|pair| {
                let drift = f64::from(pair);
                [slot(pair, Side::Ours, 10.0 * drift), slot(pair, Side::Theirs, 40.0 * drift)]
            })
            .collect();
        let results = results(&lab(), &["p99".to_string()], &slots);
        assert_eq!((results[0].ours, results[0].theirs), (Some(30.0), Some(120.0)));
        assert!((results[0].times_better.median_ratio - 4.0).abs() < 1e-9, "{results:?}");
    }

    #[test]
    fn pair_with_a_missing_value_is_excluded() {
        let mut slots = vec![slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0), slot(2, Side::Ours, 1.0)];
        slots.push(SlotDocument {
            values: BTreeMap::from([("p99".to_string(), None)]),
            ..slot(2, Side::Theirs, 0.0)
        });
        let results = results(&lab(), &["p99".to_string()], &slots);
        assert_eq!((results[0].times_better.pairs, results[0].times_better.left_out), (1, 1));
        assert_eq!(results[0].theirs, Some(2.0));
    }
}
