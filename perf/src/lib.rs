//! The performance lab: what puts brokers under load, and what says how they did.
//!
//! | module | what |
//! |---|---|
//! | [`bench`] | the main job: a broker of its own, a load, a check, a report |
//! | [`compare`] | two sets of runs held against each other: pairs, intervals, verdict words |
//! | [`versus`] | another broker under the same load, in turns with ours |
//! | [`floors`] | what disk, loopback and processor can do without a broker |
//! | [`load`] | the load generator: a Kafka client that knows nothing of our broker |
//! | [`report`] | what a run leaves behind: table, report.json, .hlog files, one offline page |
//! | [`address`] | where a broker is, as people type it |
//! | [`security`] | TLS and SASL, as people say them |
//! | [`admin`] | asking a running broker's admin endpoint |
//! | [`exit`] | exit codes, and which error has which |
//! | [`paint`] | verdicts in colour, where the terminal has it |
//! | [`places`] | where reports, data and noise floors go when nobody says |
//! | `process` | processes that the lab starts: signals, ends, last words |
//! | `scratch` | temporary data directories and their cleanup |
//! | [`stop`] | the wish to stop: Ctrl-C and SIGTERM |
//! | [`text`] | text files and input, however they were saved |
//!
//! The lab is a client: it starts brokers as processes and knows them by Kafka's frames and the admin endpoint. Of the house it
//! imports `auth`, `wire`, `engine::record` and `engine::base`. The commands of every day in `tools` share its client.

pub mod address;
pub mod admin;
pub mod bench;
pub mod compare;
pub mod exit;
pub mod floors;
pub mod load;
pub mod paint;
pub mod places;
mod process;
pub mod report;
mod scratch;
pub mod security;
pub mod stop;
pub mod text;
pub mod versus;
