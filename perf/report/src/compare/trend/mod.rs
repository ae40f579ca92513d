//! Runs over time, for `ringlog report trend`.
//!
//! | File | Purpose |
//! |---|---|
//! | [`history`] | Finds and reads the reports below a directory |
//! | [`series`] | Groups comparable runs and builds the JSON document |
//! | [`detector`] | Marks regressions and improvements in one metric |

pub mod detector;
pub mod history;
pub mod series;
