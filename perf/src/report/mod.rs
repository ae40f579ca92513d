//! What a run leaves behind: the terminal's table, `report.json`, `.hlog` and `.hgrm` files and
//! one offline page.
//!
//! Invariants: every figure comes from a merged histogram or from bytes over wall clock, never from
//! an average of averages; a percentile that its samples do not carry is refused; each output is
//! made from the same [`json::Document`], so figures cannot differ between them.
//!
//! The main type is [`Run`]: a bench fills it, then calls [`print_summary`] and [`Run::write`].

pub mod calendar;
pub mod cluster;
pub mod command;
pub mod curve;
pub mod data;
pub mod disk;
pub mod floors;
pub(crate) mod folder;
pub mod hlog;
pub mod json;
pub mod live;
pub mod machine;
pub mod page;
pub mod profile;
pub mod quantile;
pub mod run;
pub mod sample;
pub mod stages;
pub mod summary;
pub mod terminal;
pub mod units;
pub mod validity;

pub use live::{Live, LiveSample};
pub use run::Run;
pub use summary::print_summary;
