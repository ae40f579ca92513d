//! Client identity, and the [`Service`] trait through which the network layer delivers request frames.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use auth::sasl::Mechanism;
use base::io::Runtime;
use base::{CoreId, Instant};
use metadata::security::ClientIdentity;

use super::outbox::Outbox;
use super::piece::RecordBytes;
use super::reply::Reply;
use super::slots::ConnectionSlot;
use crate::node::context::measure::counters::CloseReason;
use crate::telemetry::ClientSoftware;

/// The client at the remote end of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Client {
    /// The client's address.
    pub peer: SocketAddr,
    /// The index of the listener that accepted the connection.
    pub listener: usize,
    /// When the connection last migrated from another core.
    pub migrated_at: Option<Instant>,
    /// The client's identity, if it has been established.
    pub identity: Option<AuthenticatedClient>,
    /// The name and version of the client library, if they were recorded before the connection migrated to this core.
    pub software: Option<Arc<ClientSoftware>>,
}

/// A client's identity, established by its TLS certificate or by SASL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthenticatedClient {
    /// The client's principal and address.
    pub caller: ClientIdentity,
    /// The SASL mechanism, if the client authenticated with SASL.
    pub mechanism: Option<Mechanism>,
}

/// A connection that is migrating to another core. It has no outstanding responses.
#[derive(Debug)]
pub struct MigratingConnection<R: Runtime> {
    /// The connection's socket.
    pub socket: R::Socket,
    /// The connected client.
    pub client: Client,
    /// Bytes received but not yet processed: one complete frame and anything after it.
    pub received: Vec<u8>,
    /// The result of [`Service::place`], if this is a new connection on the way to its first core.
    pub placement: Option<ConnectionSlot>,
}

/// The result of passing a request frame to [`Service::handle`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameOutcome {
    /// This core accepted the request. Its response is either queued or will be completed later.
    Accepted,
    /// The request was not processed. The connection should migrate to the given core, which will handle this request
    /// and all later ones.
    MigrateTo(CoreId),
}

/// Processes request frames on behalf of the network layer.
#[expect(async_fn_in_trait, reason = "one thread serves a connection; no future needs Send")]
pub trait Service<R: Runtime>: Clone + 'static {
    /// Per-connection state.
    type Session: 'static;

    /// Applies connection rate limits to a new connection. Returns how long to wait before reading from it, or `None`
    /// if it must be closed.
    fn admit(&self, peer: SocketAddr, listener: usize) -> Option<Duration>;

    /// Creates the state for a new connection, or for one that migrated from another core. Closes the connection if
    /// its credential was revoked during the migration.
    fn open(&self, client: Client, out: &Rc<Outbox<RecordBytes<R>>>) -> Self::Session;

    /// Returns the client's current identity, so that it can be carried over when the connection migrates.
    fn identity(&self, session: &Self::Session) -> Option<AuthenticatedClient>;

    /// Returns the name and version of the client library, so that they can be carried over when the connection
    /// migrates.
    fn software(&self, session: &Self::Session) -> Option<Arc<ClientSoftware>>;

    /// Returns whether the client still has to authenticate. Until it does, stricter size limits and timeouts apply.
    fn is_unauthenticated(&self, session: &Self::Session) -> bool;

    /// Builds the error response to an oversized frame of `len` bytes, of which only the prefix `start` was received.
    /// The caller reads and discards the rest of the frame, and then sends the response. On `None` the caller closes
    /// the connection.
    fn oversized_response(
        &self,
        start: &[u8],
        len: usize,
        out: &Outbox<RecordBytes<R>>,
    ) -> Option<Reply<RecordBytes<R>>>;

    /// Processes one request frame. Unless the request has no response, this reserves an outbox slot and completes it
    /// now or later. The next frame is processed when this returns, so order-sensitive work must be done by then.
    ///
    /// # Errors
    /// Returns the reason to close the connection. Responses in slots that are already reserved are still sent.
    async fn handle(
        &self,
        session: &mut Self::Session,
        frame: &[u8],
        out: &Rc<Outbox<RecordBytes<R>>>,
    ) -> Result<FrameOutcome, CloseReason>;

    /// Chooses the core for a new connection, or returns `None` to keep it here. Hold the slot until the connection is
    /// open on that core, so that a burst of connections does not all go to the same one.
    fn place(&self, listener: usize) -> Option<ConnectionSlot>;

    /// Migrates a connection to core `to`.
    fn send(&self, to: CoreId, connection: MigratingConnection<R>);
}
