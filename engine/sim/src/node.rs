//! [`SimNode`] runs the same broker as `ringlog serve` in a [`World`], with its cores, cross-core messages and Kafka
//! clients. It omits `server::net`, so only connections over a [`ClientLink`] have partial reads and writes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use base::io::DiskResult;
use base::{CoreId, Signal};
use cluster::controller::BootstrapUsers;
use engine::node::{
    BootError, Booted, Client, ClientSecurity, CloseReason, ClusterArgs, Core, CoreArgs, CoreError,
    CoreSizes, DirectoryStatus, FrameOutcome, Inbox, InboxSocket, LastWrite, LogDir, LogDirFailure,
    MigratingConnection, Outbox, OutboxSocket, PeerSetup, ReadMemoryPressure, RecordBytes, RequestHandler,
    Service, Setup, StartupError, boot_broker, open_core, start_cores,
};
use futures_util::future::LocalBoxFuture;
use metadata::config::{BrokerSettings, Layer, Listener, Origin};
use sim_machine::disk::SimDisk;
use sim_machine::network::Net;
use sim_machine::runtime::{SimRuntime, Socket};
use sim_machine::world::World;
use storage::shard::{DiskScheduler, ShutdownBudget, SpaceTurns};
use uuid::Uuid;
use wire::{ApiKey, Message, Reader, RequestHeader, ResponseHeader, Writer};

use crate::bucket::{SimBucket, TIERING_SIZES};
use crate::client_link::{ClientLink, LinkSocket};

/// The maximum delay of a cross-core message in microseconds.
const MAIL_US_MAX: u64 = 50;

/// How long a stopping broker waits for its remaining responses to be sent.
const DRAINED_WITHIN: Duration = Duration::from_secs(10);

/// The size of each core's buffer pool in bytes.
pub const POOL_BYTES: usize = 8 * 1024 * 1024;

type Outgoing = Outbox<RecordBytes<SimRuntime>>;

/// A running broker.
pub struct SimNode {
    world: World,
    /// The broker's cores.
    pub cores: Vec<Rc<Core<SimRuntime>>>,
    jobs: RefCell<Vec<Vec<u64>>>,
    lines: Rc<ClientChannels>,
}

/// The open connections, by simulated socket number.
#[derive(Default)]
struct ClientChannels {
    open: RefCell<BTreeMap<u64, Rc<ClientChannel>>>,
    last: Cell<u64>,
    /// Whether the broker is shutting down and reads no more requests.
    is_draining: Cell<bool>,
}

/// Returns the setup of a broker with the given core count and settings.
///
/// # Panics
/// Panics if a broker setting is invalid.
#[must_use]
pub fn setup(cores: u16, settings: &[(&str, &str)]) -> Setup {
    let values = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let settings =
        BrokerSettings::parse(&[Layer { origin: Origin::Set, values }]).expect("settings of a broker");
    Setup {
        cluster: Uuid::from_u128(7),
        directory: Uuid::from_u128(11),
        unclean: false,
        data_dir: "/data".to_owned(),
        advertised: vec![Listener { name: "PLAINTEXT".to_owned(), host: "node".to_owned(), port: 9092 }],
        settings,
        direct: None,
        cores,
        read_only: false,
        tick: Duration::from_millis(50),
        sizes: CoreSizes {
            journal_bytes: 4 << 20,
            journal_bytes_first: 1 << 20,
            journal_files: 4,
            receive_bytes: 4 << 20,
            requests_bytes_max: 16 << 20,
            copy_bytes: 16 << 20,
            is_receive_fixed: false,
            is_copy_fixed: false,
            cache_bypass_rate: u64::MAX,
            compaction_bytes: (1 << 20) / usize::from(cores),
            group_bytes_max: 1 << 30,
            transaction_bytes_max: 1 << 30,
            producer_bytes: 128 << 20,
            fetch_bytes: 16 << 20,
            adopted_bytes_min: 0,
            tiering: TIERING_SIZES,
        },
        memory: base::SharedBudget::default(),
        descriptors: base::SharedBudget::default(),
        clients: Arc::new(ClientSecurity::new(Uuid::from_u128(13))),
        directory_status: Arc::new(DirectoryStatus::default()),
        last_write: LastWrite::default(),
        tight_cores: ReadMemoryPressure::default(),
        space_turns: SpaceTurns::default(),
        scheduler: DiskScheduler::default(),
        shutdown_budget: ShutdownBudget::default(),
        extra_dirs: Vec::new(),
        is_metadata_only: false,
    }
}

