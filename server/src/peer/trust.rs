//! Verifies the certificate of a connected broker again after the trust store or the revocation lists have changed.

use std::cell::Cell;
use std::sync::Arc;

use auth::rustls;

use crate::net::socket::AnySocket;
use crate::tls::ReloadableTls;

/// The trust in the broker at the other end of one TLS connection.
#[derive(Debug)]
pub(super) struct PeerTrust {
    keys: Arc<ReloadableTls>,
    /// The last generation of `keys` that accepted the peer. It starts at 0, because the handshake may have begun with
    /// the previous files.
    generation: Cell<u64>,
}

impl PeerTrust {
    pub(super) fn new(keys: Arc<ReloadableTls>) -> PeerTrust {
        PeerTrust { keys, generation: Cell::new(0) }
    }

    /// Verifies the peer of a completed handshake, unless the current files have already accepted it.
    ///
    /// # Errors
    /// If its certificate is revoked or no longer trusted.
    pub(super) fn verify(&self, socket: &AnySocket) -> Result<(), rustls::Error> {
        if self.keys.generation() == self.generation.get() {
            return Ok(());
        }

        // The client verifier also suits a dialled broker, which presents the same certificate in both roles.
        let Some(trust) = self.keys.client_trust() else { return Ok(()) };
        trust.verify(&socket.peer().ok_or(rustls::Error::NoCertificatesPresented)?)?;
        self.generation.set(trust.generation);
        Ok(())
    }
}
