//! Broker startup and shutdown.
//!
//! | file | responsibility |
//! |---|---|
//! | `sequence` | the order of the startup steps |
//! | `setup` | the broker-wide startup configuration |
//! | `directories` | checking that the log directories and the metadata belong together |
//! | `boot` | opening the metadata and relocating partitions, on core 0 |
//! | `boot_error` | the errors of those steps |
//! | `core_args` | the arguments for opening one core |
//! | `lifecycle` | recovering, opening and shutting down each core |
//! | `recovery_log` | logging the result of journal recovery |
//! | `tasks` | starting a core's background tasks |

pub(crate) mod boot;
pub(crate) mod boot_error;
pub(crate) mod core_args;
mod directories;
pub(crate) mod lifecycle;
pub(crate) mod recovery_log;
pub(crate) mod sequence;
pub(crate) mod setup;
mod tasks;
