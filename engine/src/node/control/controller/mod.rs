//! [`ClusterController`](state::ClusterController) runs the background tasks of the active controller on core 0. It
//! collects the inputs for the decisions in [`cluster::controller`] and commits their records.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `ClusterController` |
//! | `reassignments` | completing a reassignment once its new replicas are in the ISR |
//! | `voters` | adding and replacing voters |
//! | `elections` | electing leaders for leaderless partitions |
//! | `unclean` | unclean leader election |
//! | `log_query` | querying replica logs before an election |

mod elections;
pub(crate) mod log_query;
mod reassignments;
pub(crate) mod state;
pub(crate) mod unclean;
pub(crate) mod voters;
