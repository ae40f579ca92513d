//! Broker startup and shutdown. This is the only module that connects the network, the request handlers and the shards.
//!
//! | File | Purpose |
//! |---|---|
//! | `descriptors` | Divides the open file limit between segment files and connections |
//! | `directory` | Detects that a log directory has disappeared or become read-only |
//! | `space_watch` | Detects that a log directory that was too full to open has space again |
//! | `disk_limits` | Gives each disk a scheduler and its I/O limits |
//! | `log_dirs` | Identifies, locks and formats the log directories |
//! | `error` | Startup errors and their exit codes |
//! | `ports` | Binds every listener on every core |
//! | `encryption` | Loads the TLS and token signing keys, and reloads them when they change |
//! | `first_users` | SCRAM users that `ringlog cluster init` stores for the next startup |
//! | `node_file` | `node.json` and the clean shutdown marker |
//! | `memory` | Derives the memory plan, and follows memory pressure |
//! | `kernel_files` | Keeps the files of a memory sample open |
//! | `memory_limits` | Finds the limits on the process's memory |
//! | `preflight` | Runs the resource calculations for `ringlog doctor` |
//! | `object_store` | Starts the client for the bucket of tiered storage |
//! | `shards` | Chooses the number of shards |
//! | `io_backend` | Prepares the executors, and falls back to a slower I/O backend |
//! | `mailboxes` | The channels between cores |
//! | `recover` | Rewrites the metadata of a stopped broker after its quorum is lost |
//! | `salvage` | Rebuilds the log directories of a stopped broker that has lost files |
//! | `serve` | The main task of each core |
//! | `stage` | Coordinates the startup and shutdown phases across cores |
//!
//! Startup locks the log directories, checks preconditions, binds the ports, loads the metadata and starts one executor
//! per core. Client connections are accepted only after every core has recovered its journal.
//!
//! Shutdown stops reading requests, sends the responses in flight and closes the connections on every core. The shards
//! close last, because a core may still be reading a buffer that another core has lent it.

mod descriptors;
mod directory;
mod disk_limits;
mod encryption;
mod error;
mod first_users;
mod io_backend;
mod kernel_files;
mod log_dirs;
mod mailboxes;
mod memory;
mod memory_limits;
mod node_file;
mod object_store;
mod ports;
mod preflight;
mod recover;
mod salvage;
mod serve;
mod shards;
mod space_watch;
mod stage;

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use base::CoreId;
use base::io::Address;
use bucket::BucketClient;
use cluster::peer::{ProtocolVersions, Secret};
use descriptors::DescriptorBudget;
use directory::DataDirMonitor;
pub use disk_limits::DiskIops;
use engine::node::{CoreSizes, LogDirs, PeerSetup, Setup, TieringSizes};
pub use error::StartError;
pub use first_users::leave_first_users;
use log_dirs::LockedDirs;
pub use log_dirs::StoredDirs;
use mailboxes::Mailboxes;
use memory::PressureMonitor;
pub use memory_limits::MemoryLimit;
use memory_limits::MemoryLimits;
use metadata::config::{BrokerSettings, Listener};
pub use object_store::{ephemeral_bucket_place, open_bucket};
use ports::{BoundPorts, CoreSockets};
pub use preflight::Preflight;
pub use recover::PendingRecovery;
use runtime::executor::{Cpu, Executor, IdleExecutor};
pub use salvage::{SalvageReport, salvage};
use serve::{BootHandoff, BrokerContext, CoreParts};
pub use shards::ShardPlan;
use shards::{DiskProbes, ShardCpuWatch};
use space_watch::SpaceWatch;
use stage::{Lifecycle, LifecycleStage};
use storage::shard::{DiskScheduler, ShutdownBudget, SpaceTurns};
use uuid::Uuid;

use crate::admin::{self, AdminState};
use crate::config::Config;
use crate::net::ConnectionLimiter;
use crate::runtime::{ClientSecurity, LastWrite, ReadMemoryPressure, clock};
use crate::tls::ReloadThread;

/// How long to wait for the cores to exit after a failed startup.
const GIVE_UP: Duration = Duration::from_secs(30);

