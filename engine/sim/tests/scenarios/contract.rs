//! Runs the contract tests of `base::io::Disk` and `base::io::Network` against the simulator, with several seeds.

use base::io::Address;
use sim_machine::contract::{POOL_BYTES, links};
use sim_machine::{Net, Universe, World, contract};

fn on_simulated_disk(scenario: &'static str) {
    for seed in 0..20 {
        let world = World::new(seed);
        world.faults(|faults| faults.cache_bytes = contract::CACHE_BYTES);
        let disk = world.disk(POOL_BYTES);
        world.run_until(contract::run(scenario, disk));
    }
}

use sim_machine::contract_tests;
sim_machine::for_each_scenario!(contract_tests, on_simulated_disk);

fn on_simulated_network(scenario: &'static str) {
    for seed in 0..20 {
        let universe = Universe::new(seed, 2);
        let ends = links::EndpointPair {
            here: universe.net().of(0),
            there: universe.net().of(1),
            address: Net::address(1),
            nowhere: Address { port: 1, ..Net::address(1) },
        };
        universe.run_until(0, links::run(scenario, ends));
    }
}

sim_machine::for_each_link_scenario!(contract_tests, on_simulated_network);
