//! A stub that looks like an idle broker to the real broker. The stub connects to each of the real broker's cores,
//! sends heartbeat probes, follows the metadata and acknowledges all replication requests. It stores nothing, and
//! does not replicate the partitions that it leads.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Link, Network, Runtime};
use base::{CoreId, LeaderEpoch, NodeId, Offset, Signal};
use bytes::Bytes;
use cluster::controller::LogReport;
use cluster::peer::{
    DialTarget, HANDSHAKE_BYTES_MAX, HandshakeOutcome, InboundHandshake, LocalBroker, OutboundHandshake,
    PART_BYTES_MAX, PART_HEADER_BYTES, PartHeader, PeerChannel, PeerFrame, ProtocolVersions, ReceiveWindow,
    Secret, WINDOW_BYTES,
};
use cluster::quorum::CommittedMetadata;
use cluster::replica::{ReplicatePartition, ReplicatePartitionResponse, ReplicateResponse, ReplicateResult};
use engine::node::RpcMessage;
use futures_util::future::select;
use metadata::Position;
use sim_machine::network::{Net, SimLink, SimNetwork};
use sim_machine::runtime::SimRuntime;

/// The interval of heartbeat probes and reconnection attempts, as in a real broker.
const PROBE_EVERY: Duration = Duration::from_millis(500);
const DIAL_EVERY: Duration = Duration::from_millis(100);

/// Counts the traffic between the real broker and all stubs.
#[derive(Clone, Copy, Default, Debug)]
pub struct Traffic {
    /// The connections opened, in either direction.
    pub connections: u64,
    /// The heartbeat probes sent, in either direction. Each has a response.
    pub probes: u64,
    /// The metadata fetch responses received by stubs.
    pub news: u64,
    /// The total size of the metadata fetch responses, in bytes.
    pub news_bytes: u64,
    /// The metadata fetch responses that were full snapshots.
    pub snapshots: u64,
}

/// The state that all stub brokers share.
pub(super) struct Shared {
    pub(super) runtime: SimRuntime,
    pub(super) secret: Secret,
    pub(super) traffic: Cell<Traffic>,
}

impl Shared {
    fn count(&self, count: impl FnOnce(&mut Traffic)) {
        let mut traffic = self.traffic.get();
        count(&mut traffic);
        self.traffic.set(traffic);
    }
}

/// The two ends of a connection, and its channel. The ends differ for a replica that the real broker has moved to another core.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CorePair {
    stub: CoreId,
    real: CoreId,
    channel: PeerChannel,
}

const METADATA_CORES: CorePair = CorePair { stub: CoreId(0), real: CoreId(0), channel: PeerChannel::Control };

/// The messages queued from one of the stub's cores to one of the real broker's cores.
#[derive(Default)]
struct StubOutbox {
    words: RefCell<VecDeque<RpcMessage>>,
    changed: Signal,
}

/// A stub that stands in for one of the other brokers.
pub(super) struct StubBroker {
    shared: Rc<Shared>,
    myself: LocalBroker,
    network: SimNetwork,
    outboxes: RefCell<BTreeMap<CorePair, Rc<StubOutbox>>>,
    /// The stub's position in the metadata log, or `None` while it does not follow the metadata.
    known: Cell<Option<Position>>,
    dialled: Cell<u64>,
    tasks: RefCell<Vec<u64>>,
}

impl StubBroker {
    /// Starts a stub broker. It listens on the machine whose number equals its broker ID, and connects to the real
    /// broker on machine 0.
    pub(super) fn start(shared: Rc<Shared>, net: &Net, myself: LocalBroker) -> Rc<StubBroker> {
        let (outboxes, known, dialled, tasks) = Default::default();
        let network = net.of(myself.node.0 as usize);
        let this = Rc::new(StubBroker { shared, myself, network, outboxes, known, dialled, tasks });
        for core in (0..myself.cores).map(CoreId) {
            this.connect(CorePair { stub: core, real: core, channel: PeerChannel::primary(core, core) });
        }
        let host = this.clone();
        this.spawn(async move {
            loop {
                let (link, host_of_link) = (host.network.accept().await, host.clone());
                host.spawn(async move {
                    host_of_link.hear(link).await;
                });
            }
        });
        this
    }

