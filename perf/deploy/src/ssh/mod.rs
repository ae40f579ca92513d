//! Runs commands on the benchmark's hosts through the OpenSSH client.
//!
//! | File | Purpose |
//! |---|---|
//! | `args` | Command-line flags that name hosts |
//! | `host` | Destinations, broker hosts and monitored hosts |
//! | `process` | The `ssh` process |
//! | `shell` | Passes a script through any login shell |
//! | `remote_shell` | Commands and uploads on a host that has no Ringlog yet |
//! | `channel` | JSON messages with heartbeats |

mod args;
pub mod channel;
mod host;
mod process;
pub(crate) mod remote_shell;
mod shell;

pub use args::HostArgs;
pub use args::{HostOptions, PORTS_PER_BROKER, REMOTE_DIR_DEFAULT, TIMEOUT_DEFAULT};
pub use host::{BrokerHost, MonitoredHost};
pub use process::{PENDING_LOGINS_MAX, SshProcess};
