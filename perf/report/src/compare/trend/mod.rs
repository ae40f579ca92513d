//! Results over time, for `ringlog report trend`.
//!
//! | File | Purpose |
//! |---|---|
//! | [`history`] | Finds and reads the results below a directory |
//! | [`entry`] | Reduces a run, a side of a comparison or a search to its figures |
//! | [`series`] | Groups comparable entries and builds the JSON document |
//! | [`detector`] | Keeps the baseline of one metric, and judges each value against it |

pub mod detector;
pub mod entry;
pub mod history;
pub mod series;
