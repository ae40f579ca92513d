//! The Fetch path. A request descends from `handler` to `planner`, which reads from the shards.
//!
//! | Module | Purpose |
//! |---|---|
//! | `handler` | Decodes the request, waits for `min_bytes` and encodes the response |
//! | `planner` | The byte budget and the reads, on this core or on others. Share fetches and offset lookups use it too. |
//! | `session` | Incremental fetch sessions (KIP-227) |
//! | `session_ids` | Finds the core of a fetch session by its ID, and counts the sessions' memory |

pub(in crate::node) mod handler;
pub(in crate::node) mod planner;
pub(in crate::node) mod session;
pub(in crate::node) mod session_ids;
