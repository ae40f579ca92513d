//! Finds the physical cores and NUMA nodes of pinned processes.

use std::collections::BTreeSet;

use report::broker::placement::ProcessPlacement;

use crate::topology::{CpuTopology, numa_node};

/// Looks up `cpus` in this machine's topology.
pub(crate) fn read(broker: Option<u32>, cpus: BTreeSet<usize>) -> ProcessPlacement {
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
