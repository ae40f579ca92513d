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
mod reload;
mod session;

pub use files::KeyLoadError;
pub use issuer::issuer_keys;
pub use reload::{ClientTrust, ReloadCheck, ReloadThread, ReloadableTls, TlsPeers, on_change, watch};
pub use session::{PeerCertificates, TlsSession};
