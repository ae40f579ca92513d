//! Comparisons as text for a terminal, and as Markdown.
//!
//! | File | Purpose |
//! |---|---|
//! | [`paired`] | Two sets of runs |
//! | [`overlay`], [`capacity`], [`trend`], [`versus`] | The other kinds of comparison |
//! | `headline`, `series` | The first sentence and the figures that the text and the page share |
//! | [`table`] | The table of compared metrics |
//! | [`writer`] | Headings, tables and notes in either format |

pub mod capacity;
pub(crate) mod headline;
pub mod overlay;
pub mod paired;
pub(crate) mod series;
pub mod table;
pub mod trend;
pub mod versus;
pub mod writer;
