//! Carries a partition leader's share state requests to the group's coordinator, on any core or broker.

pub(in crate::node) mod client;
