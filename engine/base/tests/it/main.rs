//! Compares record batches with those of real clients and of the `kafka-protocol` crate.

mod golden_batches;
mod oracle_batches;