/// The path of the log directory on a machine's disk.
#[must_use]
pub fn log_dir_path(disk: usize) -> String {
    if disk == 0 { "/data".to_owned() } else { format!("/data{disk}") }
}

/// Gives a broker a log directory on each of these [disks](World::log_dir), with `setup.cores` cores per directory.
/// Disk 0 is always used, and holds the metadata. A disk that has [failed](World::fail_disk) is not opened.
pub fn with_log_dirs(setup: &mut Setup, world: &World, disks: &[usize]) {
    let cores_each = setup.cores;
    for &disk in disks.iter().filter(|disk| **disk != 0) {
        let (high, low) = setup.directory.as_u64_pair();
        let cores = if world.log_dir(disk).has_disk_failed() { 0 } else { cores_each };
        let dir = LogDir::new(Uuid::from_u64_pair(high ^ low, disk as u64), log_dir_path(disk), cores);
        setup.extra_dirs.push(dir);
        setup.cores += cores;
    }
}

/// Opens the disk of a log directory. The low half of the directory ID is the disk's number.
fn open_disk(world: &World, dir: &LogDir) -> SimDisk {
    world.log_dir(dir.id.as_u64_pair().1 as usize).disk(POOL_BYTES)
}

impl SimNode {
    /// Starts a standalone broker from the simulated machine's disk, and returns once the broker serves clients.
    ///
    /// # Errors
    /// Returns the message of the startup error.
    pub async fn start(world: &World, setup: Setup) -> Result<SimNode, String> {
        SimNode::launch(world, setup, None, None).await
    }

    /// Starts a cluster member on the given machine, and returns once it has registered.
    ///
    /// # Errors
    /// Returns the message of the startup error.
    pub async fn join(
        world: &World,
        (net, machine): (&Net, usize),
        setup: Setup,
        peers: PeerSetup,
    ) -> Result<SimNode, String> {
        SimNode::launch(world, setup, Some((net, machine, &peers)), None).await
    }

