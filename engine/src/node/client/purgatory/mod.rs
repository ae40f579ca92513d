//! Delayed requests, as in Kafka's purgatory: produces wait for durability or replication, and share
//! fetches wait for records.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `Purgatory` |
//! | `delayed` | which requests wait for each partition's high watermark, and which are ready |
//! | `produce` | the state of a produce request that awaits acknowledgement |
//! | `acknowledge` | completes produce requests after each commit |
//! | `fetch` | wakes share fetches, and fetches that have no watches of their own |

mod acknowledge;
pub(crate) mod delayed;
pub(crate) mod fetch;
pub(crate) mod produce;
pub(crate) mod state;
