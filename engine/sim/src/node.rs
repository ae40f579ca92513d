//! [`SimNode`] runs the same broker as `ringlog serve` in a [`World`], with its cores, cross-core messages and Kafka
//! clients. It omits `server::net`, so only connections over a [`ClientLink`] have partial reads and writes.

use std::cell::RefCell;
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::CoreId;
use base::io::{DiskResult, Priority, Runtime};
use cluster::controller::BootstrapUsers;
use engine::node::{
    BootError, Booted, Client, ClientSecurity, CloseReason, ClusterArgs, Core, CoreArgs, CoreError,
    CoreSizes, DirectoryStatus, LastWrite, LogDir, LogDirFailure, PeerSetup, ReadMemoryPressure, Setup,
    StartupError, boot_broker, open_core, start_cores,
};
use futures_util::future::LocalBoxFuture;
use metadata::config::{BrokerSettings, Layer, Listener, Origin};
use sim_machine::disk::SimDisk;
use sim_machine::network::Net;
use sim_machine::runtime::SimRuntime;
use sim_machine::world::World;
use storage::shard::{DiskScheduler, SharedDirectory, ShutdownBudget};
use uuid::Uuid;

use crate::bucket::{SimBucket, TIERING_SIZES};
use crate::client_link::{ClientLink, LinkSocket};
pub use crate::connection::Connection;
use crate::connection::{ClientChannel, ClientChannels, serve};

/// The maximum delay of a cross-core message in microseconds.
const MAIL_US_MAX: u64 = 50;

/// How long a stopping broker waits for its remaining responses to be sent.
const DRAINED_WITHIN: Duration = Duration::from_secs(10);

/// The size of each core's buffer pool in bytes.
pub const POOL_BYTES: usize = 8 * 1024 * 1024;

/// A running broker.
pub struct SimNode {
    world: World,
    /// The broker's cores.
    pub cores: Vec<Rc<Core<SimRuntime>>>,
    jobs: RefCell<Vec<Vec<u64>>>,
    lines: Rc<ClientChannels>,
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
            journal_fill_bytes: 0,
            receive_bytes: 4 << 20,
            requests_bytes_max: 16 << 20,
            copy_bytes: 16 << 20,
            is_receive_fixed: false,
            is_copy_fixed: false,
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
        shared_directory: SharedDirectory::default(),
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
                runtime: runtime.on_core(core),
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
                core.runtime.clone().spawn_with(Priority::Client, serve(core, line, moving.client));
            });
        }
        for from in &cores {
            from.start_mailbox();
            for to in cores.iter().filter(|to| to.id != from.id) {
                to.runtime.spawn_with(Priority::Control, carry(world.clone(), from.clone(), to.clone()));
            }
        }
        for core in &cores {
            let checked = core.clone();
            world.check_always(move |turn| checked.check(turn));
            let counters = core.counters.clone();
            world.meter_core(core.id, move || {
                counters.produce_bytes.get() + counters.replication_bytes_in.get()
            });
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
        let line = Rc::new(ClientChannel::new(number, socket, &self.lines));
        if self.lines.is_draining.get() {
            line.close(CloseReason::Stopping);
            return Connection { line, correlation: 0 };
        }
        self.lines.open.borrow_mut().insert(number, line.clone());
        let peer = SocketAddr::from((Ipv4Addr::new(10, 0, 0, 1), number as u16));
        let client = Client { peer, listener: 0, migrated_at: None, identity: None, software: None };
        self.cores[core]
            .runtime
            .spawn_with(Priority::Client, serve(self.cores[core].clone(), line.clone(), client));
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