/// A handle to a running broker.
#[derive(Debug)]
pub struct RunningBroker {
    stages: Arc<Lifecycle>,
    cores: Vec<Executor<Result<(), String>>>,
    advertised: Vec<Listener>,
    bound: Vec<SocketAddr>,
    admin: Option<admin::AdminListener>,
    peers: Option<SocketAddr>,
    log_dirs: LogDirs,
    stop: Duration,
    /// Whether the clean shutdown marker must be omitted. A read-only broker does not report an earlier crash to the
    /// cluster, so the next startup must still see the shutdown as unclean.
    stays_unclean: bool,
    /// The directories that the startup left offline, which may only have lacked space.
    full_dirs: Vec<SpaceWatch>,
    _monitors: Vec<DataDirMonitor>,
    _pressure: PressureMonitor,
    _cpu_watch: Option<ShardCpuWatch>,
    _watch: Option<ReloadThread>,
    _locks: Option<LockedDirs>,
}

impl RunningBroker {
    /// The advertised `host:port` of the first listener. Empty on a dedicated controller.
    #[must_use]
    pub fn brokers(&self) -> String {
        self.advertised.first().map(Listener::address).unwrap_or_default()
    }

    /// Returns the log directories, starting with the metadata directory.
    #[must_use]
    pub fn log_dirs(&self) -> &LogDirs {
        &self.log_dirs
    }

    /// Returns the bound address of each client listener.
    #[must_use]
    pub fn bound(&self) -> &[SocketAddr] {
        &self.bound
    }

    /// Returns the address of the admin endpoint, if it is enabled.
    #[must_use]
    pub fn admin(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(admin::AdminListener::address)
    }

    /// Returns the address of the inter-broker listener, if there is one.
    #[must_use]
    pub fn peers(&self) -> Option<SocketAddr> {
        self.peers
    }

    /// Shuts the broker down. It stops reading requests, responds to those in flight, writes all acknowledged records
    /// to their segments, and truncates the files to their exact length.
    ///
    /// # Errors
    /// If a core could not finish its shutdown. Acknowledged records are still safe in the journals.
    pub fn stop(self) -> Result<(), StartError> {
        let cores = self.cores.len();
        self.stages.set(LifecycleStage::Leave);
        self.stages.until_drained(cores, self.stop + GIVE_UP);
        self.stages.set(LifecycleStage::Close);
        let (mut executors, mut result) = (self.cores.into_iter(), Ok(()));
        for dir in self.log_dirs.iter().filter(|dir| dir.cores > 0) {
            let mut closed = Ok(());
            for core in executors.by_ref().take(dir.cores.into()) {
                closed = closed.and(core.join().unwrap_or_else(|_| Err("a core panicked".to_owned())));
            }
            result = result.and(match dir.status.lost_reason().map(str::to_owned).or(closed.err()) {
                Some(failure) => Err(StartError::failed(failure)),
                None if self.stays_unclean => Ok(()),
                None => node_file::mark_clean(Path::new(&dir.path)),
            });
        }
        result
    }
}

/// Starts a broker, and returns once it is serving clients.
///
/// # Errors
/// See [`StartError`].
pub fn start(config: Config) -> Result<RunningBroker, StartError> {
    start_unless(config, &AtomicBool::new(false))
}

/// Like [`start`], but aborts when `stop` is set. Startup can wait a long time for the other brokers of a cluster.
fn start_unless(config: Config, stop: &AtomicBool) -> Result<RunningBroker, StartError> {
    let _first_reading = clock::now();
    config.warning.iter().for_each(|warning| tracing::warn!("{warning}"));
    let mut dirs = LockedDirs::lock(&config)?;
    let mut full_dirs: Vec<_> = dirs.extra_paths().map(|path| SpaceWatch::start(path, &config)).collect();
    let mut probes = DiskProbes::default();

    loop {
        match try_start(config.clone(), &mut dirs, &mut probes, stop) {
            Err(StartError::LogDir(failure)) if dirs.take_offline(&failure) => {}
            started => {
                let running = started?;
                full_dirs.retain(|watch| watch.is_offline_in(&running.log_dirs));
                return Ok(RunningBroker { full_dirs, _locks: Some(dirs), ..running });
            }
        }
    }
}

