//! Draws conclusions from a [`RunReport`](crate::RunReport), so that a saved run is assessed like a new one.
//!
//! | File | Purpose |
//! |---|---|
//! | [`validity`], `status` | Whether the run is valid, and why not |
//! | [`facts`] | The typed facts for [`judge`](crate::judge) |
//! | [`judgement`], [`badges`] | The run's problems, exit code and status labels |
//! | [`limited_by`], `saturation`, `slowest_leader`, `throttling` | The part that limited the run |
//! | [`question`] | What the user wanted to learn from the run |
//! | `drain_source` | Where a drained backlog was read from |
//! | [`suggestion`], `shard_advice` | The commands and settings to try next |

pub mod badges;
mod drain_source;
pub mod facts;
pub mod judgement;
pub mod limited_by;
pub mod question;
mod saturation;
mod shard_advice;
mod slowest_leader;
mod status;
pub mod suggestion;
mod throttling;
pub mod validity;
