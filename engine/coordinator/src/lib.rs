//! The state machines of Kafka's coordinators. They take requests and the time, and return responses and records to
//! append. The `engine` crate drives them and performs their I/O.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`budget`] | the memory that all coordinators of a broker may use |
//! | [`group`] | classic, consumer, share and streams groups, and committed offsets |
//! | [`re2`] | the syntax of patterns in requests |
//! | [`share`] | the record locks and delivery counts of share partitions |
//! | [`txn`] | the transaction coordinator |

pub mod budget;
pub mod group;
pub mod re2;
pub mod share;
pub mod txn;
