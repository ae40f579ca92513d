//! Encryption: what lies between a socket and who reads it, and the files that it needs.
//!
//! | file | what |
//! |---|---|
//! | `session` | one connection's, without its socket: bytes in, bytes out |
//! | `live` | keys and certificates, read again when their files change |
//! | `files` | reads them |

mod files;
mod live;
mod session;

pub use files::{Unusable, read_tokens};
pub use live::{Changed, Live, Watch, watch};
pub use session::Session;
