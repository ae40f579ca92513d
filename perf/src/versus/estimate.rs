//! What a comparison is about to do, and how long that will take.

use std::path::Path;

use load::CALIBRATION;

use super::VersusArgs;
use super::chain::{BrokerLoad, Peers, RowChain};
use super::document::Side;
use super::suite::{Kind, Suite};
use crate::bench::{quantity::DurationArg, workload};
use crate::report::units;

/// What a slot takes beside window and warm-up, for the estimate: a topic, the drain, the deletion, a quiet disk.
const OVERHEAD_S: f64 = 4.0;

/// What floors before and after a slot add.
const FLOORS_S: f64 = 8.0;

/// What a broker of its own adds: its start, its rest, its end.
const FOOTPRINT_S: f64 = 20.0;

/// How fast a preload is written, for the estimate.
const PRELOAD_BYTES_PER_S: f64 = 400e6;

/// What is about to happen, and how long it will take.
pub(super) fn announce(
    args: &VersusArgs,
    lab: &Suite,
    (walks, free): (&[RowChain<'_>], &[RowChain<'_>]),
    peers: &Peers,
    duration: DurationArg,
    (dir, out): (&Path, &Path),
) {
    let theirs = &peers[&Side::Theirs].0;
    let workloads = dir.join("workloads");
    let of = |walks: &[RowChain<'_>], pairs: u32| {
        let lanes = || walks.iter().flat_map(|walk| walk.walk(1));
        let beside = lanes().any(|lane| lane.broker == Side::Theirs && lane.row.kind == Kind::Load);
        let warm = theirs.warm.at_least.filter(|_| beside).map_or(0.0, |span| span.0.as_secs_f64());
        let slots = lanes().map(|lane| lane_s(lab, lane, pairs, &workloads, duration));
        warm + slots.sum::<f64>()
    };
    let seconds = of(walks, args.pairs) + of(free, 1);
    let names = |walk: &RowChain<'_>| {
        walk.links.iter().map(|link| link.row.name.as_str()).collect::<Vec<_>>().join(" + ")
    };
    eprintln!(
        "versus  {} {} · {} pairs of {duration} · into {}",
        theirs.title,
        theirs.version,
        args.pairs,
        out.display()
    );
    eprintln!("rows    {}", walks.iter().map(names).collect::<Vec<_>>().join(", "));
    eprintln!("time    about {}, or longer if the warm-up or the disk is slow", units::about(seconds));
}

/// Seconds that the slots of a lane take when their warm-ups end as early as they can: after two windows in the first,
/// after one in those that are held against it.
fn lane_s(lab: &Suite, lane: &BrokerLoad<'_>, slots: u32, workloads: &Path, duration: DurationArg) -> f64 {
    let row = lane.row;
    let window = row.duration.unwrap_or(duration).0.as_secs_f64();
    let warm = if row.warm { lab.rule.window.0.as_secs_f64() } else { 0.0 };
    let rest = if row.kind == Kind::Footprint { FOOTPRINT_S } else { 0.0 };
    let floors = if lane.document.flags.iter().any(|flag| flag == "--floors") { FLOORS_S } else { 0.0 };
    // What is written or found out first; a file that cannot be read says so when its row begins.
    let workload = workloads.join(format!("{}.toml", lane.document.workload));
    let before = workload::read(&workload).map_or(0.0, |knobs| {
        let preload = knobs.preload.map_or(0.0, |bytes| bytes.0 as f64 / PRELOAD_BYTES_PER_S);
        preload + knobs.rate_of_max.map_or(0.0, |_| CALIBRATION.as_secs_f64())
    });
    f64::from(slots) * (window + warm + rest + floors + before + OVERHEAD_S) + warm
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::super::chain::chains;
    use super::super::peer::BrokerDefinition;
    use super::*;

    #[test]
    fn an_estimate_counts_warm_ups_preloads_and_maxima_that_are_found_first() {
        let perf = Path::new(env!("CARGO_MANIFEST_DIR"));
        let lab = Suite::read(perf).expect("the lab of this repository");
        let peer =
            |name: &str| (BrokerDefinition::read(&perf.join("peers"), name).expect("a peer"), PathBuf::new());
        let peers: Peers = [(Side::Ours, peer("ringlog")), (Side::Theirs, peer("kafka"))].into();
        let seconds = |name: &str, slots: u32| {
            let rows = lab.rows(false, &[name.to_string()]).expect(name);
            let walks = chains(&rows, &peers).expect("a walk");
            let lane = *walks[0].walk(1).iter().find(|lane| lane.side == Side::Ours).expect("ours");
            lane_s(
                &lab,
                lane,
                slots,
                &perf.join("workloads"),
                DurationArg(std::time::Duration::from_secs(30)),
            )
        };
        let (first, window) = (lab.rule.window.0.as_secs_f64(), 30.0 + lab.rule.window.0.as_secs_f64());
        let plain = window + OVERHEAD_S;
        assert_eq!(
            seconds("saturated-16k", 1),
            plain + first,
            "the first slot has nothing to be held against"
        );
        assert_eq!(seconds("saturated-16k", 5), 5.0 * plain + first);
        assert_eq!(seconds("flat-tail", 1), plain + first + FLOORS_S + CALIBRATION.as_secs_f64());
        assert!(seconds("fetch-cold", 1) > plain + first + FLOORS_S + 15.0, "8 GiB are written before");
        assert!(seconds("first-touch", 1) < 15.0, "its own duration, and no warm-up");
    }
}
