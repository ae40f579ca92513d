//! The read path: fetches, offset lookups and checksum verification.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `reader` | `LogReader` | Serves fetches and offset lookups, from memory if possible and otherwise from segments |
//! | `segment_reader` | `SegmentReader` | Reads bytes and index entries from segment files, with a page cache and read-ahead |
//! | `verifier` | `SegmentVerifier` | Verifies the batches of a segment and quarantines corrupt ranges |
//! | `fetched` | | Results and errors of partition reads |

pub(super) mod fetched;
pub(super) mod reader;
pub(super) mod segment_reader;
pub(super) mod verifier;