/// Starts a broker on the directories that are online.
fn try_start(
    config: Config,
    dirs: &mut LockedDirs,
    probes: &mut DiskProbes,
    stop: &AtomicBool,
) -> Result<RunningBroker, StartError> {
    let data = dirs.online()[0].to_owned();
    let limits = MemoryLimits::new(config.memory_limit);
    let memory_limit = limits.lowest().bytes;
    let (shards, cpus) = place_shards(&config, dirs, memory_limit, probes)?;
    let cores = cpus.len();

    let memory = memory::plan(&config, cores, memory_limit)?;
    let pressure = PressureMonitor::start(&memory, limits)?;
    let bucket = open_bucket(&config, cores)?.inspect(object_store::warn_if_ephemeral);
    let of_bucket = bucket.as_ref().map_or(0, |_| BucketClient::descriptors(cores));
    let descriptors = DescriptorBudget::of_process(cores, of_bucket)?;
    let BoundPorts { bound, advertised, direct, peers, per_core } = ports::open(&config, cores as u16)?;

    first_users::seed(&data, &config.initial_users)?;
    let origin = dirs.open_metadata(config.broker.node_id)?;
    if peers.is_some() {
        node_file::keep_copy_with_metadata(&data)?;
    }
    let (mut extra_dirs, extras_unclean) = dirs.open_extras(&shards.counts(), config.read_only)?;
    if !config.read_only {
        shards.store();
    }

    let scheduler = DiskScheduler::default();
    disk_limits::share_schedulers(&data, &scheduler, &mut extra_dirs);
    let clients = Arc::new(ClientSecurity::new(Uuid::new_v4()));
    let of_users = |e| {
        StartError::precondition(format!(
            "cannot process first_users or initial_users in {}: {e}",
            data.display()
        ))
    };
    let first_users =
        if config.read_only { Default::default() } else { first_users::read(&data).map_err(of_users)? };
    let (keys, watch) = encryption::load(&config.broker, &clients)?;

    let (shared_descriptors, of_connections) = descriptors.open();
    let admission = ConnectionLimiter::new(serve::connection_limits(&config.broker), of_connections);
    let stages = Arc::new(Lifecycle::default());
    let setup = Setup {
        cluster: origin.cluster,
        directory: origin.directory,
        unclean: origin.unclean || extras_unclean,
        extra_dirs,
        is_metadata_only: dirs.is_metadata_only,
        data_dir: data.to_string_lossy().into_owned(),
        settings: config.broker.clone(),
        advertised: advertised.clone(),
        direct,
        cores: cores as u16,
        read_only: config.read_only,
        tick: config.tick,
        sizes: CoreSizes {
            journal_bytes: config.journal_bytes,
            journal_bytes_first: config.journal_bytes_first,
            journal_files: config.journal_files,
            receive_bytes: memory.per_shard(memory.receive),
            requests_bytes_max: memory.per_shard(memory.large_requests),
            copy_bytes: memory.per_shard(memory.copies),
            is_receive_fixed: memory.is_receive_fixed,
            is_copy_fixed: memory.is_copy_fixed,
            cache_bypass_rate: memory.cache.bypass_rate(),
            compaction_bytes: memory.per_shard(memory.compaction),
            group_bytes_max: memory.groups as usize,
            transaction_bytes_max: memory.transactions as usize,
            producer_bytes: memory.per_shard(memory.producers),
            fetch_bytes: memory.per_shard(memory.fetches),
            adopted_bytes_min: storage::shard::ADOPTED_BYTES_MIN,
            tiering: TieringSizes::for_memory(memory.tiering / memory.shards),
        },
        memory: pressure.shared.clone(),
        descriptors: shared_descriptors,
        clients,
        directory_status: Arc::default(),
        last_write: LastWrite::default(),
        tight_cores: ReadMemoryPressure::default(),
        space_turns: SpaceTurns::default(),
        scheduler,
        shutdown_budget: ShutdownBudget::default(),
    };
    let log_dirs = setup.log_dirs();
    let board = Arc::new(AdminState::new(cores, log_dirs.to_vec()));
    let shared = Arc::new(BrokerContext {
        peers: peers.and_then(|bound| peer_setup(&config.broker, bound, advertised.first())),
        setup: Arc::new(setup),
        config,
        memory,
        cache: pressure.cache.clone(),
        log_dirs: log_dirs.clone(),
        admission: Arc::new(admission),
        keys,
        first_users,
        descriptors,
        bucket,
        stages: stages.clone(),
        board: board.clone(),
        shard_threads: Default::default(),
    });

    let admin = shared.config.admin.map(|address| open_admin(&shared, &shards, address)).transpose()?;
    let cores = start_cores(&shared, &cpus, per_core, stop)?;
    tracing::info!("running {shards}");

    if !shared.first_users.is_empty() {
        first_users::remove(&data).map_err(of_users)?;
    }
    if shared.peers.is_some() {
        // The broker may have replaced a lost `meta/` with a copy from the active controller.
        node_file::keep_copy(&data)?;
    }
    dirs.adopt_extras(origin.directory);
    let monitors = DataDirMonitor::start_all(&log_dirs, shared.config.disk_limit)?;
    board.set_serving();
    let stop = shared.config.stop;
    Ok(RunningBroker {
        stages,
        cores,
        advertised,
        bound,
        admin,
        peers,
        log_dirs,
        stop,
        stays_unclean: shared.setup.read_only && shared.setup.unclean,
        full_dirs: Vec::new(),
        _monitors: monitors,
        _pressure: pressure,
        _cpu_watch: watch_shard_cpu(&shared, shards.spare_cpus()),
        _watch: watch,
        _locks: None,
    })
}

