//! Percentiles, the summaries of histograms, and the files that store histograms.

pub mod figures;
pub mod hlog;
pub mod percentile;
pub mod quantile;
