//! The traits for connections to the other brokers of the cluster.
//!
//! `server` implements them with TCP. `sim` implements them with simulated connections that are refused, stall and
//! break according to a seed. The tests in `sim_machine::contract` run against both.

use std::fmt;

use smallvec::SmallVec;

use super::{Piece, Pieces};

/// Opens and accepts inter-broker connections on one core.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Network: Clone + 'static {
    /// A connection.
    type Link: Link;

    /// Connects to another broker's inter-broker port. There is no timeout, so the caller must apply its own.
    ///
    /// # Errors
    /// [`LinkError::Unreachable`].
    async fn dial(&self, to: &Address) -> Result<Self::Link, LinkError>;

    /// Waits for the next incoming connection. The peer is not authenticated yet.
    async fn accept(&self) -> Self::Link;
}

/// A bidirectional connection that delivers whole frames in order. A frame is lost only if all later frames are lost
/// too.
///
/// Dropping the link closes it. Frames that were already sent still arrive, unless the machine or the network fails.
/// At most one task may receive and one task may send at a time.
#[expect(async_fn_in_trait, reason = "every implementation runs on one thread; no future needs Send")]
pub trait Link: 'static {
    /// A connection that is being transferred to another core of this broker.
    type Moving: Send + 'static;

    /// Resumes a connection that another core handed over, at the position where that core stopped.
    fn adopt(moving: Self::Moving) -> Self;

    /// Detaches the connection so that another core can adopt it. No task on this core may still be waiting on it.
    ///
    /// # Errors
    /// [`LinkError::Ended`] if the connection is closed or the process has run out of file descriptors.
    fn hand_over(self) -> Result<Self::Moving, LinkError>;

    /// Returns a description of the remote peer, for logging.
    fn peer(&self) -> String;

    /// Sends the slices in `frame` as one frame, without first copying them into one buffer. Returns once the frame
    /// is in flight and the slices are no longer needed.
    ///
    /// Waits indefinitely if the peer stops reading. Cancelling a partly sent frame closes the connection.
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
        let mut frame: SmallVec<[&[u8]; 32]> = body.pieces().into_iter().map(Piece::bytes).collect();
        frame.insert(0, header);
        self.send(&frame).await
    }

    /// Receives the next frame, allocating memory as its bytes arrive. Cancelling the call loses no data.
    ///
    /// # Errors
    /// [`LinkError::Ended`] after the last frame. [`LinkError::TooLong`] if the next frame exceeds `bytes_max`, and
    /// on every later call.
    async fn receive(&self, bytes_max: usize) -> Result<Vec<u8>, LinkError>;

    /// Returns a count of the bytes that have arrived, including those of an incomplete frame. Only its changes are
    /// meaningful.
    fn arrived_bytes(&self) -> u64;
}

/// The address at which a broker accepts inter-broker connections.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Address {
    /// A host name or an IP address, without brackets.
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

/// The reason that a connection could not be opened or was closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    /// No process is listening at the address, or the network path is down.
    #[error("the broker cannot be reached ({0})")]
    Unreachable(String),
    /// The peer closed the connection, or the network path failed.
    #[error("the connection was closed")]
    Ended,
    /// The peer announced a frame of this many bytes, which exceeds the limit.
    #[error("a frame of {0} bytes exceeds the size limit")]
    TooLong(u32),
}
