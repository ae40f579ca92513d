//! Protocol-level tests for the items of `docs/internals/guarantees.md` that no other file covers.

mod duplicate_entries;
mod fetching;
mod groups;
mod hostile_groups;
pub(crate) mod member;
mod naming;
mod unsecured;
