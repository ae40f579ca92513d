//! Connections to the other brokers of the cluster, over [`crate::io::Network`].
//!
//! | file | decides |
//! |---|---|
//! | `post` | messages to other brokers and from them, bounded at both ends |
//! | `greet` | how two brokers greet each other, from either end |
//! | `dial` | that a connection to a broker is there, and comes back |
//! | `meet` | which brokers there are, and where |
//! | `welcome` | who may come in, and to which core |
//! | `identity` | what happens when two processes claim one broker id |
//! | `talk` | what goes over a connection, and when it counts as dead |
//!
//! Who dials sends messages, who is dialled acknowledges them: two brokers have a connection for each direction. So neither
//! needs to know which of two is the one that counts.

pub(crate) mod dial;
pub(crate) mod greet;
mod identity;
mod meet;
pub(crate) mod post;
pub(crate) mod talk;
pub(crate) mod welcome;
