//! Yields the [`Cluster`] of a benchmark: it starts a temporary one of any broker, on this machine or on SSH hosts, or
//! discovers an existing one.
//!
//! The *coordinator* is the command that the user runs. It supervises the brokers on its own machine itself, and those
//! on SSH hosts through an *agent*, which is `ringlog bench host-agent`.
//!
//! | File | Purpose |
//! |---|---|
//! | `cluster` | The brokers, their admin endpoints and their hosts |
//! | `discovery`, `admin_override` | Asks brokers for their addresses and settings; `--broker-admin` |
//! | `definition`, `placeholders` | The files in `perf/peers` |
//! | `package` | Downloads a broker to the coordinator's cache |
//! | `install`, `preflight` | Copies programs to SSH hosts and checks the hosts |
//! | `deployment` | The hosts on which clusters are started |
//! | `launch` | The command line, files and ports of each broker |
//! | `running`, `member` | The processes of a temporary cluster |
//! | `local_data`, `ports`, [`affinity`] | The data directories, ports and CPUs of local brokers |
//! | `connection`, `protocol` | The coordinator's connection to an agent, and its messages |
//! | `agent` | The agent's request loop |
//! | `supervisor`, `process_group` | One broker's process, on any machine |
//! | `probes` | Checks of a host's memory, programs and ports |
//! | `health`, `space` | A broker host's IOPS and `doctor` warnings, and the disk space that it needs |
//! | [`disk_idle`] | Waits for an idle disk between runs |
//! | [`ssh`] | Runs commands on other hosts through the OpenSSH client |
//! | [`process`], `binary` | Signals and waits for child processes, and identifies a Ringlog binary |
//! | [`scratch`], [`certificate`] | Temporary data directories and certificates |
//! | [`topology`] | The physical core and NUMA node of each CPU |
//!
//! Invariants:
//! - An agent kills its broker and deletes the data on a signal, and when its connection closes or falls silent.
//! - A broker ends with the process that supervises it, even after SIGKILL or while it is frozen. The next
//!   deployment then deletes the data.
//! - An agent stops its broker when the disk is nearly full.

#[cfg(not(test))]
#[macro_use]
extern crate text;

mod admin_override;
pub mod affinity;
mod agent;
mod binary;
pub mod certificate;
mod cluster;
mod connection;
mod definition;
mod deployment;
mod discovery;
pub mod disk_idle;
pub mod health;
mod install;
mod launch;
mod local_data;
mod member;
mod package;
mod placeholders;
mod ports;
mod preflight;
mod probes;
pub mod process;
mod process_group;
mod protocol;
mod running;
pub mod scratch;
mod space;
pub mod ssh;
mod supervisor;
pub mod topology;

pub use admin_override::{AdminOverride, RemoteArgs};
pub use agent::run_agent;
pub use binary::version_of;
pub use cluster::{Broker, BrokerHost, Cluster};
pub use definition::{BrokerDefinition, Mode};
pub use deployment::Deployment;
pub use discovery::discover;
pub use launch::{ClusterSpec, setting_name};
pub use package::BrokerPackage;
pub use protocol::ProcessAction;
pub use running::RunningCluster;
