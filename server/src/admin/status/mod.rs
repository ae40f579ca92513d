//! The data for the admin pages. Any broker collects it from all brokers over the inter-broker connections.
//!
//! | File | Purpose |
//! |---|---|
//! | `report` | The query and one broker's report, as they are exchanged |
//! | `local` | Builds this broker's report |
//! | `cluster` | Combines the metadata with the reports of all brokers |
//! | `service` | Passes queries from the admin threads to core 0 |

pub(super) mod cluster;
pub(super) mod local;
pub(super) mod report;
pub(super) mod service;
