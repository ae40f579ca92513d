//! Gives a broker small shared budgets, and a greedy use that takes and returns them until the faults end.
//!
//! The limits of all other uses therefore move between their minimums and the whole budget.

use std::rc::Rc;
use std::time::Duration;

use base::SharedBudget;
use engine::node::Setup;
use sim_machine::world::World;

use super::brokers::Brokers;

const MEMORY_BYTES: usize = 256 << 10;
const DESCRIPTORS: usize = 32;

/// Minimums that the workloads exceed.
const COMPACTION_BYTES: usize = 1024;
const FILES_PER_CORE: usize = 4;

const HOLD_MS_MAX: u64 = 2_000;

pub(super) fn contend(world: &World, setup: &mut Setup, brokers: &Rc<Brokers>) {
    (setup.memory, setup.descriptors) = (SharedBudget::new(MEMORY_BYTES), SharedBudget::new(DESCRIPTORS));
    setup.sizes.compaction_bytes = COMPACTION_BYTES;
    world.faults(|faults| faults.files_max = Some(FILES_PER_CORE));
    for budget in [setup.memory.clone(), setup.descriptors.clone()] {
        let (here, brokers) = (world.clone(), brokers.clone());
        world.spawn(async move {
            let greedy = budget.account(0);
            while !brokers.is_healed.get() {
                // Taking the whole size overdraws the budget if others have loans, as a failover does.
                let amounts = [0, greedy.limit() / 2, greedy.limit(), budget.size()];
                greedy.set(amounts[here.random(|r| r.index(amounts.len()))]);
                here.sleep(Duration::from_millis(here.random(|r| r.within(1..HOLD_MS_MAX)))).await;
            }
        });
    }
}
