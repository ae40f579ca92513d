//! Reads records for a fetch, from partitions on this core or on another core.
//!
//! | file | responsibility |
//! |---|---|
//! | `types` | the request and result of a partition read, and the buffers lent to other cores |
//! | `read` | reads locally, or borrows buffers from the core that hosts the partitions |
//! | `collect` | which batches are sent from the log's buffers and which are copied |

pub(crate) mod collect;
pub(crate) mod read;
pub(crate) mod types;
