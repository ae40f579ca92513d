//! Self-contained HTML reports that need no network access. Scripts only add controls, never content.
//!
//! | File | Purpose |
//! |---|---|
//! | `run` | The page for a single run |
//! | `layout`, `variants`, `budget` | The one page of all comparisons, and its parts that come from runs |
//! | `series`, `bars` | One metric of every variant, and its bar chart |
//! | `comparison`, `overlay`, `capacity`, `versus`, `versus_row` | Its adapters for pairs, overlays and sweeps, rates, and `bench versus` |
//! | `overlay_chart`, `rate_histograms`, `rate_table`, `listing` | Its histograms and tables |
//! | `trend`, `trend_chart`, `index` | The pages for `report trend` and `report index` |
//! | `ratios` | The ratio chart and table shared by the comparison and versus pages |
//! | `shell` | The enclosing HTML document, its first screen, folds and size limit |
//! | `controls.js`, `zoom.js`, `export.js` | Unfolding, reloading, zoom, and CSV and SVG export on every page |
//! | `overlay_timeline`, `interval_values` | Several runs on one time axis, and the values per interval |
//! | `header`, `facts`, `cluster`, `remote`, `hosts`, `generator`, `groups`, `transactions`, `floors`, `stages`, `disk`, `profile`, `warm` | Page sections |
//! | `breakdown`, `distribution`, `events` | Latency per broker and partition, the distribution chart, and timeline events |
//! | `drain` | The first screen of a run that drains a backlog |
//! | `attribution` | The sections on the worst intervals and on container limits |
//! | `axis`, `frame` | Chart scales, ticks and plot area |
//! | `curve`, `timeline`, `broker_events`, `heatmap`, `forest`, `line_chart`, `spread` | SVG charts |
//! | `table` | Tables, and their layout for narrow screens |
//! | `html` | Common markup, such as the `<data>` elements that carry a value's JSON key |
//!
//! Numbers come from the JSON document; only charts read histograms. Each section is a function that returns
//! [`maud::Markup`], which is empty if it has nothing to show. A `String` is always plain text, except for a whole page.
//!
//! Write an SVG shape as `path {}`. With `path;` it would stay open and swallow the shapes that follow it.

mod attribution;
mod axis;
mod bars;
mod breakdown;
mod broker_events;
mod budget;
mod capacity;
mod cluster;
mod comparison;
mod curve;
mod disk;
mod distribution;
mod drain;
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
mod layout;
mod line_chart;
mod listing;
mod overlay;
mod overlay_chart;
mod overlay_timeline;
mod profile;
mod rate_histograms;
mod rate_table;
mod ratios;
mod remote;
mod run;
mod series;
mod shell;
mod spread;
mod stages;
mod table;
mod timeline;
mod transactions;
mod trend;
mod trend_chart;
mod variants;
mod versus;
mod versus_row;
mod warm;

use std::path::Path;

use crate::compare::runs::RunSet;
use crate::compare::verdict::ComparisonDocument;
use crate::report::Run;
use crate::report::curve::CurveDocument;

pub use capacity::{curve_in, page as capacity};
pub(super) use comparison::badge as comparison_badge;
pub(crate) use index::INDEX_SIGNATURE;
pub use index::page as index;
pub use overlay::{page as overlay, sweep, sweep_by};
pub(crate) use run::starting;
pub use shell::{PAGE_BYTES_MAX, while_running, with_notice};
pub use trend::page as trend;

/// Renders the HTML page of a run.
pub fn page(run: &Run) -> String {
    run::page(run)
}

/// Renders the HTML page of a comparison. Its links to the runs are relative to the directory `here`.
pub fn comparison(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    comparison::page(document, a, b, here)
}

/// Renders the HTML page of a search or a latency-versus-load curve in the current directory.
pub fn curve(document: &CurveDocument) -> String {
    curve_in(document, Path::new(""))
}

/// Renders the HTML page of a `bench versus` comparison. Samples are read from the run directories in `dir`.
pub fn versus(document: &crate::versus::VersusReport, dir: &Path) -> String {
    versus::page(document, dir)
}
