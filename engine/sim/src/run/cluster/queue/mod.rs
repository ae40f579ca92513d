//! A share group (KIP-932) that consumes every user topic, and an extra topic whose retention deletes records while
//! they are being consumed.
//!
//! | Module | Purpose |
//! |---|---|
//! | `settings` | the group's settings and topics |
//! | `model` | the deliveries and acknowledgements of one partition, and their invariants |
//! | `member` | heartbeats |
//! | `consumer` | one member's share sessions with one broker |
//! | `outages` | misconfigures the dead-letter topic, and repairs it |
//! | `group` | starts the clients, and checks at the end that no record was skipped |

mod consumer;
mod group;
mod member;
mod model;
mod outages;
mod settings;

pub(super) use group::ShareGroup;
