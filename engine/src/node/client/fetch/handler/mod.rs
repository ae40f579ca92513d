//! The handler of Fetch requests.
//!
//! | File | Responsibility |
//! |---|---|
//! | `serve` | The steps of a request |
//! | `resolve` | Resolves and authorizes its partitions |
//! | `session_use` | Opens, updates and closes its fetch session, and charges its memory |
//! | `wait` | Waits for data |
//! | `read_replica` | Rack-aware replica selection |
//! | `response` | Encodes the response |
//! | `affinity` | Migrates a consumer's connection to the core that owns its partitions |

pub(crate) mod affinity;
pub(crate) mod read_replica;
pub(crate) mod resolve;
pub(crate) mod response;
pub(crate) mod serve;
pub(crate) mod session_use;
mod wait;