    /// Starts a standalone broker or a cluster member. With a bucket, the settings must include `tiering.url`.
    ///
    /// The future is boxed so that the broker is compiled in this crate, and not again in each test program.
    ///
    /// # Errors
    /// Returns the message of the startup error.
    pub fn launch<'a>(
        world: &'a World,
        setup: Setup,
        cluster: Option<(&'a Net, usize, &'a PeerSetup)>,
        bucket: Option<&'a SimBucket>,
    ) -> LocalBoxFuture<'a, Result<SimNode, String>> {
        Box::pin(SimNode::launch_on_working_dirs(world, setup, cluster, bucket))
    }

    async fn launch_on_working_dirs(
        world: &World,
        mut setup: Setup,
        cluster: Option<(&Net, usize, &PeerSetup)>,
        bucket: Option<&SimBucket>,
    ) -> Result<SimNode, String> {
        let mut peers = cluster.map(|(.., peers)| peers.clone());
        loop {
            let cluster = cluster.zip(peers.as_ref()).map(|((net, machine, _), peers)| (net, machine, peers));
            let failure = match SimNode::try_launch(world, setup.clone(), cluster, bucket).await? {
                Ok(node) => return Ok(node),
                Err(failure) => failure,
            };
            let dir =
                setup.extra_dirs.iter_mut().find(|dir| dir.path == failure.path).expect("a data directory");
            setup.cores -= dir.cores;
            *dir = failure.into_offline_dir(dir.id);
            if let Some(peers) = &mut peers {
                peers.incarnation = Uuid::from_u128(world.random(|r| r.bits()).into());
            }
        }
    }

    /// Makes one attempt to start the broker. The outer error means that the broker cannot start, and the inner error
    /// only takes one log directory offline.
    async fn try_launch(
        world: &World,
        setup: Setup,
        cluster: Option<(&Net, usize, &PeerSetup)>,
        bucket: Option<&SimBucket>,
    ) -> Result<Result<SimNode, LogDirFailure>, String> {
        let runtime = SimRuntime::new(world.clone(), true);
        let setup = Arc::new(setup);
        let dirs = setup.log_dirs();
        let disks: Vec<_> =
            dirs.iter().filter(|dir| dir.cores > 0).map(|dir| open_disk(world, dir)).collect();
        let boot_network = cluster.map(|(net, machine, _)| net.of(machine));
        let peers = boot_network.as_ref().zip(cluster.map(|(.., peers)| peers));
        let Booted { seeds, registration, member, deleted } =
            match boot_broker(&runtime, &disks, &setup, peers, pending::<()>()).await {
                Err(StartupError::Boot(BootError::LogDir(failure))) => return Ok(Err(failure)),
                booted => booted.map_err(|e| e.to_string())?,
            };
        let (mut member, mut disk) = (Some(member), disks.into_iter().next());
        let (mut opening, mut opened) = (Vec::new(), Vec::new());
        for (core, seed) in (0..).map(CoreId).zip(seeds) {
            let args = CoreArgs {
                runtime: runtime.clone(),
                disk: disk.take().unwrap_or_else(|| open_disk(world, dirs.of_core(core))),
                member: member.take(),
                apply: Box::new(|_| {}),
                store: bucket.map(|bucket| bucket.store(world)),
            };
            let setup = setup.clone();
            opening.push(world.start(async move { open_core(&setup, args, seed).await }));
        }
        // The cores recover concurrently. No client is served until all have finished.
        for core in opening {
            opened.push(core.join().await);
        }
        let cores: Vec<Rc<Core<SimRuntime>>> = match opened.into_iter().collect::<Result<_, _>>() {
            Err(CoreError::LogDir(failure)) => return Ok(Err(failure)),
            cores => cores.map_err(|e| e.to_string())?,
        };
        let lines = Rc::new(ClientChannels::default());
        for core in &cores {
            let (own, arrivals) = (Rc::downgrade(core), lines.clone());
            core.set_migration_handler(move |moving| {
                let core = own.upgrade().expect("the core is alive while it handles messages");
                let line = arrivals
                    .open
                    .borrow()
                    .get(&moving.socket.0)
                    .cloned()
                    .expect("a migrating connection is open");
                line.requests.borrow_mut().push_front(moving.received);
                core.runtime.world().clone().spawn(serve(core, line, moving.client));
            });
        }
        for from in &cores {
            for to in cores.iter().filter(|to| to.id != from.id) {
                world.spawn(carry(world.clone(), from.clone(), to.clone()));
            }
        }
        for core in &cores {
            let checked = core.clone();
            world.check_always(move |turn| checked.check(turn));
        }
        let cluster = cluster.zip(registration).map(|((net, machine, peers), registration)| ClusterArgs {
            networks: cores.iter().map(|_| net.of(machine)).collect(),
            peers,
            registration,
        });
        drop(boot_network);
        let started =
            start_cores(&cores, &setup, cluster, deleted, &BootstrapUsers::default(), pending::<()>()).await;
        let jobs = started.map_err(|e| e.to_string())?;
        Ok(Ok(SimNode { world: world.clone(), cores, jobs: RefCell::new(jobs), lines }))
    }

    /// Starts the inter-broker connections of this broker, which runs on `machine`. They stop with the broker.
    pub fn start_peers(&self, net: &Net, machine: usize, setup: &PeerSetup) {
        for (core, jobs) in self.cores.iter().zip(self.jobs.borrow_mut().iter_mut()) {
            jobs.extend(core.start_peers(&net.of(machine), setup));
        }
    }

    /// Opens a client connection to the given core.
    #[must_use]
    pub fn connect(&self, core: usize) -> Connection {
        self.open(core, None)
    }

    /// Opens a client connection to the given core over a link of limited bandwidth.
    #[must_use]
    pub fn connect_over(&self, link: &Rc<ClientLink>, core: usize) -> Connection {
        let connection = self.open(core, Some(LinkSocket::new(link, &self.world)));
        self.world.spawn(connection.line.clone().transfer());
        connection
    }

    fn open(&self, core: usize, socket: Option<LinkSocket>) -> Connection {
        let number = self.lines.last.get() + 1;
        self.lines.last.set(number);
        let line = Rc::new(ClientChannel {
            number,
            socket,
            lines: Rc::downgrade(&self.lines),
            ..ClientChannel::default()
        });
        if self.lines.is_draining.get() {
            line.close(CloseReason::Stopping);
            return Connection { line, correlation: 0 };
        }
        self.lines.open.borrow_mut().insert(number, line.clone());
        let peer = SocketAddr::from((Ipv4Addr::new(10, 0, 0, 1), number as u16));
        let client = Client { peer, listener: 0, migrated_at: None, identity: None, software: None };
        self.world.spawn(serve(self.cores[core].clone(), line.clone(), client));
        Connection { line, correlation: 0 }
    }

    /// Closes all client connections, as the kernel does when the process exits.
    pub fn hang_up(&self) {
        let open: Vec<Rc<ClientChannel>> = self.lines.open.borrow().values().cloned().collect();
        open.iter().for_each(|line| line.close(CloseReason::Stopping));
    }

    /// Shuts down cleanly: responds to the requests already read and trims every file to the end of its log.
    ///
    /// # Errors
    /// Returns the I/O error if closing a shard fails.
    pub async fn stop(&self) -> DiskResult<()> {
        self.lines.is_draining.set(true);
        self.lines.open.borrow().values().for_each(|line| line.request_added.notify());
        self.cores.iter().for_each(|core| core.stop_waiting());
        let deadline = self.world.now().mono.after(DRAINED_WITHIN);
        while !self.lines.open.borrow().is_empty() && self.world.now().mono < deadline {
            self.world.sleep(Duration::from_millis(1)).await;
        }
        self.cores[0].record_shutdown().await;
        let jobs = std::mem::take(&mut *self.jobs.borrow_mut());
        for (core, jobs) in self.cores.iter().zip(jobs) {
            core.shut_down(jobs).await?;
        }
        Ok(())
    }
}

