//! Compares the log directories with what they should hold.

pub(super) mod start_counter;
