//! Message passing between the cores of a broker.
//!
//! | file | responsibility |
//! |---|---|
//! | `message` | message types, queues, priority and backpressure |
//! | `registry` | finding the component that a task addresses |

pub(crate) mod message;
pub(crate) mod registry;