/// Delivers messages from one core to another, in order.
async fn carry(world: World, from: Rc<Core<SimRuntime>>, to: Rc<Core<SimRuntime>>) {
    loop {
        let list = from.context.mailbox.outgoing(to.id).await;
        let took = world.random(|r| r.within(0..MAIL_US_MAX));
        world.sleep(Duration::from_micros(took)).await;
        to.deliver(from.id, list).await;
    }
}

/// Both directions of a client connection.
#[derive(Default)]
struct ClientChannel {
    number: u64,
    lines: Weak<ClientChannels>,
    /// The queued request frames, without their length prefix.
    requests: RefCell<VecDeque<Vec<u8>>>,
    request_added: Signal,
    responses: RefCell<Vec<u8>>,
    response_added: Signal,
    closed: Cell<Option<CloseReason>>,
    /// Set if the connection runs over a [`ClientLink`].
    socket: Option<LinkSocket>,
    /// The response queue on the core that currently serves the connection.
    out: RefCell<Weak<Outgoing>>,
}

impl ClientChannel {
    async fn request(&self) -> Option<Vec<u8>> {
        loop {
            let request_added = self.request_added.wait();
            if self.closed.get().is_some() || self.lines.upgrade().is_none_or(|all| all.is_draining.get()) {
                return None;
            }
            if let Some(frame) = self.requests.borrow_mut().pop_front() {
                return Some(frame);
            }
            request_added.await;
        }
    }

