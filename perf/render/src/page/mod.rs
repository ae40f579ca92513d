//! Self-contained HTML reports that need no network access. Scripts only add controls, never content.
//!
//! | Module | Purpose |
//! |---|---|
//! | `run` | The page of a single run |
//! | `compare` | The pages of comparisons, searches and trends |
//! | `index` | The page for `report index` |
//! | `chart` | SVG charts |
//! | `common` | The enclosing document, tables, styles and scripts |
//!
//! Numbers come from the JSON document; only charts read histograms. Each section is a function that returns
//! [`maud::Markup`], which is empty if it has nothing to show. A `String` is always plain text, except for a whole page.

mod chart;
mod common;
mod compare;
mod index;
mod run;

use std::path::Path;

use report::Run;
use report::compare::runs::RunSet;
use report::compare::verdict::ComparisonDocument;
use report::curve::CurveDocument;

pub use common::shell::{Banner, PAGE_BYTES_MAX};
pub use compare::capacity::{curve_in, page as capacity};
pub use compare::overlay::{page as overlay, sweep, sweep_by};
pub use compare::trend::page as trend;
pub use index::INDEX_SIGNATURE;
pub use index::page as index;
pub(crate) use run::layout::starting;

/// Renders the HTML page of a run.
pub fn page(run: &Run) -> String {
    run::layout::page(run, &Banner::None)
}

/// Renders the HTML page of a run that is still going on.
pub(crate) fn interim(run: &Run) -> String {
    run::layout::page(run, &Banner::Running)
}

/// Renders the HTML page of a comparison. Its links to the runs are relative to the directory `here`.
pub fn comparison(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    compare::comparison::page(document, a, b, here)
}

/// Renders the HTML page of a search or a latency-versus-load curve in the current directory.
pub fn curve(document: &CurveDocument) -> String {
    curve_in(document, Path::new(""), &Banner::None)
}

/// Renders the HTML page of a `bench versus` comparison. Samples are read from the run directories in `dir`.
pub fn versus(document: &report::versus::document::VersusReport, dir: &Path, banner: &Banner) -> String {
    compare::versus::page(document, dir, banner)
}
