//! Pages that need no network and no scripts: one run, a comparison, a rival in turns.
//!
//! | file | what |
//! |---|---|
//! | `run` | `index.html` of a run |
//! | `comparison` | two sides of runs |
//! | `versus`, `versus_row` | two brokers in turns |
//! | `load_curve` | one broker under several rates |
//! | `ratios` | two sides held against each other: drawing and table, the same on both pages |
//! | `shell` | what every page begins and ends with, and its size bound |
//! | `header`, `facts`, `cluster`, `transactions`, `floors`, `stages`, `disk`, `profile`, `warm` | sections in words and tables |
//! | `axis`, `frame` | scales, ticks, the plot area |
//! | `curve`, `timeline`, `heatmap`, `forest`, `slots`, `spread` | drawings, SVG made here |
//! | `stacked` | wide tables as a phone shows them |
//! | `html` | escaping, and figures that carry their key and exact value |
//!
//! Figures come from the document that the JSON file holds; only drawings look at histograms. A
//! section is a function that returns its HTML, or nothing when there is nothing to show for it.

mod axis;
mod cluster;
mod comparison;
mod curve;
mod disk;
mod facts;
mod floors;
mod forest;
mod frame;
mod header;
mod heatmap;
mod html;
mod load_curve;
mod marks;
mod profile;
mod ratios;
mod run;
mod shell;
mod slots;
mod spread;
mod stacked;
mod stages;
mod timeline;
mod transactions;
mod versus;
mod versus_row;
mod warm;

use std::path::Path;

use crate::compare::runs::Side;
use crate::compare::verdict::ComparisonDocument;
use crate::report::Run;
use crate::report::curve::CurveDocument;

pub use shell::PAGE_BYTES_MAX;

/// The page of a run.
pub fn page(run: &Run) -> String {
    run::page(run)
}

/// The page of a comparison that will lie in the folder `here`, from where it links to the runs.
pub fn comparison(document: &ComparisonDocument, a: &Side, b: &Side, here: &Path) -> String {
    comparison::page(document, a, b, here)
}

/// The page of a search or of a latency-against-load curve.
pub fn curve(document: &CurveDocument) -> String {
    load_curve::page(document)
}

/// The page of two brokers in turns; samples come from the slots' folders below `dir`.
pub fn versus(document: &crate::versus::Document, dir: &Path) -> String {
    versus::page(document, dir)
}