    /// Moves data over the connection's link, and applies the broker's timeouts, until the connection closes.
    async fn transfer(self: Rc<Self>) {
        let Some(socket) = &self.socket else { return };
        while let Some(bytes) = socket.transfer().await {
            self.responses.borrow_mut().extend(bytes);
            self.response_added.notify();
            let Some(out) = self.out.borrow().upgrade() else { continue };
            out.flush();
            if let Some(timeout) = socket.check(out.is_sending().then(|| out.contention())) {
                out.close(timeout.reason());
            }
        }
        // The client may have closed the connection while a response was blocked.
        let out = self.out.borrow().upgrade();
        if let Some(out) = out {
            out.close(CloseReason::Client);
        }
    }

    fn close(&self, reason: CloseReason) {
        if self.closed.get().is_none() {
            self.closed.set(Some(reason));
        }
        self.responses.borrow_mut().extend(self.socket.iter().flat_map(LinkSocket::close));
        if let Some(lines) = self.lines.upgrade() {
            lines.open.borrow_mut().remove(&self.number);
        }
        self.request_added.notify();
        self.response_added.notify();
    }
}

/// The broker's end of a client connection, which delivers the queued responses to the client.
struct CoreSocket {
    out: Weak<Outgoing>,
    line: Rc<ClientChannel>,
    world: World,
}

impl OutboxSocket for CoreSocket {
    fn flush(self: Rc<Self>) {
        let Some(out) = self.out.upgrade().filter(|_| self.line.closed.get().is_none()) else { return };
        let mut responses = self.line.responses.borrow_mut();
        let mut taken = |parts: &[std::io::IoSlice<'_>]| {
            match &self.line.socket {
                Some(socket) => parts.iter().for_each(|part| socket.send(part)),
                None => parts.iter().for_each(|part| responses.extend_from_slice(part)),
            }
            parts.iter().map(|part| part.len()).sum::<usize>()
        };
        while let capacity @ 1.. = self.line.socket.as_ref().map_or(usize::MAX, LinkSocket::send_capacity)
            && let Some(bytes) = out.gather(capacity, &mut taken)
        {
            out.advance(bytes, self.world.now().mono, |_| {});
        }
        drop(responses);
        self.line.response_added.notify();
    }

    fn close(&self, reason: CloseReason) {
        self.line.close(reason);
        // As with a closed socket, later responses are discarded.
        if let Some(out) = self.out.upgrade().filter(|out| !out.is_closed()) {
            out.abandon();
        }
    }

    fn round_trip_time(&self) -> Option<Duration> {
        self.line.socket.as_ref()?.round_trip_time()
    }
}

