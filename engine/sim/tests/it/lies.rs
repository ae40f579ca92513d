//! The simulator finds whoever leaves out an operation of the disk: one that only says that it did it shows within
//! [`SEEDS_MAX`] seeds, from whichever seed one begins.

use sim::run::SimulationPlan;
use sim::run::plan::Plan;
use sim::run::search::try_plan;
use sim_machine::SilentFault;

/// Where the search for each begins.
pub(crate) const BASES: [u64; 3] = [0, 1_000_000, 2_000_000];

/// Seeds within which it must show.
pub(crate) const SEEDS_MAX: u64 = 300;

/// How many seeds of so many it takes until something is wrong, and what.
pub(crate) fn find(
    base: u64,
    seeds: u64,
    plan: impl Fn(u64) -> Box<dyn SimulationPlan>,
) -> Option<(u64, String)> {
    (0..seeds).find_map(|n| try_plan(&*plan(base + n)).err().map(|failure| (n + 1, failure)))
}

fn finds(lie: SilentFault, plan: fn(u64) -> Plan) {
    for base in BASES {
        let found = find(base, SEEDS_MAX, |seed| Box::new(plan(seed).lied_to(lie)));
        println!("{lie:?} from {base}: {found:?}");
        assert!(found.is_some(), "{lie:?} is not found from {base} on");
    }
}

#[test]
fn a_disk_that_lies_is_found() {
    for lie in SilentFault::ALL {
        // A write must fail to be told otherwise.
        finds(lie, if lie == SilentFault::JournalWrite { Plan::rough } else { Plan::of });
    }
}

#[test]
fn an_extent_without_its_flush_is_found() {
    finds(SilentFault::SegmentFlush, Plan::large);
}
