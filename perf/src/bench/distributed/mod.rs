//! Load from several hosts. A *worker* runs one slice of the load. It is started either by the user (`--worker`) or by a
//! *coordinator* (`--hosts`). Workers synchronize through the cluster under test in both cases.
//!
//! | File | Purpose |
//! |---|---|
//! | `args` | Command-line flags |
//! | `role` | What a session does differently as a worker or coordinator |
//! | `load_spec` | The load in a form that can be sent, stored and compared |
//! | `results` | Result files, and the combination of workers' results |
//! | `coordinator` | Starts and supervises the workers of one load |
//! | `remote_worker`, `uplink` | The coordinator's and the worker's end of a connection |
//! | `protocol` | The messages between them |
//! | `clock_sync` | Clock offset and error |
//!
//! Invariants:
//! - No load starts until every host has reported the coordinator's version.
//! - Options, files and secrets travel on standard input, and are never written to a remote disk.
//! - Each end stops the load when the connection closes or falls silent.

mod args;
mod clock_sync;
mod coordinator;
mod load_spec;
mod protocol;
mod remote_worker;
pub(super) mod results;
mod role;
mod uplink;

pub use args::DistributedArgs;
pub(super) use load_spec::LoadSpec;
pub(super) use protocol::{Job, WorkerError, WorkerMessage};
pub(super) use role::Role;
pub(super) use uplink::Uplink;