/// Serves a connection on one core until it closes or migrates.
async fn serve(core: Rc<Core<SimRuntime>>, line: Rc<ClientChannel>, client: Client) {
    let handler = RequestHandler::new(core.clone());
    let mut session = handler.open(client.clone());
    let out = Rc::new(Outgoing::new(core.buffers.clone()));
    let link = Rc::new(CoreSocket {
        out: Rc::downgrade(&out),
        line: line.clone(),
        world: core.runtime.world().clone(),
    });
    let weak: Weak<CoreSocket> = Rc::downgrade(&link);
    out.attach(weak);
    line.out.replace(Rc::downgrade(&out));
    let mut inbox = Inbox::new(core.buffers.clone(), Vec::new());
    while let Some(frame) = line.request().await {
        if let Some(socket) = &line.socket {
            if !socket.receive(&frame, &mut inbox).await {
                break;
            }
            assert!(inbox.bytes() == frame, "the request changed in the receive buffer");
        }
        out.set_arrived(core.monotonic());
        out.until_space().await;
        match handler.handle(&mut session, &frame, &out).await {
            Ok(FrameOutcome::Accepted) => out.flush(),
            Ok(FrameOutcome::MigrateTo(home)) => {
                out.flush();
                out.until_empty().await;
                let client = Client {
                    migrated_at: Some(core.monotonic()),
                    identity: handler.identity(&session),
                    software: handler.software(&session),
                    ..client
                };
                let (socket, received) = (Socket(line.number), frame);
                handler.send(home, MigratingConnection { socket, client, received, placement: None });
                return;
            }
            Err(reason) => {
                out.flush();
                out.until_empty().await;
                line.close(reason);
            }
        }
        inbox.consume(inbox.bytes().len());
        inbox.park();
    }
    if line.closed.get().is_none() {
        out.until_empty().await;
        line.close(CloseReason::Stopping);
    }
    if !out.is_closed() {
        out.abandon();
    }
}

/// A client's end of a connection. If it is cloned, only one of the clones may send requests.
#[derive(Clone)]
pub struct Connection {
    line: Rc<ClientChannel>,
    correlation: i32,
}

impl Connection {
    /// Sends a request without waiting for its response.
    pub fn send<'a, M: Message<'a>>(&mut self, version: i16, body: &M) {
        self.correlation += 1;
        let header = RequestHeader {
            api_key: M::KEY,
            api_version: version,
            correlation_id: self.correlation,
            client_id: Some("sim".into()),
        };
        let mut writer = Writer::new();
        header.frame(body, &mut writer);
        let frame = writer.into_head();
        self.line.requests.borrow_mut().push_back(frame[size_of::<i32>()..].to_vec());
        self.line.request_added.notify();
    }

    /// Waits for the body of the next response.
    ///
    /// # Errors
    /// Returns the reason if the broker closed the connection.
    ///
    /// # Panics
    /// Panics if the response does not match the request.
    pub async fn receive(
        &mut self,
        key: ApiKey,
        version: i16,
        correlation: i32,
    ) -> Result<Vec<u8>, CloseReason> {
        let frame = loop {
            let response_added = self.line.response_added.wait();
            if let Some(frame) = self.next_frame() {
                break frame;
            }
            if let Some(reason) = self.line.closed.get() {
                return Err(reason);
            }
            response_added.await;
        };
        let mut reader = Reader::new(&frame);
        let header = ResponseHeader::decode(key, version, &mut reader).expect("the header of a response");
        assert_eq!(header.correlation_id, correlation, "responses leave in request order");
        Ok(frame[reader.position()..].to_vec())
    }

    fn next_frame(&self) -> Option<Vec<u8>> {
        let mut responses = self.line.responses.borrow_mut();
        let (length, rest) = responses.split_first_chunk::<4>()?;
        let length = i32::from_be_bytes(*length) as usize;
        let frame = rest.get(..length)?.to_vec();
        responses.drain(..size_of::<i32>() + length);
        Some(frame)
    }

    /// Sends a request and waits for the body of its response.
    ///
    /// # Errors
    /// Returns the reason if the broker closed the connection.
    pub async fn call<'a, M: Message<'a>>(&mut self, version: i16, body: &M) -> Result<Vec<u8>, CloseReason> {
        self.send(version, body);
        self.receive(M::KEY, version, self.correlation).await
    }

    /// The correlation id of the last request.
    #[must_use]
    pub fn correlation(&self) -> i32 {
        self.correlation
    }

    /// Whether either side has closed the connection, or the broker is stopping or gone.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.line.closed.get().is_some() || self.line.lines.upgrade().is_none_or(|all| all.is_draining.get())
    }

    /// Closes the connection from the client's side.
    pub fn close(self) {
        self.line.close(CloseReason::Client);
    }
}
