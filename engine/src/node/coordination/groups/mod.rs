//! Consumer groups. Their [coordinators](crate::node::coordination::coordinators) run on the cores that lead the partitions of
//! `__consumer_offsets`.
//!
//! | file | responsibility |
//! |---|---|
//! | `machine` | adapts the group coordinator to the coordinator runtime |
//! | `run` | offset and group queries, transaction markers and topic deletion |
//! | `lag` | consumer group lag for metrics |
//! | `lag_report` | the results of a lag computation |
//! | `lag_selection` | the committed offsets that fit into one lag computation |
//! | `members` | group members for the admin pages |

pub(crate) mod lag;
pub(crate) mod lag_report;
mod lag_selection;
mod machine;
pub(crate) mod members;
pub(crate) mod run;
