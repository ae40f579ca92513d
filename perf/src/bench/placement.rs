//! Finds the physical cores and NUMA nodes of pinned processes.

use std::collections::BTreeSet;

use deploy::topology::{CpuTopology, numa_node};
use report::broker::placement::ProcessPlacement;
use report::run::data::BrokerFacts;

/// Records where the cores of the local Ringlog brokers `pids` are pinned. Their IDs count from 1.
pub(super) fn add_brokers(facts: &mut BrokerFacts, pids: &[u32]) {
    for (id, pid) in (1..).zip(pids) {
        let cpus = deploy::affinity::pinned_cpus(*pid);
        facts.cores.extend(cpus.iter().map(|cpu| *cpu as u32));
        facts.placement.push(read(Some(id), cpus.into_iter().collect()));
    }

    if pids.len() > 1 {
        facts.cores.sort_unstable();
        facts.cores.dedup();
    }
}

/// Looks up `cpus` in this machine's topology.
fn read(broker: Option<u32>, cpus: BTreeSet<usize>) -> ProcessPlacement {
    let topology = CpuTopology::read();
    let physical_cores = cpus.iter().map(|cpu| topology.core(*cpu)).collect();
    let numa_nodes = cpus.iter().copied().filter_map(numa_node).collect();
    ProcessPlacement { broker, cpus, physical_cores, numa_nodes }
}

/// Returns the local `brokers` followed by a load generator on `cpus`, or nothing without local brokers.
pub(crate) fn with_generator(brokers: &[ProcessPlacement], cpus: &[usize]) -> Vec<ProcessPlacement> {
    let generator = (!brokers.is_empty()).then(|| read(None, cpus.iter().copied().collect()));
    brokers.iter().cloned().chain(generator).collect()
}