/// Chooses the number of shards, and the CPU of each.
fn place_shards(
    config: &Config,
    dirs: &LockedDirs,
    memory_limit: u64,
    probes: &mut DiskProbes,
) -> Result<(ShardPlan, Vec<Cpu>), StartError> {
    let cpus = config.cores.executors();
    let mut shards = ShardPlan::new(config, cpus.len(), memory_limit, &dirs.online(), dirs.is_metadata_only)?;
    if !config.read_only {
        shards.probe_new_dirs(probes);
    }

    let cpus = if shards.spare_cpus() > 0 { config.cores.for_few_shards(cpus) } else { cpus };
    let cpus = cpus.into_iter().cycle().take(shards.total()).collect();
    Ok((shards, cpus))
}

/// Watches the shards if there could be more of them. Shards that poll are busy at any load.
fn watch_shard_cpu(shared: &BrokerContext, spare_cpus: usize) -> Option<ShardCpuWatch> {
    let threads = shared.shard_threads.lock().expect("the lock is never poisoned").clone();
    (spare_cpus > 0 && shared.config.busy_poll.is_zero()).then(|| ShardCpuWatch::start(threads, spare_cpus))
}

/// Opens the admin endpoint before the cores start, so that `/health` can explain a slow startup.
fn open_admin(
    shared: &BrokerContext,
    shards: &ShardPlan,
    address: SocketAddr,
) -> Result<admin::AdminListener, StartError> {
    let routes = admin::Routes {
        state: shared.board.clone(),
        memory: admin::MemoryMetrics {
            plan: shared.memory.clone(),
            shared: shared.setup.memory.clone(),
            cache: shared.cache.clone(),
        },
        host: admin::HostPage {
            node_id: shared.config.broker.node_id.0,
            probe: shared.config.host_probe,
            shards: shards.summary(),
        },
        startup: shared.peers.as_ref().map(|peers| peers.status.clone()).unwrap_or_default(),
    };
    admin::AdminListener::bind(address, &shared.config.admin_ips, shared.keys.admin.clone(), routes)
        .map_err(|(at, e)| StartError::port("admin.listen", at, &e))
}

