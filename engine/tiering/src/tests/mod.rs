//! Tests with an in-memory store and virtual time.

mod catching_up;
mod executor;
mod failures;
mod fixture;
mod format;
mod lookups;
mod memory;
mod read_ahead;
mod retention;
mod store;
