//! Kafka clients: their connections and their requests.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `connection` | | Response ordering, timeouts and memory of client connections |
//! | `requests` | | One handler per API key, except Fetch |
//! | `fetch` | `FetchPlanner` | The whole Fetch path |
//! | `admission` | `ProduceAdmission` | Holds back Produce requests while replication is congested |
//! | `purgatory` | `Purgatory` | Delayed Produce and Fetch requests |
//! | `request_items` | | Bounds the working memory of request handlers |
//! | `errors`, `error_versions` | | Kafka error codes, and their replacements for old request versions |
//! | `audit_topic` | | Writes audit events to their topic |

pub(super) mod admission;
pub(super) mod audit_topic;
pub(super) mod connection;
pub(super) mod error_versions;
pub(super) mod errors;
pub(super) mod fetch;
pub(super) mod purgatory;
pub(super) mod request_items;
pub(super) mod requests;