/// Returns the inter-broker configuration, or `None` if there is no inter-broker listener.
///
/// The advertised address is this broker's entry in `controller.quorum.voters`, or else its advertised controller
/// listener, or else the `bound` address. A wildcard address is replaced by the advertised host of the first client
/// `listener`.
fn peer_setup(
    settings: &BrokerSettings,
    bound: SocketAddr,
    listener: Option<&Listener>,
) -> Option<PeerSetup> {
    let peers = settings.peers.as_ref()?;
    let secret = settings.given("interbroker.secret").map(|given| given.value).unwrap_or_default();
    let others = peers.voters.iter().filter(|(node, _)| *node != settings.node_id);
    let named = peers.voters.iter().find(|(node, _)| *node == settings.node_id);
    let host = match listener {
        _ if !bound.ip().is_unspecified() => peers.listen.host.clone(),
        Some(listener) => listener.host.clone(),
        None => rustix::system::uname().nodename().to_string_lossy().into_owned(),
    };
    // All brokers may share one bootstrap list, so filter out this broker's own address.
    let is_own = |at: &Address| {
        at.port == bound.port()
            && [host.as_str(), "localhost", "127.0.0.1", "::1"].contains(&at.host.as_str())
    };
    let mut bootstrap: Vec<Address> = peers.bootstrap.iter().filter(|at| !is_own(at)).cloned().collect();
    let configured = named.map(|(_, address)| address).or(peers.advertised.as_ref());
    let address = configured.cloned().unwrap_or(Address { host, port: bound.port() });
    ports::warn_if_ipv6_is_needed(bound, &address.host);
    if peers.is_bootstrap_voter {
        bootstrap.push(address.clone());
    }
    Some(PeerSetup {
        protocols: ProtocolVersions::SUPPORTED,
        status: Default::default(),
        secret: Secret::new(&secret),
        incarnation: Uuid::new_v4(),
        brokers: others.cloned().collect(),
        is_listed_voter: named.is_some(),
        bootstrap,
        address,
    })
}

/// Starts core 0, which loads the metadata, and then the other cores. Returns once all have recovered their journals
/// and are serving.
fn start_cores(
    shared: &Arc<BrokerContext>,
    cpus: &[Cpu],
    doors: Vec<CoreSockets>,
    stop: &AtomicBool,
) -> Result<Vec<Executor<Result<(), String>>>, StartError> {
    let (report, reports) = mpsc::channel::<Result<(), StartError>>();
    let (boot, booted) = mpsc::channel::<BootHandoff>();
    let mut parts = Mailboxes::join(shared.setup.cores).into_iter().zip(doors).enumerate().map(
        |(id, (mailboxes, doors))| CoreParts {
            id: CoreId(id as u16),
            mailboxes,
            doors,
            shared: shared.clone(),
            report: report.clone(),
        },
    );
    let mut idle = io_backend::prepare(&shared.config, &shared.memory, cpus)?.into_iter();
    let mut next_idle = || idle.next().expect("each core has an executor");
    let mut cores = Vec::with_capacity(cpus.len());
    let zero = parts.next().expect("a broker has at least one core");
    let result = (|| {
        cores.push(next_idle().run(move || serve::first(zero, boot)));
        let Some(booted) = next(&booted, stop) else {
            return Err(next(&reports, stop).and_then(Result::err).unwrap_or_else(StartError::silent));
        };
        for (part, seed) in parts.by_ref().zip(booted.seeds) {
            let registration = booted.registration.clone();
            cores.push(next_idle().run(move || serve::further(part, seed, registration)));
        }
        let every_core = || {
            (0..shared.setup.cores)
                .try_for_each(|_| next(&reports, stop).unwrap_or_else(|| Err(StartError::silent())))
        };
        every_core()?;
        shared.stages.set(LifecycleStage::Serve);
        every_core()
    })();
    if let Err(error) = result {
        shared.stages.set(LifecycleStage::Abort);
        idle.for_each(IdleExecutor::discard);
        for core in cores {
            let _ = core.join();
        }
        return Err(error);
    }
    io_backend::log(&shared.config, &shared.memory, &cores);
    tracing::info!("{}", shared.memory);
    Ok(cores)
}

