//! Consumer groups. Their [coordinators](crate::node::coordinators) run on the cores that lead the partitions of
//! `__consumer_offsets`.
//!
//! | file | responsibility |
//! |---|---|
//! | `machine` | adapts the group coordinator to the coordinator runtime |
//! | `run` | offset and group queries, transaction markers and topic deletion |
//! | `lag` | consumer group lag for metrics |

pub(crate) mod lag;
mod machine;
pub(crate) mod run;
