//! Runs both sides of the inter-broker handshake over a new connection.

use crate::base::{Instant, LogRateLimiter};
use crate::io::{Address, Link, LinkError, Network};
use crate::peer::{
    Answer, Answering, Dialling, GREETING_BYTES_MAX, GreetError, Guest, Host, Myself, Refusal, Secret,
    Stranger, WINDOW_BYTES,
};

/// The reason that a connection to another broker could not be established.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Away {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Greeting(#[from] GreetError),
    #[error("the connection or handshake timed out")]
    Late,
}

/// Connects to a broker and runs the handshake. Returns the connection and the remote broker's identity.
pub(crate) async fn greet<N: Network>(
    network: &N,
    address: &Address,
    mut initiator: Dialling,
) -> Result<(N::Link, Host), Away> {
    let link = network.dial(address).await?;
    let check_frame = |frame: Result<Vec<u8>, LinkError>| match frame {
        // This is how a listener for another protocol reacts.
        Err(LinkError::Ended | LinkError::TooLong(_)) => Err(Away::Greeting(GreetError::Stranger)),
        frame => Ok(frame?),
    };
    let hello = initiator.hello(&check_frame(link.receive(GREETING_BYTES_MAX).await)?)?;
    link.send(&[&hello]).await?;
    let remote = initiator.answered(&check_frame(link.receive(GREETING_BYTES_MAX).await)?)?;
    Ok((link, remote))
}

/// Runs the accepting side of the handshake, and returns the peer if it is admitted. `screen` is called for peers that
/// know the secret, including those of another cluster, and may return a reason to refuse them.
pub(crate) async fn answer(
    link: &impl Link,
    acceptor: Answering,
    (identity, secret): (&Myself, &Secret),
    screen: impl AsyncFnOnce(&Guest) -> Option<Refusal>,
    log_limiter: &LogRateLimiter,
    now: Instant,
) -> Option<Guest> {
    link.send(&[&acceptor.challenge()]).await.ok()?;
    let outcome = match link.receive(GREETING_BYTES_MAX).await {
        Ok(frame) => acceptor.answer(&frame, identity, secret, WINDOW_BYTES as u32),
        Err(LinkError::TooLong(length)) => Answer::Stranger(Stranger::of_length(length.to_be_bytes())),
        // Port probes, such as TCP health checks, are not worth logging.
        Err(_) => return None,
    };
    let refusal = match &outcome {
        Answer::Welcome(peer, _) | Answer::Refuse(peer, Refusal::Cluster(_), _) => {
            screen(peer).await.map(|reason| Answer::refuse(*peer, reason))
        }
        _ => None,
    };
    match refusal.unwrap_or(outcome) {
        Answer::Welcome(peer, frame) => link.send(&[&frame]).await.ok().map(|()| peer),
        Answer::Refuse(peer, reason, frame) => {
            if reason != Refusal::Starting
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
        Answer::Stranger(error) => {
            if let Some(suppressed) = log_limiter.admit_reason(error.to_string(), now) {
                let from = link.peer();
                tracing::warn!(from, suppressed, "closed a connection at interbroker.listen: {error}");
            }
            None
        }
    }
}
