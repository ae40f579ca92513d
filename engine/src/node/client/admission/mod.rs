//! [`ProduceAdmission`](state::ProduceAdmission) holds back produce requests before their batches are
//! appended. A held request stays in its connection's receive buffer, and the connection is not read any further.
//!
//! | file | responsibility |
//! |---|---|
//! | `shared` | the state that all cores of the broker share |
//! | `demand` | which followers or journals a request needs |
//! | `permit` | a request's part of a window, until it is acknowledged |
//! | `state` | when a request proceeds |
//!
//! The rules themselves are in [`cluster::flow`].

pub(crate) mod demand;
pub(crate) mod permit;
pub(crate) mod shared;
pub(crate) mod state;
