//! Moves partitions to other cores or other brokers while they stay online.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | a core's pending moves, removals and throttles |
//! | `run` | crash-safe moves between cores, one partition at a time |
//! | `finish` | completing a reassignment once its new replicas are in the ISR |
//! | `remove_replica` | deleting a replica that was reassigned to another broker |
//! | `throttle` | replication throttles for replicas that are catching up |

pub(crate) mod finish;
pub(crate) mod remove_replica;
pub(crate) mod run;
pub(crate) mod state;
pub(crate) mod throttle;
