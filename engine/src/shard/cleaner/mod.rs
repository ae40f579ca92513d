//! The log cleaner: compaction of a core's closed segments (`cleanup.policy=compact`).
//!
//! | File | Purpose |
//! |---|---|
//! | `choose` | the main loop; selects the dirtiest log |
//! | `round` | runs one compaction round on one log |
//! | `rewrite` | reads old segments and writes the retained batches |
//! | `swap` | replaces the old segment files in a crash-safe order |

pub(super) mod choose;
pub(super) mod rewrite;
pub(super) mod round;
pub(super) mod swap;
