//! Self-contained HTML reports that need no network access. Scripts only add controls, never content.
//!
//! | File | Purpose |
//! |---|---|
//! | `run` | The page for a single run |
//! | `comparison` | The page for an A/B comparison |
//! | `overlay`, `trend`, their `_chart` files, `listing` | The pages for any number of runs and for `report trend` |
//! | `index` | The page for `report index` |
//! | `versus`, `versus_row` | The page for `bench versus` |
//! | `load_curve` | The page for `bench search` and `bench curve` |
//! | `capacity`, `rate_histograms`, `budget` | The page that compares searches and curves |
//! | `rate_chart`, `rate_table` | Charts and tables by rate, shared by those two pages |
//! | `ratios` | The ratio chart and table shared by the comparison and versus pages |
//! | `shell` | The enclosing HTML document, its first screen, folds and size limit |
//! | `controls.js`, `zoom.js`, `export.js` | Unfolding, reloading, zoom, and CSV and SVG export on every page |
//! | `overlay_timeline`, `interval_values` | Several runs on one time axis, and the values per interval |
//! | `header`, `facts`, `cluster`, `remote`, `hosts`, `generator`, `groups`, `transactions`, `floors`, `stages`, `disk`, `profile`, `warm` | Page sections |
//! | `breakdown`, `distribution`, `events` | Latency per broker and partition, the distribution chart, and timeline events |
//! | `attribution` | The sections on the worst intervals and on container limits |
//! | `axis`, `frame` | Chart scales, ticks and plot area |
//! | `curve`, `timeline`, `broker_events`, `heatmap`, `forest`, `slots`, `spread` | SVG charts |
//! | `table`, `stacked` | Tables, and their layout for narrow screens |
//! | `html` | Escaping, and `<data>` elements that carry a value's JSON key |
//!
//! Numbers come from the JSON document; only charts read histograms. Each section is a function that returns HTML, or
//! an empty string if it has nothing to show.

mod attribution;
mod axis;
mod breakdown;
mod broker_events;
mod budget;
mod capacity;
mod cluster;
mod comparison;
mod curve;
mod disk;
mod distribution;
mod events;
mod facts;
mod faults;
mod floors;
mod forest;
mod frame;
mod generator;
mod groups;
mod header;
mod heatmap;
mod hosts;
mod html;
mod index;
mod interval_values;
mod listing;
mod load_curve;
mod overlay;
mod overlay_chart;
mod overlay_timeline;
mod profile;
mod rate_chart;
mod rate_histograms;
mod rate_table;
mod ratios;
mod remote;
mod run;
mod shell;
mod slots;
mod spread;
mod stacked;
mod stages;
mod table;
mod timeline;
mod transactions;
mod trend;
mod trend_chart;
mod versus;
mod versus_row;
mod warm;

use std::path::Path;

use crate::compare::runs::RunSet;
use crate::compare::verdict::ComparisonDocument;
use crate::report::Run;
use crate::report::curve::CurveDocument;

pub use capacity::page as capacity;
pub(super) use comparison::badge as comparison_badge;
pub(crate) use index::INDEX_SIGNATURE;
pub use index::page as index;
pub use overlay::page as overlay;
pub(crate) use run::starting;
pub use shell::{PAGE_BYTES_MAX, while_running};
pub use trend::page as trend;

/// Renders the HTML page of a run.
pub fn page(run: &Run) -> String {
    run::page(run)
}

/// Renders the HTML page of a comparison. Its links to the runs are relative to the directory `here`.
pub fn comparison(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    comparison::page(document, a, b, here)
}

/// Renders the HTML page of a search or a latency-versus-load curve.
pub fn curve(document: &CurveDocument) -> String {
    load_curve::page(document)
}

/// Renders the HTML page of a `bench versus` comparison. Samples are read from the run directories in `dir`.
pub fn versus(document: &crate::versus::VersusReport, dir: &Path) -> String {
    versus::page(document, dir)
}
