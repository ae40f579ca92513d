//! The messages between a coordinator and its agents. Both run the same version of Ringlog.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use report::run::data::MachineFingerprint;
use serde::{Deserialize, Serialize};

use super::placeholders::Placeholders;

/// A request from the coordinator. It waits for each response before it sends the next request, except for `Stop`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum AgentRequest {
    /// Sets how long the coordinator may be silent. Has no response.
    Timeout(Duration),
    /// Creates `dir` and deletes the abandoned scratch directories in it. Returns [`HostFacts`].
    Inspect { dir: PathBuf },
    /// Measures the disk of `dir` and runs `ringlog doctor`. Returns a `HostHealth`.
    CheckHealth { dir: PathBuf },
    /// Returns a message for each missing program, and for a Java that is older than `java`.
    CheckPrograms { programs: Vec<String>, java: Option<u32> },
    /// Returns the IP address on which a broker that advertises `address` would listen, if the host has it.
    BindAddress { address: String },
    /// Listens on `ports` until the agent exits. Returns a message for each port that is not available.
    Listen { address: String, ports: Vec<u16> },
    /// Connects to each `HOST:PORT`. Returns an optional error message for each.
    Connect { addresses: Vec<String> },
    /// Records the free space that `AwaitIdleDisk` expects. Returns `()`.
    WatchDisk { dir: PathBuf },
    /// Returns a `DiskIdleWait`.
    AwaitIdleDisk { dirty_max: u64, max: Duration },
    /// Returns [`StartedBroker`] once the broker's process exists.
    Start(Box<BrokerLaunch>),
    /// Applies an action to the broker's process. Returns `()`.
    Control(ProcessAction),
    /// Returns whether the broker's process has exited. Fails if it crashed during a graceful shutdown.
    HasExited,
    /// Kills the broker and deletes its data. The agent confirms with [`AgentMessage::Stopped`].
    Stop,
}

/// What a failure test does to a broker's process. The broker keeps its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessAction {
    /// Sends SIGKILL.
    Kill,
    /// Sends SIGTERM, which starts a graceful shutdown.
    Terminate,
    /// Sends SIGSTOP.
    Freeze,
    /// Sends SIGCONT.
    Resume,
    /// Starts the broker again after it has exited.
    Start,
}

/// A message from an agent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AgentMessage {
    Response(serde_json::Value),
    /// More of the broker's output.
    Log(String),
    /// A request or the broker has failed. `code` is the exit code for the coordinator.
    Failed {
        code: u8,
        message: String,
    },
    Stopped,
}

/// A host and the disk for its broker's data.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct HostFacts {
    pub(super) machine: MachineFingerprint,
    pub(super) free_bytes: u64,
    /// The CPUs that the agent's affinity and cgroup allow.
    pub(super) cpus: usize,
    /// The machine's memory, or the cgroup's limit if that is lower.
    pub(super) memory_bytes: u64,
    /// Equal for containers that share a kernel, and therefore its memory.
    pub(super) boot_id: String,
    pub(super) private_addresses: BTreeSet<IpAddr>,
}

/// How to start one broker. The agent adds the placeholders that depend on its host, and expands them all.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct BrokerLaunch {
    /// The directory in which the scratch directory is created.
    pub(super) parent: PathBuf,
    /// The value of `{data}`, if the coordinator has created the data directories.
    pub(super) data: Option<String>,
    /// As in `BrokerDefinition`.
    pub(super) is_attached: bool,
    pub(super) address: String,
    pub(super) ports: Vec<u16>,
    pub(super) cores: Option<String>,
    pub(super) placeholders: Placeholders,
    /// The name and template of each file in `{run}`.
    pub(super) files: BTreeMap<String, String>,
    /// The contents of `{keystore}`.
    pub(super) keystore: Option<String>,
    pub(super) prepare: Vec<Vec<String>>,
    pub(super) prepare_timeout: Duration,
    /// Time between SIGTERM and SIGKILL, or `None` to kill at once.
    pub(super) stop_timeout: Option<Duration>,
    pub(super) command: Vec<String>,
    /// Arguments that follow `command`. They contain the user's text, so they are not expanded.
    pub(super) setting_arguments: Vec<String>,
    /// The variables that `setting_arguments` refer to. They are not expanded either.
    pub(super) setting_env: BTreeMap<String, String>,
    pub(super) env: BTreeMap<String, String>,
    /// Whether to withhold the agent's variables that configure a broker. On an SSH host they come from login scripts,
    /// and belong to another installation.
    pub(super) ignores_login_settings: bool,
    /// The broker is stopped when its disk has less free space than this.
    pub(super) min_free_bytes: u64,
}

/// A broker's process and scratch directory.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StartedBroker {
    pub(super) pid: u32,
    pub(super) dir: String,
}
