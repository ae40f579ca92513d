//! Message passing between the cores of a broker.
//!
//! | file | responsibility |
//! |---|---|
//! | `message` | message types, outgoing queues and backpressure |
//! | `deliver` | handling of incoming messages; calls to another core |

pub(crate) mod deliver;
pub(crate) mod message;
