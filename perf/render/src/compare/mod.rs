//! Comparisons as text for a terminal, and as Markdown.
//!
//! | File | Purpose |
//! |---|---|
//! | [`paired`] | Two sets of runs |
//! | [`overlay`], [`capacity`], [`trend`], [`versus`] | The other kinds of comparison |
//! | [`table`] | The table of compared metrics |
//! | [`writer`] | Headings, tables and notes in either format |

pub mod capacity;
pub mod overlay;
pub mod paired;
pub mod table;
pub mod trend;
pub mod versus;
pub mod writer;
