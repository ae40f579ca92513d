//! The pages that compare runs.
//!
//! | File | Purpose |
//! |---|---|
//! | `layout`, `variants`, `budget` | The one page of all comparisons, and its parts that come from runs |
//! | `comparison`, `overlay`, `capacity`, `versus`, `versus_row` | Its adapters for pairs, overlays and sweeps, rates, and `bench versus` |
//! | `variant_table`, `sweep_chart` | The first table, and the chart of a varied parameter |
//! | `ratios` | The ratio chart and table of paired runs |
//! | `rate_histograms`, `rate_table` | The histograms and the table of each rate |
//! | `trend` | The page for `report trend` |

pub(super) mod budget;
pub(super) mod capacity;
pub(super) mod comparison;
pub(super) mod layout;
pub(super) mod overlay;
pub(super) mod rate_histograms;
pub(super) mod rate_table;
pub(super) mod ratios;
pub(super) mod sweep_chart;
pub(super) mod trend;
pub(super) mod variant_table;
pub(super) mod variants;
pub(super) mod versus;
pub(super) mod versus_row;
