//! Consumer groups, share groups and transactions.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `coordinators` | `CoordinatorRuntime` | Runs coordinator state machines on the partitions of internal topics |
//! | `groups` | `Groups` | Consumer groups, and the coordinator's side of share groups |
//! | `share_state_client` | `ShareStateClient` | Sends a share leader's state to the group's coordinator, which stores it |
//! | `dead_letters` | `DeadLetterWriter` | The dead-letter topics of share groups |
//! | `share_leader` | `ShareLeader` | The record locks and acknowledgements of share groups, at the partition's leader |
//! | `share_fetch_sessions` | `ShareFetchSessions` | The partitions that each member fetches from this broker (KIP-932) |
//! | `transactions` | `MarkerWriter`, `Transactions` | Transaction markers, routing and verification |

pub(super) mod coordinators;
pub(super) mod dead_letters;
pub(super) mod groups;
pub(super) mod share_fetch_sessions;
pub(super) mod share_leader;
pub(super) mod share_state_client;
pub(super) mod transactions;
