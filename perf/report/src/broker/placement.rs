//! The CPUs, physical cores and NUMA nodes of the local brokers and the load generator.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Where one process was pinned. The sets are empty if it was not pinned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessPlacement {
    /// The broker's node ID, or `None` for the load generator.
    pub broker: Option<u32>,
    /// The CPUs of the process.
    pub cpus: BTreeSet<usize>,
    /// The physical cores of these CPUs, each identified by its lowest CPU number.
    pub physical_cores: BTreeSet<usize>,
    /// The NUMA nodes of these CPUs.
    pub numa_nodes: BTreeSet<usize>,
}

impl ProcessPlacement {
    /// Returns a note that names the processes that share a physical core, if any do.
    pub fn caveat(all: &[Self]) -> Option<String> {
        let shares = |one: &&Self| {
            all.iter().any(|other| {
                other.broker != one.broker && !other.physical_cores.is_disjoint(&one.physical_cores)
            })
        };
        let name =
            |one: &Self| one.broker.map_or("the load generator".to_string(), |id| format!("broker {id}"));
        let names: Vec<String> = all.iter().filter(shares).map(name).collect();
        let (last, others) = names.split_last()?;
        Some(format!(
            "{} and {last} share physical cores, which can raise latency; each needs a core of its own",
            others.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processes_that_share_a_core_are_named() {
        let all = [(Some(1), 0), (Some(2), 2), (None, 0)].map(|(broker, core)| ProcessPlacement {
            broker,
            physical_cores: [core].into(),
            ..Default::default()
        });
        assert_eq!(ProcessPlacement::caveat(&all[1..]), None);
        assert!(ProcessPlacement::caveat(&all).unwrap().starts_with("broker 1 and the load generator share"));
    }
}
