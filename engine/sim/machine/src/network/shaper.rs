//! Divides the bandwidth of slow links between their connections.

use std::collections::BTreeMap;

/// Returns the rate of each flow in bytes per second. A flow is a pair of a sending and a receiving machine.
///
/// The division is max-min fair, like ideal TCP: flows share a link equally, and the bandwidth that one cannot use goes
/// to the others. Each direction of a link has the whole bandwidth. A flow that crosses no slow link gets `u64::MAX`.
pub(super) fn fair_rates(flows: &[[usize; 2]], bandwidths: &BTreeMap<usize, u64>) -> Vec<u64> {
    let mut rates = vec![u64::MAX; flows.len()];
    loop {
        let share = |(machine, bandwidth, end): (usize, u64, usize)| {
            let (mut left, mut undecided) = (bandwidth, 0);
            for (_, &rate) in flows.iter().zip(&rates).filter(|(flow, _)| flow[end] == machine) {
                match rate {
                    u64::MAX => undecided += 1,
                    rate => left = left.saturating_sub(rate),
                }
            }
            Some((left.checked_div(undecided)?.max(1), machine, end))
        };
        let links = bandwidths.iter().flat_map(|(&machine, &rate)| [(machine, rate, 0), (machine, rate, 1)]);
        let Some((share, machine, end)) = links.filter_map(share).min() else { return rates };

        for (flow, rate) in flows.iter().zip(&mut rates) {
            if flow[end] == machine && *rate == u64::MAX {
                *rate = share;
            }
        }
    }
}
