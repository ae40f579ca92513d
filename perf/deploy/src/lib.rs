//! Temporary clusters of any broker, on this machine or on SSH hosts.
//!
//! The *coordinator* is the command that the user runs. It starts each broker through an *agent*, which is
//! `ringlog bench host-agent` running as a child process or through `ssh`.
//!
//! | File | Purpose |
//! |---|---|
//! | `definition`, `placeholders` | The files in `perf/peers` |
//! | `package` | Downloads a broker to the coordinator's cache |
//! | `install`, `preflight` | Copies programs to SSH hosts and checks the hosts |
//! | `deployment` | The hosts on which clusters are started |
//! | `launch` | The command line, files and ports of each broker |
//! | `cluster` | A running cluster |
//! | `connection`, `protocol` | The coordinator's connection to an agent, and its messages |
//! | `agent` | The agent's request loop |
//! | `supervisor`, `process_group` | The agent's broker |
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
//! - A broker dies with its agent, even after SIGKILL. The next deployment then deletes the data.
//! - An agent stops its broker when the disk is nearly full.

#[cfg(not(test))]
#[macro_use]
extern crate text;

mod agent;
mod binary;
pub mod certificate;
mod cluster;
mod connection;
mod definition;
mod deployment;
pub mod disk_idle;
pub mod health;
mod install;
mod launch;
mod package;
mod placeholders;
mod preflight;
mod probes;
pub mod process;
mod process_group;
mod protocol;
pub mod scratch;
mod space;
pub mod ssh;
mod supervisor;
pub mod topology;

pub use agent::run_agent;
pub use binary::version_of;
pub use cluster::RunningCluster;
pub use definition::{BrokerDefinition, Mode};
pub use deployment::{Deployment, free_ports};
pub use launch::ClusterSpec;
pub use package::BrokerPackage;
