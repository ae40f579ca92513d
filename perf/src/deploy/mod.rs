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
//!
//! Invariants:
//! - An agent kills its broker and deletes the data on a signal, and when its connection closes or falls silent.
//! - A broker dies with its agent, even after SIGKILL. The next deployment then deletes the data.
//! - An agent stops its broker when the disk is nearly full.

mod agent;
mod cluster;
mod connection;
mod definition;
mod deployment;
pub mod disk_idle;
pub(crate) mod health;
mod install;
mod launch;
mod package;
mod placeholders;
mod preflight;
mod probes;
mod process_group;
mod protocol;
mod space;
mod supervisor;

pub(crate) use agent::run_agent;
pub(crate) use cluster::RunningCluster;
pub(crate) use definition::{BrokerDefinition, Mode};
pub(crate) use deployment::{Deployment, free_ports};
pub(crate) use launch::ClusterSpec;
pub(crate) use package::BrokerPackage;
