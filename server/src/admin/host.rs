//! `/host`: the broker's identity, hardware and disk counters, for benchmark reports on a remote cluster.

use std::path::Path;

use engine::node::LogDir;
use serde_json::json;

use crate::config::HostProbe;

/// The data that the `/host` endpoint is rendered from.
#[derive(Debug)]
pub struct HostPage {
    /// This broker's node id.
    pub node_id: i32,
    /// Reads the hardware and the disk counters.
    pub probe: Option<HostProbe>,
}

impl HostPage {
    /// Renders `/host` as one JSON object. The node and cluster IDs let a client behind a port mapping verify which
    /// broker it reached.
    pub(super) fn render(&self, cluster_id: Option<&str>, dirs: &[LogDir]) -> String {
        let online = dirs.iter().filter(|dir| dir.status.lost_reason().is_none());
        let paths: Vec<&str> = online.map(|dir| dir.path.as_str()).collect();
        let host = self.probe.map(|probe| probe(Path::new(&paths.join(","))));
        format!("{}\n", json!({ "node_id": self.node_id, "cluster_id": cluster_id, "host": host }))
    }
}
