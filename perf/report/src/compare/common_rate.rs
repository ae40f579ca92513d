//! Chooses the rate at which the latency and CPU time of several systems are compared. Both depend on the rate, so
//! figures from each system's own capacity are not comparable.

use serde::Serialize;

use crate::curve::CurveDocument;

/// The highest rate that all systems sustained, apart from systems that sustained no rate.
#[derive(Debug, PartialEq, Serialize)]
pub struct CommonRate {
    /// The planned rate.
    pub records_per_s: f64,
    /// For each system, the index of its point at that rate.
    pub points: Vec<Option<usize>>,
}

impl CommonRate {
    /// Finds the rate. Only if the sweeps share no exact rate may theirs differ from it, by the fraction `tolerance`.
    pub fn of(sweeps: &[&CurveDocument], tolerance: f64) -> Option<Self> {
        let passed = sweeps.iter().flat_map(|sweep| &sweep.points).filter(|point| point.held);
        let mut rates: Vec<f64> =
            passed.map(|point| point.records_per_s).filter(|rate| *rate > 0.0).collect();
        rates.sort_by(|a, b| b.total_cmp(a));
        let expected = sweeps.iter().filter_map(|sweep| sweep.highest_sustainable()).count();
        [0.0, tolerance].into_iter().find_map(|tolerance| {
            rates.iter().find_map(|&records_per_s| {
                let points: Vec<_> =
                    sweeps.iter().map(|sweep| passed_at(sweep, records_per_s, tolerance)).collect();
                (points.iter().flatten().count() == expected).then_some(Self { records_per_s, points })
            })
        })
    }
}

/// The index of the lowest passed rate from `rate` up to `tolerance` above it.
fn passed_at(sweep: &CurveDocument, rate: f64, tolerance: f64) -> Option<usize> {
    let near = rate..=rate * (1.0 + tolerance);
    let found =
        sweep.by_rate().into_iter().find(|(_, point)| point.held && near.contains(&point.records_per_s));
    found.map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::curve::CurvePoint;
    use crate::sample;

    #[test]
    fn the_common_rate_passed_on_every_system_that_sustains_any() {
        let empty = CurveDocument::new(&sample::run(7).document);
        let sweep = |rates: [f64; 3], capacity: f64| {
            let point = |records_per_s| CurvePoint {
                records_per_s,
                held: records_per_s <= capacity,
                ..CurvePoint::default()
            };
            CurveDocument { points: rates.map(point).to_vec(), ..empty.clone() }
        };
        let slow = sweep([100.0, 200.0, 400.0], 200.0);
        for (rates, expected) in [
            ([100.0, 200.0, 400.0], Some(200.0)),
            ([100.0, 210.0, 400.0], Some(100.0)),
            ([150.0, 210.0, 400.0], Some(200.0)),
            ([300.0, 400.0, 800.0], None),
        ] {
            let common = CommonRate::of(&[&slow, &sweep(rates, 1e3), &empty], 0.1);
            assert_eq!(common.map(|common| common.records_per_s), expected, "{rates:?}");
        }
    }
}