    pub(super) fn node(&self) -> NodeId {
        self.myself.node
    }

    pub(super) fn known(&self) -> Option<Position> {
        self.known.get()
    }

    /// Sets the stub's metadata position to `after`, and fetches the later entries.
    pub(super) fn follow(&self, after: Position) {
        self.known.set(Some(after));
        self.say(METADATA_CORES, RpcMessage::FetchMetadata { request_id: after.index, after });
    }

    /// Stops the stub's tasks, which closes its connections.
    pub(super) fn kill(&self) {
        self.tasks.take().into_iter().for_each(|task| self.shared.runtime.world().stop_task(task));
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.tasks.borrow_mut().push(self.shared.runtime.start(task));
    }

    /// Starts maintaining a connection between two cores, unless the stub already does.
    fn connect(self: &Rc<Self>, cores: CorePair) {
        self.outboxes.borrow_mut().entry(cores).or_insert_with(|| {
            self.spawn(self.clone().keep_connected(cores));
            Rc::default()
        });
    }

    fn outbox(&self, cores: CorePair) -> Rc<StubOutbox> {
        self.outboxes.borrow()[&cores].clone()
    }

    fn say(&self, cores: CorePair, word: RpcMessage) {
        let mouth = self.outbox(cores);
        mouth.words.borrow_mut().push_back(word);
        mouth.changed.notify();
    }

    async fn keep_connected(self: Rc<Self>, cores: CorePair) {
        loop {
            self.tell(cores).await;
            self.shared.runtime.sleep(DIAL_EVERY).await;
        }
    }

    /// Runs one outgoing connection to the real broker until it closes.
    async fn tell(&self, cores: CorePair) -> Option<()> {
        let (runtime, mouth) = (&self.shared.runtime, self.outbox(cores));
        let link = self.network.dial(&Net::address(0)).await.ok()?;
        self.dialled.update(|dialled| dialled + 1);
        let (secret, whom) = (self.shared.secret.clone(), DialTarget { node: None, core: cores.real });
        let mut dialling = OutboundHandshake::new(
            &self.myself,
            secret,
            cores.stub,
            self.dialled.get(),
            whom,
            runtime.random_id(),
        );
        dialling.set_channel(cores.channel, ProtocolVersions::SUPPORTED);
        let hello = dialling.hello(&link.receive(HANDSHAKE_BYTES_MAX).await.ok()?).ok()?;
        link.send(&[&hello]).await.ok()?;
        dialling.finish(&link.receive(HANDSHAKE_BYTES_MAX).await.ok()?).ok()?;
        self.shared.count(|traffic| traffic.connections += 1);
        // The last metadata fetch may have been lost with the previous connection, so send it again.
        mouth.words.borrow_mut().retain(|word| !matches!(word, RpcMessage::FetchMetadata { .. }));
        self.known.get().filter(|_| cores == METADATA_CORES).into_iter().for_each(|known| self.follow(known));
        // Like a real broker, the stub sends its next message without waiting for an acknowledgement.
        let listens = async { while link.receive(HANDSHAKE_BYTES_MAX).await.is_ok() {} };
        select(pin!(self.speak(cores, &link)), pin!(listens)).await;
        None
    }

    /// Sends one core's queued messages and heartbeat probes until the connection closes.
    async fn speak(&self, cores: CorePair, link: &SimLink) -> Option<()> {
        let (runtime, mouth) = (&self.shared.runtime, self.outbox(cores));
        let (mut number, mut probe_at) = (0, runtime.monotonic().after(PROBE_EVERY));
        loop {
            let (changed, word) = (mouth.changed.wait(), mouth.words.borrow_mut().pop_front());
            let frame = match (word, probe_at.since(runtime.monotonic())) {
                (Some(word), _) => {
                    number += 1;
                    PeerFrame::Part { header: PartHeader { number, is_last: true }, bytes: &word.encode() }
                        .encode()
                }
                (None, Duration::ZERO) => {
                    probe_at = probe_at.after(PROBE_EVERY);
                    self.shared.count(|traffic| traffic.probes += 1);
                    PeerFrame::Probe.encode()
                }
                (None, left) => {
                    runtime.run_with_timeout(left, changed).await;
                    continue;
                }
            };
            link.send(&[&frame]).await.ok()?;
        }
    }

