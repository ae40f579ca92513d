//! The socket-independent part of a client connection: response ordering and memory limits.
//!
//! | File | Responsibility |
//! |---|---|
//! | `client` | client identity, and the trait that processes request frames |
//! | `outbox` | the queue that sends a connection's responses in request order |
//! | `reply` | one encoded response frame |
//! | `shared_reply` | responses that zero-copy sends keep alive |
//! | `part` | one contiguous byte range of a response |
//! | `piece` | record bytes in a response, usually sent without copying |
//! | `buffers` | buffer pools and their memory budget |
//! | `leases` | budgets for the record bytes that unsent responses hold |
//! | `slots` | the number of connections on each core |

pub(crate) mod buffers;
pub(crate) mod client;
pub(crate) mod leases;
pub(crate) mod outbox;
pub(crate) mod part;
pub(crate) mod piece;
pub(crate) mod reply;
mod shared_reply;
pub(crate) mod slots;
