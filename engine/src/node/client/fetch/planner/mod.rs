//! [`FetchPlanner`](state::FetchPlanner) plans and executes the reads of a fetch, on this core or on others.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `FetchPlanner` |
//! | `types` | the request and result of a partition read, and the buffers lent to other cores |
//! | `read` | reads locally, or borrows buffers from the core that hosts the partitions |
//! | `collect` | which batches are sent from the log's buffers and which are copied |
//! | `target` | the state of one partition during a fetch |
//! | `plan` | the read order and the byte budget |
//! | `log_ends`, `feed` | the ends of the logs that this core's consumers read; their updates from other cores |
//! | `peek` | how much data a partition has |
//! | `charge` | counting the state of fetches in the memory budget |
//! | `retained` | keeping a connection's state between fetches, and freeing it when they stop |
//! | `execute` | deciding whether a fetch is ready, and reading in rounds |
//! | `reserve` | reserving memory for a response, with a deadline |
//! | `times` | lookups by timestamp, which fail rather than pass over corrupt records |
//! | `selective` | keeping, copying and lending the batches that a share fetch has acquired |

pub(crate) mod charge;
pub(crate) mod collect;
mod execute;
mod feed;
pub(crate) mod log_ends;
mod peek;
pub(crate) mod plan;
pub(crate) mod read;
mod reserve;
pub(crate) mod retained;
pub(crate) mod selective;
pub(crate) mod state;
pub(crate) mod target;
mod times;
pub(crate) mod types;
