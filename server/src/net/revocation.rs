//! Closes the connections whose client certificate was revoked or removed from the trust store.

use std::rc::Rc;

use runtime::executor::sleep;

use super::Net;
use super::listener::ListenerTls;
use crate::runtime::{CloseReason, TIMEOUT_CHECK_INTERVAL, begin_work, connection_log, fair};
use crate::tls::ClientTrust;

impl Net {
    /// Verifies the certificates of open connections again after their listener's files have changed. Runs until its
    /// task is cancelled, unless no listener asks for certificates.
    pub async fn run_certificate_checks(self: Rc<Self>, listeners: Vec<Option<ListenerTls>>) {
        let client_trust = |tls: &Option<ListenerTls>| tls.as_ref()?.keys.client_trust();
        while listeners.iter().any(|tls| client_trust(tls).is_some()) {
            sleep(TIMEOUT_CHECK_INTERVAL).await;

            for (listener, tls) in listeners.iter().enumerate() {
                if let Some(trust) = client_trust(tls).filter(|trust| trust.generation > 0) {
                    self.check_certificates(listener, &trust).await;
                }
            }
        }
    }

    /// Verifies each connection once per generation. That includes new connections, whose handshake may have begun with
    /// the previous files.
    async fn check_certificates(&self, listener: usize, trust: &ClientTrust) {
        let mut unchecked = Vec::new();
        for (_, conn) in self.conns.borrow().iter() {
            if conn.client.listener == listener && conn.trust_generation.get() < trust.generation {
                unchecked.push(conn.clone());
            }
        }

        for conn in unchecked {
            let work = begin_work();
            let peer = conn.socket.peer().filter(|_| !conn.is_closed());

            // A new connection without a certificate may still be in its handshake.
            if peer.is_some() || conn.marks.new_since.get().is_none() {
                conn.trust_generation.set(trust.generation);
            }
            if let Some(Err(error)) = peer.map(|peer| trust.verify(&peer)) {
                connection_log::certificate_revoked(conn.client.peer, &error);
                conn.close_now(CloseReason::Revoked);
            }
            fair(work).await;
        }
    }
}
