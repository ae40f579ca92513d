//! The third door: connections to other brokers of the cluster.
//!
//! `server` opens it onto TCP, `sim` onto connections that are refused, stall and break from a seed. One contract suite
//! (`sim::contract`) runs against both.

use std::fmt;

use smallvec::SmallVec;

/// A payload spread over several buffers, which stay valid for the lifetime of this value.
pub trait Pieces {
    /// Returns the buffers in order. Every call must return the same ones.
    fn pieces(&self) -> SmallVec<[&[u8]; 32]>;
}

/// Where connections to other brokers begin and come in, on one core.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Network: Clone + 'static {
    /// A connection.
    type Link: Link;

    /// Connects to the port where another broker takes connections of brokers. This may take as long as it likes: who waits
    /// for it gives up.
    ///
    /// # Errors
    /// [`LinkError::Unreachable`].
    async fn dial(&self, to: &Address) -> Result<Self::Link, LinkError>;

    /// The next connection that somebody dialled, whoever that is.
    async fn accept(&self) -> Self::Link;
}

/// A connection: frames in order in both directions, each whole or not at all. It loses nothing but its end. Dropping it
/// ends it; what was sent before still arrives, unless the machine or the network fails.
///
/// One task may wait to receive while another sends, no more.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Link: 'static {
    /// A connection on its way to another core of this broker.
    type Moving: Send + 'static;

    /// Goes on with a connection that another core began, from where that one left off.
    fn adopt(moving: Self::Moving) -> Self;

    /// The connection for another core. Nobody waits for it here any more.
    ///
    /// # Errors
    /// [`LinkError::Ended`] also where there is no descriptor left.
    fn hand_over(self) -> Result<Self::Moving, LinkError>;

    /// Who is at the other end, for the log.
    fn peer(&self) -> String;

    /// Sends one frame, whose parts follow each other, from where they lie. Ends when they may be given back; the frame is
    /// on its way then. A peer that takes nothing holds this up for ever: given up half-way, the connection ends.
    ///
    /// # Errors
    /// [`LinkError::Ended`].
    async fn send(&self, frame: &[&[u8]]) -> Result<(), LinkError>;

    /// Like [`Link::send`], but the link may keep `body` after the call to send it without copying. If the link is
    /// dropped before the peer has received this frame, all undelivered frames may be lost.
    ///
    /// # Errors
    /// [`LinkError::Ended`].
    async fn send_shared(&self, header: &[u8], body: impl Pieces + Clone + 'static) -> Result<(), LinkError> {
        let mut frame = body.pieces();
        frame.insert(0, header);
        self.send(&frame).await
    }

    /// The next frame. Its memory grows as its bytes come. Given up, it has taken nothing.
    ///
    /// # Errors
    /// [`LinkError::Ended`] behind the last frame; [`LinkError::TooLong`] before one of more than `bytes_max` bytes, and from
    /// then on.
    async fn receive(&self, bytes_max: usize) -> Result<Vec<u8>, LinkError>;
}

/// Where a broker takes connections of others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Address {
    /// A host name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Why there is no connection, or none any more.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    /// Nobody takes connections there, or the way there is cut.
    #[error("the broker cannot be reached ({0})")]
    Unreachable(String),
    /// The other side ended it, or the way there was cut.
    #[error("the connection was closed")]
    Ended,
    /// The other side announces a frame longer than it may send: this many bytes.
    #[error("a frame of {0} bytes exceeds the size limit")]
    TooLong(u32),
}
