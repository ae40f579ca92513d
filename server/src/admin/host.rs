//! `/host`: the broker's identity, shards, hardware and disk counters, for benchmark reports.

use std::path::Path;

use serde::Serialize;
use serde_json::json;

use super::state::AdminState;
use crate::config::HostProbe;

/// The data that the `/host` endpoint is rendered from.
#[derive(Debug)]
pub struct HostPage {
    /// This broker's node id.
    pub node_id: i32,
    /// Reads the hardware and the disk counters.
    pub probe: Option<HostProbe>,
    /// The broker's shards.
    pub shards: ShardSummary,
}

/// How many shards the broker runs, and why.
#[derive(Debug, Serialize)]
pub struct ShardSummary {
    /// The number of shards.
    pub count: usize,
    /// What decided the count of each online log directory.
    pub reasons: Vec<&'static str>,
    /// The CPUs that would have a shard if the disks were known to be fast.
    pub spare_cpus: usize,
    /// The line of the startup log.
    pub description: String,
}

impl HostPage {
    /// Renders `/host` as one JSON object. The node and cluster IDs let a client behind a port mapping verify which
    /// broker it reached.
    pub(super) fn render(&self, state: &AdminState) -> String {
        let online = state.log_dirs().iter().filter(|dir| dir.status.lost_reason().is_none());
        let paths: Vec<&str> = online.map(|dir| dir.path.as_str()).collect();
        let host = self.probe.map(|probe| probe(Path::new(&paths.join(","))));

        let page = json!({
            "node_id": self.node_id,
            "cluster_id": state.cluster_id(),
            "shards": self.shards,
            "io_fallback_warning": state.io_setup().and_then(|setup| setup.fallback_warning.as_ref()),
            "host": host,
        });
        format!("{page}\n")
    }
}
