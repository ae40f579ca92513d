//! The deterministic simulator, which runs the real broker on the simulated machines of `sim-machine` and injects
//! faults.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`node`] | [`SimNode`]: a complete broker on a simulated machine, with Kafka client connections |
//! | `connection` | both ends of a client connection |
//! | [`bucket`] | the object store of tiered storage |
//! | [`client_link`] | a slow link that client connections share |
//! | [`share_session`] | the client side of a share session |
//! | [`tail_consumer`] | a consumer that follows the ends of several logs |
//! | [`replicated_topic`] | three brokers with one topic, for counting what replication costs |
//! | [`quorum`] | simulation of the metadata quorum alone |
//! | [`crowd`] | one real broker among many stubs, for scale measurements |
//! | [`run`] | seeded workloads, crashes and invariant checks |
//!
//! The same seed always produces the same run, including its crashes and lost writes.

pub mod bucket;
pub mod client_link;
mod connection;
pub mod crowd;
pub mod node;
pub mod quorum;
pub mod replicated_topic;
pub mod run;
pub mod share_session;
pub mod tail_consumer;

pub use node::SimNode;
