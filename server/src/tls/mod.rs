//! Encryption: what lies between a socket and who reads it, and the files that it needs.
//!
//! | file | what |
//! |---|---|
//! | `session` | one connection's, without its socket: bytes in, bytes out |
//! | `live` | keys and certificates, read again when their files change |
//! | `files` | reads them |
//! | `issuer` | the public keys that sign tokens |

mod files;
mod issuer;
mod live;
mod session;

pub use files::Unusable;
pub use issuer::issuer_keys;
pub use live::{Live, Look, TlsPeers, Watch, on_change, watch};
pub use session::Session;
