//! The admin endpoint's `/host` page, as the broker builds it and the benchmark reads it.

use std::path::Path;

use report::host::machine;
use report::run::data::MachineFingerprint;
use serde::{Deserialize, Serialize};

use crate::host::disk::DiskCounters;

/// The response to `/host`.
#[derive(Debug, Deserialize)]
pub(crate) struct HostResponse {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: Option<String>,
    pub(crate) host: Option<HostSnapshot>,
}

/// A broker's hardware and its cumulative disk counters.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HostSnapshot {
    pub(crate) machine: MachineFingerprint,
    /// `None` if the data directory is not on a block device.
    pub(crate) disk: Option<DiskCounters>,
}

/// Describes this machine and the disks of `data_dir`, a comma-separated list. A broker serves the result, so that local and remote brokers
/// are described by the same code and have comparable hardware ids.
pub fn probe_host(data_dir: &Path) -> serde_json::Value {
    // Boot parameters can hold provisioning secrets, and the admin endpoint may be unauthenticated.
    let machine = MachineFingerprint {
        kernel_command_line: String::new(),
        ..machine::fingerprint(text::default_dirs::split(data_dir)[0])
    };
    serde_json::json!(HostSnapshot { machine, disk: DiskCounters::of_this_process(data_dir) })
}
