//! Prints a comparison's plan and estimates its duration.

use std::path::Path;

use load::CALIBRATION;

use super::VersusArgs;
use super::chain::{BrokerLoad, Peers, RowChain};
use super::document::Side;
use super::suite::{Kind, Suite};
use crate::bench::{quantity::DurationArg, workload};
use crate::report::units;

/// Estimated overhead per run beyond warm-up and measurement: topic creation, draining, topic deletion and waiting
/// for an idle disk.
const OVERHEAD_S: f64 = 4.0;

/// Estimated time for the hardware tests before and after a run.
const FLOORS_S: f64 = 8.0;

/// Estimated extra time for a run that measures memory footprint, because it starts, idles and stops its own broker.
const FOOTPRINT_S: f64 = 20.0;

/// Assumed write speed for estimating the duration of a preload.
const PRELOAD_BYTES_PER_S: f64 = 400e6;

/// Prints what the comparison will run and its estimated duration.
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

/// Estimates the seconds that `slots` runs of one load take. Assumes the shortest warm-ups: two windows for the first
/// run, and one for each later run.
fn lane_s(lab: &Suite, lane: &BrokerLoad<'_>, slots: u32, workloads: &Path, duration: DurationArg) -> f64 {
    let row = lane.row;
    let window = row.duration.unwrap_or(duration).0.as_secs_f64();
    let warm = if row.warm { lab.rule.window.0.as_secs_f64() } else { 0.0 };
    let rest = if row.kind == Kind::Footprint { FOOTPRINT_S } else { 0.0 };
    let floors = if lane.document.flags.iter().any(|flag| flag == "--floors") { FLOORS_S } else { 0.0 };
    // Add the time for the preload and for measuring the maximum rate. An unreadable workload file is reported later,
    // when its row starts.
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
    fn estimate_includes_warm_ups_preloads_and_rate_calibration() {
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
