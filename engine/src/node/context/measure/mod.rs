//! Per-core metrics.
//!
//! | file | responsibility |
//! |---|---|
//! | `counters` | event counters and the reasons for closed connections |
//! | `snapshot` | compact copies of the histograms |
//! | `refusal` | the causes by which a follower's refusals are counted |
//! | `stages` | latency histograms for the stages of a request |
//! | `topic_traffic` | client traffic by topic |

pub(crate) mod counters;
pub(crate) mod refusal;
pub(crate) mod snapshot;
pub(crate) mod stages;
pub(crate) mod topic_traffic;
