//! Preserves records that may have no other copy, in `set-aside/`. [`crate::log::set_aside`] describes the layout.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SetAside` type and its dependencies |
//! | `tail` | Saves the end of a log before it is truncated |
//! | `steps` | Keeps that copy within the free space |
//! | `segments` | Moves the segments of a replica that is rebuilt, if a copy does not fit |
//! | `replica` | Moves a whole replica |
//! | `entries` | Lists, counts and removes the entries |
//! | `last_batches` | Reads the headers that are compared with the leader's log |

mod entries;
mod last_batches;
mod replica;
mod segments;
pub(in crate::shard) mod state;
mod steps;
mod tail;
