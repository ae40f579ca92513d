//! Sends and receives frames after the handshake, and detects dead connections.
//!
//! An idle connection carries heartbeats, because a power failure or network partition does not close the socket. Both
//! ends of a connection apply the timeout.
//!
//! The first frame is a large probe, and all others follow it in the stream. A link that drops large packets therefore
//! confirms no connection, and looks like any other broken link.

use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use base::io::{Link, LinkError, Runtime};
use base::{Bug, Instant, NodeId, planted};
use bytes::Bytes;
use cluster::flow::SAMPLE_INTERVAL;
use cluster::peer::{
    MalformedFrame, PART_BYTES_MAX, PART_HEADER_BYTES, PeerChannel, PeerFrame, ProtocolVersions,
    RESPONSE_HEADER, encode_part_header,
};

use super::connection::{Incoming, Outgoing, Reception};
use super::queues::{PeerCore, PeerRpc};
use super::round_trip::RoundTripSamples;

/// How often the connecting broker sends a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A connection is closed after this long without any data. Kafka detects a dead broker after 9 s of missed heartbeats,
/// which leaves partitions without a leader for too long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Once a heartbeat is overdue, a broker checks at a short interval whether a frame is arriving slowly.
const PARTIAL_FRAME_AFTER: Duration = Duration::from_millis(600);
const PARTIAL_FRAME_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A receiver that cannot resume reading for this long closes the connection. The sender's queue holds buffers of its
/// log, which a follower with a hung disk must not keep.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A connection receives this many bytes before it offers to yield. Yielding after every frame would give replication
/// no more of a busy core than one producer gets.
const YIELD_AFTER_BYTES: usize = 512 * 1024;

/// The least that a frame counts towards [`YIELD_AFTER_BYTES`].
const FRAME_COST_MIN: usize = 8 * 1024;

/// The reason that an inter-broker connection closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum DisconnectReason {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("no data received for {0:.1?}")]
    TimedOut(Duration),
    #[error("protocol error: {0}")]
    Malformed(#[from] MalformedFrame),
    #[error("replaced by a newer connection")]
    Replaced,
    #[error("received messages were not processed for {PAUSE_MAX:?}")]
    Stalled,
    #[error("reconnecting, because a data connection to this broker keeps failing")]
    DataOutage,
}

/// Returns the output of the future that completes first, and drops the other.
async fn race<T>(a: impl Future<Output = T>, b: impl Future<Output = T>) -> T {
    let (mut a, mut b) = (pin!(a), pin!(b));
    std::future::poll_fn(|cx| match a.as_mut().poll(cx) {
        Poll::Pending => b.as_mut().poll(cx),
        ready => ready,
    })
    .await
}

impl<R: Runtime> PeerRpc<R> {
    /// Sends a channel's queued messages until the connection closes.
    pub(super) async fn run_outgoing_connection(
        self: &Rc<Self>,
        peer: PeerCore,
        channel: PeerChannel,
        link: impl Link,
        protocol: u8,
    ) -> DisconnectReason {
        let outgoing = self.outgoing(peer, channel);
        let is_timed = self.is_quorum_connection(peer, channel);
        let is_large = protocol >= ProtocolVersions::CURRENT && !planted(Bug::TrustSmallPackets);
        let probe = if is_large { PeerFrame::LargeProbe } else { PeerFrame::Probe };

        let link = Rc::new(link);
        let send_loop =
            outgoing.sender.run(self.clone().send_messages(outgoing.clone(), link.clone(), probe, is_timed));

        let receive_loop = async {
            let (mut received_bytes, mut round_trips) = (0, RoundTripSamples::default());
            loop {
                let frame = link.receive(RESPONSE_HEADER.len() + PART_BYTES_MAX).await?;
                if is_timed && !outgoing.received.is_confirmed.get() {
                    tracing::info!(broker = peer.0.0, address = link.peer(), "connected to another broker");
                }
                outgoing.received.record_frame(self.context.monotonic());
                received_bytes += frame.len().max(FRAME_COST_MIN);

                match PeerFrame::decode(&frame)? {
                    PeerFrame::Ack { through } => {
                        outgoing.window.borrow_mut().on_ack(through)?;
                        outgoing.sender.run_now();
                    }
                    PeerFrame::Response(_) => {
                        self.receive_response(peer, Bytes::from(frame).slice(RESPONSE_HEADER.len()..));
                    }
                    PeerFrame::Echo(sent) if is_timed => {
                        let sample = outgoing.received.last.get().since(Instant(sent));
                        self.update_round_trip(peer.0, round_trips.add(sample));
                    }
                    _ => return Err(MalformedFrame.into()),
                }
                self.yield_if_due(&mut received_bytes).await;
            }
        };

        let heartbeat_loop = async {
            loop {
                // A timed heartbeat is not aligned, because the tick's work would add to every round trip.
                let until_tick = self.context.monotonic().until_tick(HEARTBEAT_INTERVAL);
                self.context.runtime.sleep(if is_timed { HEARTBEAT_INTERVAL } else { until_tick }).await;
                if outgoing.must_reconnect.get() {
                    return Err(DisconnectReason::DataOutage);
                }
                outgoing.is_heartbeat_due.set(true);
                outgoing.sender.run_now();
            }
        };

        let watchdog = self.watch_for_silence(peer.0, &*link, &outgoing.received, || false, || ());
        disconnect_reason(race(race(watchdog, heartbeat_loop), race(receive_loop, send_loop)).await)
    }

