//! What a node knows of a connection, and what understands its frames.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use auth::sasl::Mechanism;

use super::outbox::Outbox;
use super::reply::Reply;
use crate::base::{CoreId, Instant};
use crate::io::Runtime;
use crate::node::connection::piece::Piece;
use crate::node::measure::counters::Reason;
use crate::security::Who;

/// The other end of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Client {
    /// Where it is.
    pub peer: SocketAddr,
    /// Index of the listener that accepted it.
    pub listener: usize,
    /// When its connection last came from another core.
    pub moved: Option<Instant>,
    /// Who it has proved to be.
    pub known: Option<Known>,
}

/// Who a client has proved to be: by its certificate, or by a login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Known {
    /// Who.
    pub who: Who,
    /// How it logged in.
    pub mechanism: Option<Mechanism>,
}

/// A connection on its way to another core. Nothing that it asked for is unanswered.
#[derive(Debug)]
pub struct Moving<R: Runtime> {
    /// Its socket.
    pub socket: R::Socket,
    /// Its other end.
    pub client: Client,
    /// What was received and not worked on: a whole frame, and what came after it.
    pub received: Vec<u8>,
}

/// What became of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handled {
    /// It is answered, or will be.
    Here,
    /// Nothing: it had better be worked on by that core, with all that follow it.
    BelongsTo(CoreId),
}

/// What understands frames.
#[expect(async_fn_in_trait, reason = "one thread serves a connection; no future needs Send")]
pub trait Service<R: Runtime>: Clone + 'static {
    /// What is remembered of one connection.
    type Session: 'static;

    /// A connection has just come: how long it waits before it is heard. `None`: it is closed, for too many come.
    fn admit(&self, peer: SocketAddr) -> Option<Duration>;

    /// A connection begins, or comes from another core.
    fn open(&self, client: Client) -> Self::Session;

    /// Who the client has proved to be by now: another core opens it as that.
    fn known(&self, session: &Self::Session) -> Option<Known>;

    /// Whether it has yet to log in: strangers may send little, and have little time.
    fn is_stranger(&self, session: &Self::Session) -> bool;

    /// The answer to a frame of `len` bytes, which is above the limit and of which only the beginning is here. It is
    /// sent once the rest has come and was thrown away. `None` if there is none: then the connection is closed.
    fn refusal(&self, start: &[u8], len: usize, out: &Outbox<Piece<R>>) -> Option<Reply<Piece<R>>>;

    /// Works on one frame: reserves a slot, or none if the request has no reply, and completes it
    /// now or later. Returning starts the next frame, so work that must keep its order is done
    /// before.
    ///
    /// # Errors
    /// The reason to close the connection. Replies reserved before still leave.
    async fn handle(
        &self,
        session: &mut Self::Session,
        frame: &[u8],
        out: &Rc<Outbox<Piece<R>>>,
    ) -> Result<Handled, Reason>;

    /// Sends a connection to another core.
    fn send(&self, to: CoreId, moving: Moving<R>);
}
