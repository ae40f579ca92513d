//! Per-core metrics.
//!
//! | file | responsibility |
//! |---|---|
//! | `counters` | event counters and the reasons for closed connections |
//! | `stages` | latency histograms for the stages of a request |

pub(crate) mod counters;
pub(crate) mod stages;
