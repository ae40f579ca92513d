//! Segment corruption: detection, quarantine and repair from another replica.
//!
//! | File | Purpose |
//! |---|---|
//! | `quarantine` | confirms corruption and keeps readers out of corrupt ranges |
//! | `range_end` | finds the end of a corrupt range |
//! | `scrub` | verifies all segments periodically in the background |
//! | `scrub_state` | the scrubber's limits and progress |
//! | `failed_flush` | verifies and rewrites segment data after a failed flush |
//! | `repair` | replaces corrupt batches with those of another replica |
//! | `rebuild` | verifies a whole log, or discards a corrupt one |

pub(super) mod failed_flush;
pub(super) mod quarantine;
pub(super) mod range_end;
mod rebuild;
pub(super) mod repair;
pub(super) mod scrub;
pub(super) mod scrub_state;
