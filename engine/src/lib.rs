//! The storage engine and the broker's mind.
//!
//! Everything here decides; nothing here touches a clock, a file, a socket, a thread or a random
//! source. Time and input are given. There are three doors: [`io::Disk`] for files, [`io::Runtime`] for tasks, clocks, chance and
//! other cores, [`io::Network`] for other brokers. `store` and `server` open them onto a real machine, `sim` onto one that tears,
//! loses and fails from a seed.

pub mod base;
pub mod config;
pub mod controller;
pub mod fetch;
pub mod group;
pub mod io;
pub mod journal;
pub mod log;
pub mod metadata;
pub mod node;
pub mod partition;
pub mod peer;
pub mod quorum;
pub mod record;
pub mod replica;
pub mod security;
pub mod shard;
pub mod txn;
