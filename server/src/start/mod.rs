//! Broker startup and shutdown. This is the only module that connects the network, the request handlers and the shards.
//!
//! | File | Purpose |
//! |---|---|
//! | `process` | Runs a broker as a process, until a signal stops it |
//! | `startup` | The steps of startup, in order |
//! | `executors` | Starts the cores, and waits until they serve |
//! | `running` | The handle to a running broker, and its shutdown |
//! | `descriptors` | Divides the open file limit between segment files and connections |
//! | `threads` | Checks the thread limit |
//! | `owner` | Makes root create files as the owner of the log directories |
//! | `directory` | Detects that a log directory has disappeared or become read-only |
//! | `offline_watch` | Detects that a log directory that was unmounted or too full at startup can be opened |
//! | `disk_limits` | Gives each disk a scheduler and its I/O limits |
//! | `log_dirs` | Identifies, locks and formats the log directories |
//! | `volatile` | Refuses a log directory that cannot keep a flush |
//! | `cluster_id` | Refuses the directory of another cluster |
//! | `error` | Startup errors and their exit codes |
//! | `ports` | Binds every listener on every core |
//! | `encryption` | Loads the TLS and token signing keys, and reloads them when they change |
//! | `first_users` | SCRAM users that `ringlog cluster init` stores for the next startup |
//! | `node_file` | `node.json` and the clean shutdown marker |
//! | `memory` | Derives the memory plan, and follows memory pressure |
//! | `kernel_files` | Keeps the files of a memory sample open |
//! | `memory_limits` | Finds the limits on the process's memory |
//! | `preflight` | Runs the resource calculations for `ringlog doctor` |
//! | `object_store` | Starts the client for the bucket of tiered storage |
//! | `shards` | Chooses the number of shards |
//! | `io_backend` | Prepares the executors, and falls back to a slower I/O backend |
//! | `mailboxes` | The channels between cores |
//! | `recover` | Rewrites the metadata of a stopped broker after its quorum is lost |
//! | `salvage` | Rebuilds the log directories of a stopped broker that has lost files |
//! | `serve` | The main task of each core |
//! | `stage` | Coordinates the startup and shutdown phases across cores |
//!
//! Startup locks the log directories, checks preconditions, binds the ports, loads the metadata and starts one executor
//! per core. Client connections are accepted only after every core has recovered its journal.
//!
//! Shutdown stops reading requests, sends the responses in flight and closes the connections on every core. The shards
//! close last, because a core may still be reading a buffer that another core has lent it.

mod cluster_id;
mod descriptors;
mod directory;
mod disk_limits;
mod encryption;
mod error;
mod executors;
mod first_users;
mod io_backend;
mod kernel_files;
mod log_dirs;
mod mailboxes;
mod memory;
mod memory_limits;
mod node_file;
mod object_store;
mod offline_watch;
mod owner;
mod ports;
mod preflight;
mod process;
mod recover;
mod running;
mod salvage;
mod serve;
mod shards;
mod stage;
mod startup;
mod threads;
mod volatile;

pub use cluster_id::{check_cluster_id, stored_image};
pub use disk_limits::DiskIops;
pub use error::StartError;
pub use first_users::leave_first_users;
pub use log_dirs::StoredDirs;
pub use memory_limits::MemoryLimit;
pub use object_store::{ephemeral_bucket_place, open_bucket};
pub use preflight::Preflight;
pub use process::run;
pub use recover::PendingRecovery;
pub use running::RunningBroker;
pub use salvage::{SalvageReport, salvage};
pub use shards::ShardPlan;
pub use startup::start;
pub use threads::{ThreadBudget, ThreadLimit};
pub use volatile::VolatileDir;
