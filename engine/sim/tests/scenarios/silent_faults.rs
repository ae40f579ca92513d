//! Checks that the simulator detects omitted disk operations. An operation that reports success without doing
//! anything must cause a failure within [`SEEDS_MAX`] seeds, from any starting seed.

use sim::run::SimulationPlan;
use sim::run::plan::Plan;
use sim::run::search::try_plan;
use sim_machine::SilentFault;

/// The starting seeds of the searches.
pub(crate) const BASES: [u64; 3] = [0, 1_000_000, 2_000_000];

/// The number of seeds within which a fault must be detected.
pub(crate) const SEEDS_MAX: u64 = 300;

/// Runs up to `seeds` seeds starting at `base`. Returns the number of seeds up to the first failure, and its message.
pub(crate) fn find(
    base: u64,
    seeds: u64,
    plan: impl Fn(u64) -> Box<dyn SimulationPlan>,
) -> Option<(u64, String)> {
    (0..seeds).find_map(|n| try_plan(&*plan(base + n)).err().map(|failure| (n + 1, failure)))
}

fn finds(lie: SilentFault, plan: fn(u64) -> Plan) {
    for base in BASES {
        let found = find(base, SEEDS_MAX, |seed| Box::new(plan(seed).with_silent_fault(lie)));
        println!("{lie:?} from {base}: {found:?}");
        assert!(found.is_some(), "{lie:?} is not found from {base} on");
    }
}

#[test]
fn simulator_detects_every_silent_disk_fault() {
    for lie in SilentFault::ALL {
        // This fault hides a write error, so it needs a plan that injects write errors.
        finds(lie, if lie == SilentFault::JournalWrite { Plan::rough } else { Plan::of });
    }
}

#[test]
fn simulator_detects_a_missing_flush_of_a_direct_segment_write() {
    finds(SilentFault::SegmentFlush, Plan::large);
}
