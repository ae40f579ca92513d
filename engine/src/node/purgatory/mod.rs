//! Delayed requests, as in Kafka's purgatory: produces wait for durability or replication, and fetches
//! wait for records.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `Purgatory` |
//! | `delayed` | which requests wait for each partition's high watermark, and which are ready |
//! | `produce` | the state of a produce request that awaits acknowledgement |
//! | `acknowledge` | completes produce requests after each commit |
//! | `fetch` | registers a delayed fetch with the cores that host its partitions |

mod acknowledge;
pub(crate) mod delayed;
pub(crate) mod fetch;
pub(crate) mod produce;
pub(crate) mod state;
