//! The cluster under test, whether the benchmark started it or not.

use std::collections::HashMap;
use std::path::PathBuf;

use client::admin::{AdminEndpoint, BrokerIdentity};
use client::connection_config::ConnectionConfig;
use client::security::SecurityArgs;

use crate::ssh::MonitoredHost;

/// The brokers of a run, and how to reach them.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    /// The cluster ID from Metadata.
    pub id: Option<String>,
    /// The addresses that clients connect to first.
    pub bootstrap: Vec<String>,
    /// The clients' TLS and SASL options.
    pub security: SecurityArgs,
    /// The connection settings that result from `security`.
    pub access: ConnectionConfig,
    /// The live brokers, by ID. Empty for the null broker, which has nothing to observe.
    pub brokers: Vec<Broker>,
    /// The hosts and processes that the user named without saying which broker each one runs.
    pub unassigned_hosts: Vec<BrokerHost>,
    /// What could not be found out about the cluster.
    pub notes: Vec<String>,
}

/// One broker of a [`Cluster`].
#[derive(Debug, Clone)]
pub struct Broker {
    /// The node ID.
    pub id: i32,
    /// The address for clients.
    pub address: String,
    /// Ringlog's admin endpoint, or the reason why there is none to read.
    pub admin: Result<AdminEndpoint, String>,
    /// Where the broker runs, if that is known.
    pub host: Option<BrokerHost>,
    /// The round trip of a Metadata request without load.
    pub round_trip_us: Option<f64>,
    /// The settings that are needed to interpret Ringlog's metrics. `None` for other brokers, and if the broker
    /// refused to describe them.
    pub ringlog_settings: Option<HashMap<String, String>>,
}

/// The machine that runs a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BrokerHost {
    /// This machine.
    Local {
        /// The broker's process.
        pid: u32,
        /// A directory on each of the broker's data disks.
        data_dirs: Vec<PathBuf>,
    },
    /// A host that is reached through SSH.
    Ssh(MonitoredHost),
}

impl Cluster {
    /// Returns the hosts of all brokers, as far as they are known.
    pub fn hosts(&self) -> impl Iterator<Item = &BrokerHost> {
        self.brokers.iter().filter_map(|broker| broker.host.as_ref()).chain(&self.unassigned_hosts)
    }

    /// Returns the process IDs of the brokers on this machine.
    pub fn local_pids(&self) -> Vec<u32> {
        self.hosts().filter_map(BrokerHost::local_pid).collect()
    }

    /// Returns the identity that the admin endpoint of `broker` must report.
    pub fn identity(&self, broker: &Broker) -> BrokerIdentity {
        BrokerIdentity { node_id: broker.id, cluster_id: self.id.clone() }
    }
}

impl BrokerHost {
    pub(crate) fn local_pid(&self) -> Option<u32> {
        match self {
            BrokerHost::Local { pid, .. } => Some(*pid),
            BrokerHost::Ssh(_) => None,
        }
    }
}
