//! Code that most handlers use.
//!
//! `call` holds the request context, the connection state and the errors that close a connection. `auth_gate`, `permit` and
//! `throttle` enforce authentication, authorization and quotas. `internal_topics` creates internal topics on first use,
//! `partition_lookup` resolves the partitions in a request, and `operations` builds the authorized-operations bit fields.
//! `stepped_change` and `incremental_response` divide the work of wide requests, and `leader_change` drains the leaders
//! that a request replaces.

pub(crate) mod auth_gate;
pub(crate) mod call;
pub(crate) mod incremental_response;
pub(crate) mod internal_topics;
pub(crate) mod leader_change;
pub(crate) mod operations;
pub(crate) mod partition_lookup;
pub(crate) mod permit;
pub(crate) mod stepped_change;
pub(crate) mod throttle;
