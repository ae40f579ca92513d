//! Transactions. Their [coordinators](crate::node::coordination::coordinators) run on the cores that lead the partitions of
//! `__transaction_state`.
//!
//! | file | responsibility |
//! |---|---|
//! | `machine` | adapts the transaction coordinator to the coordinator runtime |
//! | `run` | routes requests to the coordinator's core |
//! | `markers` | writes commit and abort markers to a transaction's partitions |
//! | `admission` | verifies transactional batches with the coordinator before they are appended |
//! | `rpc` | verification with a coordinator on another broker |
//! | `error_codes` | maps coordinator errors to Kafka error codes |

pub(crate) mod admission;
pub(crate) mod error_codes;
mod machine;
pub(crate) mod markers;
pub(crate) mod rpc;
pub(crate) mod run;
