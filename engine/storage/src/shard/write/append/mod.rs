//! Checks batches against producer state, assigns their offsets and adds them to the open frame.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Appender` type, its state and its invariants |
//! | `batch` | The entry points of the append path |
//! | `frame` | The steps that check a batch and add it to the open journal frame |
//! | `outcome` | The results of an append |
//! | `precedence` | Whether replication or a producer gets scarce memory first |
//! | `transactions` | The partition side of transactions: verification, markers and open transactions (KIP-98) |

pub(in crate::shard) mod batch;
mod frame;
pub(in crate::shard) mod outcome;
mod precedence;
pub(in crate::shard) mod state;
pub(in crate::shard) mod transactions;
