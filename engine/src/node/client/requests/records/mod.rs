//! Produce, offset lookups and DeleteRecords.
//!
//! | File | Responsibility |
//! |---|---|
//! | `produce`, `produce_check` | the produce path; batch validation and recompression |
//! | `produce_hold` | what a Produce request waits for before its appends |
//! | `produce_append` | whether a batch is appended, forwarded or rejected |
//! | `produce_remote` | appends on other cores; response timestamps and latency stages |
//! | `produce_hints` | leader hints for batches that were sent to the wrong broker |
//! | `produce_oversized` | the response to a Produce request that is too large to receive |

pub(crate) mod delete_records;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
mod produce_append;
pub(crate) mod produce_check;
mod produce_hints;
mod produce_hold;
pub(crate) mod produce_oversized;
pub(crate) mod produce_remote;
