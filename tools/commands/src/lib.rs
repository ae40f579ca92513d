//! The administrative commands of `ringlog`, and the parts that all commands share.
//!
//! Administrative commands use the Kafka protocol, so they also work with other Kafka-compatible brokers. They mostly
//! wait for brokers, so a release build does not optimise this crate. Commands that process every record belong in
//! `tools`.
//!
//! The modules that are not listed here implement top-level commands.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `certs`, `init`, `placement`, `recover`, `status` | Subcommands of `ringlog cluster` |
//! | `capture` | `ringlog bench capture` |
//! | `elect`, `settings` | `ringlog partition elect` and `ringlog serve --list-settings` |
//! | `connect`, `cluster` | Connection options, broker connections and cluster metadata |
//! | `offsets`, `quorum`, `reassign`, `replica_lag`, `time_lag` | Requests that several commands share |
//! | `names`, `pattern`, `time_args` | Argument parsers |
//! | `output`, `table` | JSON output and tables |
//! | `exit` | The message and the exit code of a failed command |
//!
//! Doc comments on clap items are the `--help` text and the source of `docs/reference/commands.md`.

pub mod acl;
pub mod broker;
pub mod capture;
mod certs;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod connect;
pub mod debug;
mod elect;
pub mod exit;
pub mod group;
pub mod health;
mod init;
pub mod migrate;
mod names;
pub mod offsets;
pub mod output;
pub mod partition;
pub mod pattern;
mod placement;
pub mod profile;
mod quorum;
pub mod quota;
mod reassign;
mod recover;
mod replica_lag;
pub mod serve;
mod settings;
mod status;
pub mod table;
pub mod time_args;
mod time_lag;
pub mod topic;
pub mod txn;
pub mod user;
