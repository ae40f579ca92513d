//! The socket-independent part of a client connection: buffering, response ordering, memory limits and timeouts.
//!
//! | File | Responsibility |
//! |---|---|
//! | `client` | client identity, and the trait that processes request frames |
//! | `inbox` | the bytes that are received but not yet consumed |
//! | `outbox` | the queue that sends a connection's responses in request order |
//! | `reply` | one encoded response frame |
//! | `shared_reply` | responses that zero-copy sends keep alive |
//! | `part` | one contiguous byte range of a response |
//! | `piece` | record bytes in a response, usually sent without copying |
//! | `buffers` | buffer pools, and the limit on encoded responses |
//! | `receive_budget` | which request gets receive memory next |
//! | `copy_budget` | which fetch gets memory for copied records next |
//! | `copy_grant` | the memory that one response holds for its copied records |
//! | `memory_share` | one part of a budget, and its queue |
//! | `transfer_rate` | tells fast clients from slow ones |
//! | `socket` | the trait through which responses reach the socket |
//! | `sequence_gaps` | the error for a batch that follows a rejected one |
//! | `forwarded_batches` | the idempotent batches that other cores may still reject |
//! | `backlogged` | the connections to close if unsent responses exhaust their memory |
//! | `revocable` | the connections to close if their credential is revoked |
//! | `leases` | the budget for the log buffers that unsent responses hold |
//! | `timeouts` | when a stalled or idle connection is closed |
//! | `slots` | the number of connections on each core |

mod backlogged;
pub(crate) mod buffers;
pub(crate) mod client;
pub(crate) mod copy_budget;
pub(crate) mod copy_grant;
pub(crate) mod forwarded_batches;
pub(crate) mod inbox;
pub(crate) mod leases;
pub(crate) mod memory_share;
pub(crate) mod outbox;
pub(crate) mod part;
pub(crate) mod piece;
mod receive_budget;
pub(crate) mod reply;
pub(crate) mod revocable;
pub(crate) mod sequence_gaps;
mod shared_reply;
pub(crate) mod slots;
pub(crate) mod socket;
pub(crate) mod timeouts;
pub(in crate::node) mod transfer_rate;
