//! Two brokers greet each other over a new connection: both ends of it.

use crate::base::{Instant, LogRateLimiter};
use crate::io::{Address, Link, LinkError, Network};
use crate::peer::{
    Answer, Answering, Dialling, GREETING_BYTES_MAX, GreetError, Guest, Host, Myself, Refusal, Secret,
    Stranger, WINDOW_BYTES,
};

/// Why there is no connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Away {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Greeting(#[from] GreetError),
    #[error("it does not answer in time")]
    Late,
}

/// Dials a broker: the connection, and who is there.
pub(crate) async fn greet<N: Network>(
    network: &N,
    address: &Address,
    mut dialling: Dialling,
) -> Result<(N::Link, Host), Away> {
    let link = network.dial(address).await?;
    let heard = |frame: Result<Vec<u8>, LinkError>| match frame {
        // So does whoever expects another protocol.
        Err(LinkError::Ended | LinkError::TooLong(_)) => Err(Away::Greeting(GreetError::Stranger)),
        frame => Ok(frame?),
    };
    let hello = dialling.hello(&heard(link.receive(GREETING_BYTES_MAX).await)?)?;
    link.send(&[&hello]).await?;
    let host = dialling.answered(&heard(link.receive(GREETING_BYTES_MAX).await)?)?;
    Ok((link, host))
}

/// Runs the accepting side of the handshake, and returns the guest if it is admitted. `screen` sees guests that know the secret,
/// including those of another cluster, and may give a reason to refuse them.
pub(crate) async fn answer(
    link: &impl Link,
    answering: Answering,
    (myself, secret): (&Myself, &Secret),
    screen: impl AsyncFnOnce(&Guest) -> Option<Refusal>,
    log_limiter: &LogRateLimiter,
    now: Instant,
) -> Option<Guest> {
    link.send(&[&answering.challenge()]).await.ok()?;
    let answer = match link.receive(GREETING_BYTES_MAX).await {
        Ok(frame) => answering.answer(&frame, myself, secret, WINDOW_BYTES as u32),
        Err(LinkError::TooLong(length)) => Answer::Stranger(Stranger::of_length(length.to_be_bytes())),
        // Who only looks whether a port is open is no news.
        Err(_) => return None,
    };
    let refusal = match &answer {
        Answer::Welcome(guest, _) | Answer::Refuse(guest, Refusal::Cluster(_), _) => {
            screen(guest).await.map(|why| Answer::refuse(*guest, why))
        }
        _ => None,
    };
    match refusal.unwrap_or(answer) {
        Answer::Welcome(guest, frame) => link.send(&[&frame]).await.ok().map(|()| guest),
        Answer::Refuse(guest, why, frame) => {
            if why != Refusal::Starting
                && let Some(suppressed) = log_limiter.admit_reason(why.to_string(), now)
            {
                let from = link.peer();
                tracing::warn!(
                    broker = guest.node.0,
                    from,
                    suppressed,
                    "refused a connection of another broker: {why}"
                );
            }
            let _ = link.send(&[&frame]).await;
            // The other side closes it, having read why.
            let _ = link.receive(0).await;
            None
        }
        Answer::Stranger(stranger) => {
            if let Some(suppressed) = log_limiter.admit_reason(stranger.to_string(), now) {
                let from = link.peer();
                tracing::warn!(from, suppressed, "closed a connection at interbroker.listen: {stranger}");
            }
            None
        }
    }
}