    /// Serves one incoming connection from the real broker until it closes.
    async fn hear(self: &Rc<Self>, link: SimLink) -> Option<()> {
        let answering = InboundHandshake::new(self.shared.runtime.random_id());
        link.send(&[&answering.challenge()]).await.ok()?;
        let hello = link.receive(HANDSHAKE_BYTES_MAX).await.ok()?;
        let answer = answering.respond(&hello, &self.myself, &self.shared.secret, WINDOW_BYTES as u32);
        let HandshakeOutcome::Welcome(guest, welcome) = answer else {
            panic!("the real broker is not welcome: {answer:?}")
        };
        link.send(&[&welcome]).await.ok()?;
        if guest.connection == 0 {
            // On this connection a starting broker asks for newer metadata. A stub never has any, so it closes the
            // connection.
            return None;
        }
        self.shared.count(|traffic| traffic.connections += 1);
        let cores = CorePair { stub: guest.target_core, real: guest.core, channel: guest.channel() };
        self.connect(cores);
        let mut intake = ReceiveWindow::default();
        loop {
            let frame = link.receive(PART_HEADER_BYTES + PART_BYTES_MAX).await.ok()?;
            match PeerFrame::decode(&frame).expect("a frame") {
                PeerFrame::Part { header: place, .. } => {
                    let part = Bytes::from(frame).slice(PART_HEADER_BYTES..);
                    if let Some(message) = intake.receive(place, part).expect("the next part") {
                        intake.consume();
                        self.take(cores, &message);
                    }
                }
                _ => self.shared.count(|traffic| traffic.probes += 1),
            }
            let through = intake.acknowledge(self.shared.runtime.monotonic());
            link.send(&[&PeerFrame::Ack { through }.encode()]).await.ok()?;
        }
    }

    fn take(&self, cores: CorePair, message: &Bytes) {
        match RpcMessage::decode(message).expect("a word") {
            RpcMessage::Replicate(copies) => {
                let has = |copy: &ReplicatePartition| ReplicatePartitionResponse {
                    key: copy.key,
                    attempt: copy.attempt,
                    result: ReplicateResult::Appended(copy.from),
                };
                let told = copies.partitions.iter().map(has).collect();
                self.say(
                    cores,
                    RpcMessage::ReplicateResponse(ReplicateResponse {
                        request_id: copies.request_id,
                        partitions: told,
                    }),
                );
            }
            RpcMessage::QueryLogs { request_id, keys } => {
                let empty = LogReport {
                    leader_epoch: LeaderEpoch(i32::MAX),
                    last_epoch: LeaderEpoch(-1),
                    log_end: Offset::ZERO,
                    high_watermark: Offset::ZERO,
                    is_writable: true,
                    is_corrupt: false,
                };
                let reports = keys.into_iter().map(|key| (key, empty)).collect();
                self.say(cores, RpcMessage::LogReports { request_id, reports });
            }
            RpcMessage::FetchMetadataResponse { committed, .. } => {
                self.shared.count(|traffic| {
                    traffic.news += 1;
                    traffic.news_bytes += message.len() as u64;
                    traffic.snapshots += u64::from(matches!(committed, CommittedMetadata::Snapshot(_)));
                });
                let last = match committed {
                    CommittedMetadata::Entries(entries) => entries.last().map(|entry| entry.position),
                    CommittedMetadata::Snapshot(bytes) => {
                        Some(metadata::storage::decode_snapshot(&bytes).expect("a snapshot").position())
                    }
                };
                self.follow(last.or(self.known.get()).expect("it has asked"));
            }
            _ => {}
        }
    }
}