/// Waits for the next message from a core. Returns `None` if the core has exited or `stop` is set.
fn next<T>(from: &mpsc::Receiver<T>, stop: &AtomicBool) -> Option<T> {
    const LOOK_EVERY: Duration = Duration::from_millis(50);
    loop {
        match from.recv_timeout(LOOK_EVERY) {
            Ok(word) => return Some(word),
            Err(mpsc::RecvTimeoutError::Timeout) if !stop.load(Ordering::Relaxed) => {}
            Err(_) => return None,
        }
    }
}

/// Signals within this interval of the first signal count as the same stop request. Duplicate signals come from
/// `timeout`, from an init process that signals a whole process group, or from a hook that runs alongside the
/// container's supervisor.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// Runs a broker until it receives a signal. Prints one line once it is serving, and returns after a clean shutdown.
/// Another signal, at least a second after the first, exits the process immediately without losing acknowledged
/// records.
///
/// If a log directory that was too full to open has space again, the broker shuts down and `restart` replaces the process.
///
/// # Errors
/// See [`StartError`] and [`StartError::exit_code`].
pub fn run(config: Config, restart: Option<Command>) -> Result<(), StartError> {
    let mut signals =
        signal_hook::iterator::Signals::new([signal_hook::consts::SIGTERM, signal_hook::consts::SIGINT])
            .map_err(|e| StartError::failed(format!("failed to install signal handlers: {e}")))?;
    let began = Instant::now();
    keep_pages_small();
    if let Err(error) = runtime::heap::start_purge_thread() {
        tracing::warn!(%error, "failed to start the thread that returns unused memory to the operating system");
    }
    let (wish, wishes) = mpsc::channel();
    let stop = Arc::new(AtomicBool::new(false));
    let told_to_stop = stop.clone();
    std::thread::spawn(move || {
        for _ in signals.forever() {
            told_to_stop.store(true, Ordering::Relaxed);
            if wish.send(Instant::now()).is_err() {
                return;
            }
        }
    });
    let running = match start_unless(config, &stop) {
        Err(_) if stop.load(Ordering::Relaxed) => {
            tracing::info!("stopped by a signal during startup");
            return Ok(());
        }
        started => started?,
    };
    announce(&running, began);
    let full_dirs = if restart.is_some() { running.full_dirs.as_slice() } else { &[] };
    let told = directory::wait_for_stop(&running.log_dirs, full_dirs, &wishes);
    tracing::info!("stopping");
    std::thread::spawn(move || {
        let Some(told) = told.or_else(|| wishes.recv().ok()) else { return };
        wishes.iter().find(|again| again.duration_since(told) >= DUPLICATE_SIGNAL_WINDOW);
        tracing::warn!("received a second signal, stopping at once; the next startup replays the journals");
        std::process::exit(130);
    });
    let stopped = running.stop();
    let Some(mut command) = restart.filter(|_| told.is_none() && !stop.load(Ordering::Relaxed)) else {
        return stopped;
    };
    if let Err(error) = stopped {
        tracing::warn!(%error, "the shutdown before the restart was not clean");
    }
    // Only a new process image releases all sockets and buffers of the stopped cores.
    Err(StartError::failed(format!("failed to restart: {}; start the broker again", command.exec())))
}

/// Logs that the broker is serving, and prints its addresses.
fn announce(running: &RunningBroker, began: Instant) {
    tracing::info!(
        brokers = running.brokers(),
        cores = running.cores.len(),
        took_ms = began.elapsed().as_millis() as u64,
        "serving"
    );
    let mut stdout = std::io::stdout();
    // Keep serving even if stdout is closed.
    let admin = running.admin().map(|at| format!(" ADMIN={at}")).unwrap_or_default();
    let address = match running.peers().filter(|_| running.advertised.is_empty()) {
        Some(controller) => format!("CONTROLLER={controller}"),
        None => format!("BROKERS={}", running.brokers()),
    };
    let _ = writeln!(stdout, "ready {address}{admin}").and_then(|()| stdout.flush());
}

/// Disables transparent huge pages, which would waste a third of the heap: an idle broker used 91 MiB with them and
/// 75 MiB without. The heap is small compared with the buffer pool. A failure to disable them is harmless.
fn keep_pages_small() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "failed to disable transparent huge pages");
    }
}
