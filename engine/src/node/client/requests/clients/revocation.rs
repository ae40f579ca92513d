//! Closes the connections whose SASL credential has been revoked, and with them their waiting requests.
//!
//! A deletion closes them while the core applies it. A later metadata change, such as the removal of a deny ACL,
//! therefore never applies to them. Token expiry and the keys of an OAuth issuer are not metadata changes, and are
//! polled.

use std::rc::Rc;
use std::time::Duration;

use auth::token::KeySet;
use base::io::Runtime;
use metadata::Image;
use metadata::security::ClientIdentity;

use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::revocable::AuthenticatedSession;
use crate::node::context::measure::counters::CloseReason;
use crate::node::core::Core;

/// The same interval at which key files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Arranges for a connection to be closed when its credential is revoked, or closes it if that has happened.
    pub(in crate::node) fn watch_credential(
        &self,
        caller: &Rc<ClientIdentity>,
        listener: usize,
        out: &Rc<Outbox<RecordBytes<R>>>,
    ) {
        if caller.credential.is_none() {
            return;
        }

        if is_revoked(caller, self.catalog().image(), &self.node.clients.keys(listener), self.now().wall.0) {
            self.close_revoked(caller, out);
        } else {
            self.revocable.insert(out, AuthenticatedSession { caller: caller.clone(), listener });
        }
    }

    /// Closes the connections of the credentials that were removed since the `old` metadata.
    pub(in crate::node) fn apply_revocations(&self, old: &Image) {
        let catalog = self.catalog();
        let new = catalog.image();

        // Successive images share a map until it changes.
        if !std::ptr::eq(old.credentials(), new.credentials()) || !std::ptr::eq(old.tokens(), new.tokens()) {
            self.close_all_revoked();
        }
    }

    /// Periodically closes the connections of expired tokens and withdrawn keys. Runs until its task is cancelled.
    pub(in crate::node) async fn poll_revocations(self: Rc<Self>) {
        loop {
            self.runtime.sleep(POLL_INTERVAL).await;
            self.close_all_revoked();
        }
    }

    fn close_all_revoked(&self) {
        let catalog = self.catalog();
        let now_ms = self.now().wall.0;
        let listeners = 0..self.node.settings.security.listeners.len();
        let keys: Vec<_> = listeners.map(|listener| self.node.clients.keys(listener)).collect();

        let revoked = self.revocable.take_revoked(|session| {
            is_revoked(&session.caller, catalog.image(), &keys[session.listener], now_ms)
        });
        for (caller, out) in revoked {
            self.close_revoked(&caller, &out);
        }
    }

    fn close_revoked(&self, caller: &ClientIdentity, out: &Outbox<RecordBytes<R>>) {
        self.audit.refused(
            self.now(),
            caller,
            "closed a connection",
            "its credential was revoked or has expired",
        );
        out.close(CloseReason::Revoked);
    }
}

fn is_revoked(caller: &ClientIdentity, image: &Image, keys: &KeySet, now_ms: i64) -> bool {
    let Some(credential) = &caller.credential else { return false };
    credential.is_revoked_in(image, now_ms) || credential.is_withdrawn_from(keys)
}
