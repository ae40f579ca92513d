//! Renders the documents of the [`report`] crate as HTML, as text for a terminal and as Markdown. Every output takes
//! its values from the same document, so they always agree.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`page`] | Self-contained HTML pages |
//! | [`summary`], `lines`, [`live`] | A run's summary and progress bar |
//! | [`answer`] | The first sentence of a run's page and summary |
//! | [`cluster`], `faults`, `groups` | The text on replication, faults and consumer groups |
//! | [`compare`] | Comparisons as text and Markdown |
//! | [`save`] | Saves results together with their pages |
//!
//! The `sample-reports` feature saves synthetic experiments for tests and the `sample_report` example.

#[cfg(not(test))]
#[macro_use]
extern crate text;

pub mod answer;
pub mod cluster;
pub mod compare;
mod faults;
mod groups;
mod lines;
pub mod live;
pub mod page;
#[cfg(feature = "sample-reports")]
pub mod sample;
pub mod save;
pub mod summary;
#[cfg(test)]
mod tests;
