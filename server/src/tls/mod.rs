//! TLS sessions, and the key stores, trust stores and token signing keys that the listeners use.
//!
//! | File | Purpose |
//! |---|---|
//! | `session` | The TLS state of one connection, independent of its socket |
//! | `reload` | Reloads keys and certificates when their files change |
//! | `files` | Reads key stores, trust stores and revocation lists |
//! | `issuer` | Reads or fetches the JWKS of an OAuth token issuer |

mod files;
mod issuer;
mod live;
mod session;

pub use files::Unusable;
pub use issuer::issuer_keys;
pub use live::{Live, Look, TlsPeers, Watch, on_change, watch};
pub use session::Session;
