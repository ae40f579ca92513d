//! Integration tests of the codec against golden frames and the `kafka-protocol` crate.

mod common;
mod golden;
mod oracle;
mod request_limits;
mod splices;
