//! Damage in segments: looked for, listed, read around, repaired from a copy.
//!
//! | file | decides |
//! |---|---|
//! | `examine` | what a reader met, and what it keeps away from |
//! | `end` | where damage ends |
//! | `scrub` | reads every segment again and again, slowly |
//! | `scrub_state` | how far that has come |
//! | `suspect` | a flush failed: what it should have covered is compared and written anew |
//! | `repair` | damaged records come back from a copy |
//! | `rebuild` | whether a whole log is intact; discards a corrupt one |

pub(super) mod end;
pub(super) mod examine;
mod rebuild;
pub(super) mod repair;
pub(super) mod scrub;
pub(super) mod scrub_state;
pub(super) mod suspect;
