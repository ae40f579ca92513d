//! The cluster's metadata and membership. Components marked * exist only on core 0.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `bootstrap` | | Finds the cluster, and repairs the metadata before a start |
//! | `status` | `StatusExchange` | Status reports for the admin pages of other brokers |
//! | `quorum` | `MetadataQuorum`*, `QuorumClient` | The Raft voter or observer; metadata changes |
//! | `liveness` | `BrokerLiveness`* | Registration, fencing, disk health and planned leader changes |
//! | `controller` | `ClusterController`* | Leader elections, reassignments and the voter set |
//! | `start_counter` | `StartCounterWriter`* | Advances the counter that reveals stale log directories |

pub(super) mod bootstrap;
pub(super) mod controller;
pub(super) mod liveness;
pub(super) mod quorum;
pub(super) mod start_counter;
pub(super) mod status;