    async fn send_messages(
        self: Rc<Self>,
        outgoing: Rc<Outgoing>,
        link: Rc<impl Link>,
        first_frame: PeerFrame<'static>,
        is_timed: bool,
    ) -> Result<Infallible, DisconnectReason> {
        link.send(&[&first_frame.encode()]).await?;

        let mut sent_bytes = 0;
        loop {
            let next = outgoing.window.borrow_mut().next_part();
            if let Some((place, part)) = next {
                sent_bytes += part.len();
                self.record_transfer(part.len());
                link.send_shared(&encode_part_header(place), part).await?;

                // The socket may accept megabytes without ever suspending this loop.
                if sent_bytes >= PART_BYTES_MAX {
                    sent_bytes = 0;
                    self.context.end_work(self.context.begin_work()).await;
                }
            } else if outgoing.is_heartbeat_due.take() {
                let frame =
                    if is_timed { PeerFrame::Echo(self.context.monotonic().0) } else { PeerFrame::Probe };
                link.send(&[&frame.encode()]).await?;
            } else {
                sent_bytes = 0;
                outgoing.sender.until_work().await;
            }
        }
    }

    /// Receives and acknowledges messages until the connection closes.
    pub(super) async fn run_incoming_connection(
        self: &Rc<Self>,
        incoming: &Rc<Incoming>,
        link: impl Link,
    ) -> DisconnectReason {
        let link = Rc::new(link);
        let send_loop = incoming.sender.run(self.clone().send_responses(incoming.clone(), link.clone()));
        let acknowledge = || {
            incoming.must_ack.set(true);
            incoming.sender.run_now();
        };

        let receive_loop = async {
            let mut received_bytes = 0;
            // Other connections only report when they check for silence, which a busy core does late.
            let is_control = incoming.peer.channel() == PeerChannel::Control;
            let broker = is_control.then(|| self.context.node.last_heard.of(incoming.peer.node));

            loop {
                let frame = link.receive(PART_HEADER_BYTES + PART_BYTES_MAX).await?;
                incoming.received.record_frame(self.context.monotonic());
                if let Some(broker) = &broker {
                    broker.exchange(incoming.received.last.get());
                }
                received_bytes += frame.len().max(FRAME_COST_MIN);

                match PeerFrame::decode(&frame)? {
                    PeerFrame::Part { header, .. } => {
                        self.record_transfer(frame.len());
                        self.receive_part(incoming, header, Bytes::from(frame).slice(PART_HEADER_BYTES..))?;
                    }
                    PeerFrame::Probe | PeerFrame::LargeProbe => acknowledge(),
                    PeerFrame::Echo(token) => {
                        incoming.echo.set(Some(token));
                        incoming.sender.run_now();
                    }
                    PeerFrame::Ack { .. } | PeerFrame::Response(_) => return Err(MalformedFrame.into()),
                }

                self.yield_if_due(&mut received_bytes).await;
                if incoming.is_paused() {
                    self.until_resumed(incoming, acknowledge).await?;
                }
            }
        };

        // The sender's heartbeats are queued behind a slow frame, so respond as if one had arrived.
        let (node, is_paused) = (incoming.peer.node, || incoming.is_paused());
        let watchdog = self.watch_for_silence(node, &*link, &incoming.received, is_paused, acknowledge);
        disconnect_reason(race(watchdog, race(send_loop, receive_loop)).await)
    }

    async fn send_responses(
        self: Rc<Self>,
        incoming: Rc<Incoming>,
        link: Rc<impl Link>,
    ) -> Result<Infallible, DisconnectReason> {
        while !incoming.is_closed.get() {
            let now = self.context.monotonic();
            if let Some(token) = incoming.echo.take() {
                link.send(&[&PeerFrame::Echo(token).encode()]).await?;
            } else if incoming.must_ack.take() || incoming.intake.borrow().is_ack_due(now) {
                let through = incoming.intake.borrow_mut().acknowledge(now);
                link.send(&[&PeerFrame::Ack { through }.encode()]).await?;
            } else if let Some(response) = incoming.pop_response() {
                incoming.intake.borrow_mut().record_response(now);
                link.send(&[&RESPONSE_HEADER, &response]).await?;
            } else {
                incoming.sender.until_work().await;
            }
        }
        Err(DisconnectReason::Replaced)
    }

