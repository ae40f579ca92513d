//! `/host`: the broker's identity, hardware and disk counters, for benchmark reports on a remote cluster.

use std::path::PathBuf;

use serde_json::json;

use crate::config::HostProbe;

/// What `/host` is rendered from.
#[derive(Debug)]
pub struct HostPage {
    /// This broker's node id.
    pub node_id: i32,
    /// The directory whose disk is described.
    pub data_dir: PathBuf,
    /// Reads the hardware and the disk counters.
    pub probe: Option<HostProbe>,
}

impl HostPage {
    /// One JSON object. The ids let a client behind a port mapping verify which broker it reached.
    pub(super) fn render(&self, cluster_id: Option<&str>) -> String {
        let host = self.probe.map(|probe| probe(&self.data_dir));
        format!("{}\n", json!({ "node_id": self.node_id, "cluster_id": cluster_id, "host": host }))
    }
}
