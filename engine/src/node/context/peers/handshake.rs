//! Runs both sides of the inter-broker handshake over a new connection.

use base::io::{Address, Link, LinkError, Network};
use base::{Instant, LogRateLimiter};
use cluster::peer::{
    AcceptingBroker, ConnectingBroker, ForeignProtocol, HANDSHAKE_BYTES_MAX, HandshakeError,
    HandshakeOutcome, HandshakeRefusal, InboundHandshake, LocalBroker, OutboundHandshake, Secret,
    WINDOW_BYTES,
};

/// The reason that a connection to another broker could not be established.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum PeerConnectError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("the connection or handshake timed out")]
    TimedOut,
    #[error(
        "no response after the handshake: unless that broker is starting or stopping, check it for a hung shard and the network for an MTU mismatch"
    )]
    Unconfirmed,
}

/// Connects to a broker and runs the handshake. Returns the connection and the remote broker's identity.
pub(crate) async fn initiate_handshake<N: Network>(
    network: &N,
    address: &Address,
    mut initiator: OutboundHandshake,
) -> Result<(N::Link, AcceptingBroker), PeerConnectError> {
    let link = network.dial(address).await?;
    let check_frame = |frame: Result<Vec<u8>, LinkError>| match frame {
        // A listener that speaks another protocol typically closes the connection, or sends bytes that look like an
        // oversized frame.
        Err(LinkError::Ended | LinkError::TooLong(_)) => {
            Err(PeerConnectError::Handshake(HandshakeError::NotABroker))
        }
        frame => Ok(frame?),
    };
    let hello = initiator.hello(&check_frame(link.receive(HANDSHAKE_BYTES_MAX).await)?)?;
    link.send(&[&hello]).await?;
    let remote = initiator.finish(&check_frame(link.receive(HANDSHAKE_BYTES_MAX).await)?)?;
    Ok((link, remote))
}

/// Runs the accepting side of the handshake, and returns the peer if it is admitted. `screen` is called for peers that
/// know the secret, including those of another cluster, and may return a reason to refuse them.
pub(crate) async fn accept_handshake(
    link: &impl Link,
    acceptor: InboundHandshake,
    (identity, secret): (&LocalBroker, &Secret),
    screen: impl AsyncFnOnce(&ConnectingBroker) -> Option<HandshakeRefusal>,
    log_limiter: &LogRateLimiter,
    now: Instant,
) -> Option<ConnectingBroker> {
    link.send(&[&acceptor.challenge()]).await.ok()?;
    let outcome = match link.receive(HANDSHAKE_BYTES_MAX).await {
        Ok(frame) => acceptor.respond(&frame, identity, secret, WINDOW_BYTES as u32),
        Err(LinkError::TooLong(length)) => {
            HandshakeOutcome::NotABroker(ForeignProtocol::from_length_prefix(length.to_be_bytes()))
        }
        // Port probes, such as TCP health checks, are not worth logging.
        Err(_) => return None,
    };
    let refusal = match &outcome {
        HandshakeOutcome::Welcome(peer, _)
        | HandshakeOutcome::Refuse(peer, HandshakeRefusal::ClusterMismatch(_), _) => {
            screen(peer).await.map(|reason| HandshakeOutcome::refuse(*peer, reason))
        }
        _ => None,
    };
    match refusal.unwrap_or(outcome) {
        HandshakeOutcome::Welcome(peer, frame) => link.send(&[&frame]).await.ok().map(|()| peer),
        HandshakeOutcome::Refuse(peer, reason, frame) => {
            if reason != HandshakeRefusal::Starting
                && let Some(suppressed) = log_limiter.admit_reason(reason.to_string(), now)
            {
                let from = link.peer();
                tracing::warn!(
                    broker = peer.node.0,
                    from,
                    suppressed,
                    "refused a connection from another broker: {reason}"
                );
            }
            let _ = link.send(&[&frame]).await;
            // Wait for the peer to read the refusal and close the connection.
            let _ = link.receive(0).await;
            None
        }
        HandshakeOutcome::NotABroker(error) => {
            if let Some(suppressed) = log_limiter.admit_reason(error.to_string(), now) {
                let from = link.peer();
                tracing::warn!(from, suppressed, "closed a connection at interbroker.listen: {error}");
            }
            None
        }
    }
}