    /// Keeps a fast sender from starving the other tasks on this core.
    async fn yield_if_due(&self, received_bytes: &mut usize) {
        if *received_bytes >= YIELD_AFTER_BYTES {
            *received_bytes = 0;
            self.context.end_work(self.context.begin_work()).await;
        }
    }

    /// Waits until a paused connection may be read again. Heartbeats cannot arrive meanwhile, so this stands in for them.
    async fn until_resumed(
        &self,
        incoming: &Incoming,
        acknowledge: impl Fn(),
    ) -> Result<(), DisconnectReason> {
        let paused_at = self.context.monotonic();
        while incoming.is_paused() {
            let now = self.context.monotonic();
            if now.since(paused_at) > PAUSE_MAX {
                return Err(DisconnectReason::Stalled);
            }

            if now.since(incoming.received.last.get()) >= HEARTBEAT_INTERVAL {
                incoming.received.last.set(now);
                acknowledge();
            }
            self.context.wait_at_most(HEARTBEAT_INTERVAL, incoming.resumed.wait()).await;
        }
        Ok(())
    }

    /// Fails once no byte has arrived from the whole broker for [`IDLE_TIMEOUT`], or on this connection for
    /// [`PAUSE_MAX`]. An unconfirmed connection gets only the shorter time. Calls `on_slow_frame` while
    /// bytes arrive without completing a frame.
    async fn watch_for_silence(
        &self,
        node: NodeId,
        link: &impl Link,
        received: &Reception,
        is_paused: impl Fn() -> bool,
        on_slow_frame: impl Fn(),
    ) -> Result<Infallible, DisconnectReason> {
        // The byte count at the previous check, and the time of the last frame before it.
        let mut checked: Option<(u64, Instant)> = None;
        let broker = self.context.node.last_heard.of(node);
        let last_received = &received.last;
        loop {
            let (now, last) = (self.context.monotonic(), last_received.get());
            // A paused connection advances `last_received` without hearing anything.
            let has_heard = received.is_confirmed.get() && !is_paused();
            let heard = broker.exchange(if has_heard { last } else { Instant::default() });
            let silence = now.since(last);
            if silence < PARTIAL_FRAME_AFTER {
                self.context.runtime.sleep(shorten_to_tick(now, PARTIAL_FRAME_AFTER - silence)).await;
                continue;
            }

            let may_be_starved = received.is_confirmed.get() && !planted(Bug::DropStarvedCore);
            let heard_after = if may_be_starved { heard.since(last) } else { Duration::ZERO };
            let limit = (IDLE_TIMEOUT + heard_after).min(PAUSE_MAX);

            let arrived = link.arrived_bytes();
            match checked.filter(|(_, then)| *then == last) {
                Some((bytes, _)) if bytes != arrived => {
                    last_received.set(now);
                    on_slow_frame();
                }
                Some(_) if silence >= limit => return Err(DisconnectReason::TimedOut(silence)),
                // The first check never fails. If it is late, this core had no CPU, and frames may be waiting.
                _ => {}
            }
            checked = Some((arrived, last_received.get()));

            // Do not sleep past the deadline, because any delay here adds to the failover time.
            let remaining = limit.checked_sub(now.since(last_received.get()));
            let pause = remaining.map_or(HEARTBEAT_INTERVAL, |left| left.min(PARTIAL_FRAME_CHECK_INTERVAL));
            self.context.runtime.sleep(pause).await;
        }
    }
}

/// Shortens `pause` to end at the last replication tick within it, if there is one. The core is awake then anyway.
fn shorten_to_tick(now: Instant, pause: Duration) -> Duration {
    let past_tick = SAMPLE_INTERVAL.saturating_sub(now.after(pause).until_tick(SAMPLE_INTERVAL));
    pause.checked_sub(past_tick).filter(|shorter| !shorter.is_zero()).unwrap_or(pause)
}

fn disconnect_reason(result: Result<Infallible, DisconnectReason>) -> DisconnectReason {
    match result {
        Err(reason) => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_wakes_on_a_tick_and_never_after_its_deadline() {
        let ms = Duration::from_millis;
        for (now, pause, expected) in [(7, 600, 593), (600, 7, 7), (50, 600, 600), (610, 5, 5)] {
            assert_eq!(shorten_to_tick(Instant(0).after(ms(now)), ms(pause)), ms(expected));
        }
    }
}
