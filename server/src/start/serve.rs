//! Starts, runs and stops one core with its sockets and mailboxes.

use std::rc::Rc;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use base::io::{DiskError, DiskFault, ObjectStore};
use base::{CoreId, TopicId};
use bucket::BucketClient;
use cluster::controller::BrokerRegistration;
use cluster::quorum::QuorumMember;
use engine::memory::MemoryPlan;
use engine::node::{
    BootError, Booted, ClusterArgs, CoreArgs, CoreError, CoreSeed, LogDir, LogDirFailure, LogDirs, PeerSetup,
    Setup, StartupError, boot_broker, open_core, start_cores,
};
use metadata::config::BrokerSettings;
use metadata::{AppendError, METADATA_DIRECTORY, OpenError};
use runtime::executor::{Task, sleep, spawn};
use runtime::{CacheBudget, DiskSettings, RingDisk};
use rustix::process::Pid;
use storage::shard::RecoveryError;

use super::descriptors::DescriptorBudget;
use super::error::StartError;
use super::mailboxes::Mailboxes;
use super::ports::CoreSockets;
use super::stage::{Lifecycle, LifecycleStage};
use crate::admin::{AdminState, start_core_tasks};
use crate::config::Config;
use crate::net::{ConnectionLimiter, ConnectionLimits, Net, NetSettings};
use crate::peer::PeerNetwork;
use crate::runtime::{Core, CoreRuntime, Handler, TimeoutSettings, clock};

/// How long a stopping core waits for disk operations in flight.
const DISK_WAIT: Duration = Duration::from_secs(2);

/// The startup arguments that all cores share.
pub(super) struct BrokerContext {
    pub(super) setup: Arc<Setup>,
    pub(super) config: Config,
    pub(super) memory: MemoryPlan,
    pub(super) cache: Arc<CacheBudget>,
    pub(super) log_dirs: LogDirs,
    pub(super) admission: Arc<ConnectionLimiter>,
    pub(super) keys: super::encryption::PortTlsConfigs,
    /// The initial users from `ringlog cluster init`.
    pub(super) first_users: cluster::controller::BootstrapUsers,
    /// The file descriptor budget for connections and files.
    pub(super) descriptors: DescriptorBudget,
    /// The client for the bucket of tiered storage, if `tiering.url` is set.
    pub(super) bucket: Option<BucketClient>,
    pub(super) stages: Arc<Lifecycle>,
    pub(super) board: Arc<AdminState>,
    /// The threads of the cores that have started.
    pub(super) shard_threads: Mutex<Vec<Pid>>,
    /// The inter-broker settings, unless the broker runs standalone.
    pub(super) peers: Option<PeerSetup>,
}

/// The startup arguments of one core.
pub(super) struct CoreParts {
    pub(super) id: CoreId,
    pub(super) mailboxes: Mailboxes,
    pub(super) doors: CoreSockets,
    pub(super) shared: Arc<BrokerContext>,
    /// The channel on which the core reports a startup error, or reports success twice: after recovery, and when it
    /// starts serving clients.
    pub(super) report: mpsc::Sender<Result<(), StartError>>,
}

/// The boot results that core 0 passes to the other cores.
pub(super) struct BootHandoff {
    pub(super) seeds: Vec<CoreSeed>,
    /// This broker's registration, unless it runs standalone.
    pub(super) registration: Option<BrokerRegistration>,
}

/// Runs core 0, which boots the broker and passes the results to the other cores before it serves clients.
pub(super) async fn first(mut parts: CoreParts, others: mpsc::Sender<BootHandoff>) -> Result<(), String> {
    let _span = name_directory_in_logs(&parts);
    let report = parts.report.clone();
    let result = async {
        let shared = parts.shared.clone();
        let mut disks = Vec::new();
        for dir in shared.log_dirs.iter().filter(|dir| dir.cores > 0) {
            disks.push(open_disk(&shared, dir).await?);
        }
        let network = parts
            .doors
            .peers
            .take()
            .map(|sockets| PeerNetwork::listen(sockets, shared.keys.interbroker.clone()))
            .transpose();
        let network = network.map_err(|e| cannot_listen(parts.id, e))?;
        let (cluster, stopped) =
            (network.as_ref().zip(shared.peers.as_ref()), shared.stages.reached(LifecycleStage::Leave));
        let booted = boot_broker(&CoreRuntime, &disks, &shared.setup, cluster, stopped).await;
        let Booted { mut seeds, registration, member, deleted } =
            booted.map_err(|error| startup_error(&shared, error))?;
        let disk = disks.into_iter().next().expect("the metadata directory is online");
        let seed = seeds.remove(0);
        let _ = others.send(BootHandoff { seeds, registration: registration.clone() });
        start_core(parts, disk, CoreStart { seed, registration, member: Some(member), deleted, network })
            .await
    };
    report_and_serve(result.await, &report).await
}

/// Runs a core other than core 0.
pub(super) async fn further(
    parts: CoreParts,
    seed: CoreSeed,
    registration: Option<BrokerRegistration>,
) -> Result<(), String> {
    let _span = name_directory_in_logs(&parts);
    let report = parts.report.clone();
    let result = async {
        let disk = open_disk(&parts.shared, parts.shared.log_dirs.of_core(parts.id)).await?;
        start_core(
            parts,
            disk,
            CoreStart { seed, registration, member: None, deleted: Vec::new(), network: None },
        )
        .await
    };
    report_and_serve(result.await, &report).await
}

/// Adds the core's log directory to every message that this thread logs, because file names and shard numbers are
/// relative to that directory.
fn name_directory_in_logs(parts: &CoreParts) -> Option<tracing::span::EnteredSpan> {
    let dirs = &parts.shared.log_dirs;
    (dirs.len() > 1).then(|| tracing::error_span!("log_dir", path = dirs.of_core(parts.id).path).entered())
}

async fn report_and_serve(
    started: Result<RunningCore, StartError>,
    report: &mpsc::Sender<Result<(), StartError>>,
) -> Result<(), String> {
    match started {
        Ok(serving) => {
            let _ = report.send(Ok(()));
            serving.until_stopped().await
        }
        Err(error) => {
            let message = error.to_string();
            let _ = report.send(Err(error));
            Err(message)
        }
    }
}

fn startup_error(shared: &BrokerContext, error: StartupError) -> StartError {
    if let StartupError::Boot(
        BootError::Metadata(OpenError::Disk(cause)) | BootError::Append(AppendError::Disk(cause)),
    ) = &error
        && let Some(full) = disk_full_error(shared, &shared.log_dirs[0], cause)
    {
        return full;
    }
    match error {
        StartupError::Cluster(error) => StartError::precondition(error.to_string()),
        StartupError::ClusterId(mismatch) => super::cluster_id::refusal(&shared.config, &mismatch),
        StartupError::Boot(BootError::Recovery(refused)) => {
            recovery_error(shared, &shared.log_dirs[0], refused)
        }
        StartupError::Boot(error @ BootError::OutdatedMetadata(_)) => {
            StartError::precondition(error.to_string())
        }
        StartupError::Boot(BootError::LogDir(failure)) => failure.into(),
        StartupError::StoppedBeforeRecovery => {
            restore_clean_markers(shared).err().unwrap_or_else(|| StartError::failed(error.to_string()))
        }
        error => StartError::failed(error.to_string()),
    }
}

/// Puts back the clean shutdown markers that this start has removed.
fn restore_clean_markers(shared: &BrokerContext) -> Result<(), StartError> {
    if shared.setup.unclean {
        return Ok(());
    }

    let mut opened = shared.log_dirs.iter().filter(|dir| dir.cores > 0);
    opened.try_for_each(|dir| super::node_file::mark_clean(std::path::Path::new(&dir.path)))
}

fn cannot_listen(core: CoreId, error: std::io::Error) -> StartError {
    StartError::failed(format!("core {} cannot listen: {error}", core.0))
}

async fn open_disk(shared: &BrokerContext, dir: &LogDir) -> Result<RingDisk, StartError> {
    let settings = DiskSettings {
        files_max: shared.descriptors.files_per_core,
        outside_pool_bytes_max: shared.setup.sizes.requests_bytes_max,
        ..DiskSettings::default()
    };
    let opened = RingDisk::open(&dir.path, settings).await;
    opened.inspect(|disk| disk.use_cache(shared.cache.clone())).map_err(|e| {
        if dir.id == METADATA_DIRECTORY {
            StartError::failed(format!("cannot open the data directory {}: {e}", dir.path))
        } else {
            LogDirFailure::new(dir, &e).into()
        }
    })
}

/// Converts a recovery failure to an error for the operator.
fn recovery_error(shared: &BrokerContext, dir: &LogDir, error: RecoveryError) -> StartError {
    match error {
        RecoveryError::Disk(e) => disk_full_error(shared, dir, &e)
            .unwrap_or_else(|| StartError::failed(format!("journal recovery failed: {e}"))),
        refused => StartError::precondition(format!("cannot recover the data directory: {refused}")),
    }
}

/// Returns an error with recovery instructions if the disk is full.
fn disk_full_error(shared: &BrokerContext, dir: &LogDir, error: &DiskError) -> Option<StartError> {
    let journals = shared.setup.sizes.journal_bytes * shared.setup.sizes.journal_files as u64;
    (error.fault == DiskFault::NoSpace).then(|| {
        StartError::failed(format!(
            "the disk of {} is full ({error}): free up to {} MiB outside the data directory and restart the broker; \
             no acknowledged data is lost",
            dir.path,
            (journals * u64::from(dir.cores)) >> 20,
        ))
    })
}

/// A core that is serving clients.
struct RunningCore {
    core: Rc<Core>,
    net: Rc<Net>,
    shared: Arc<BrokerContext>,
    doors: Vec<Task<()>>,
    /// The engine's background tasks.
    engine_tasks: Vec<Task<()>>,
    /// The tasks that close timed-out connections and publish metrics.
    server_tasks: Vec<Task<()>>,
}

/// The results of the broker's boot that one core needs in order to start.
struct CoreStart {
    seed: CoreSeed,
    registration: Option<BrokerRegistration>,
    member: Option<QuorumMember<RingDisk>>,
    deleted: Vec<TopicId>,
    /// The inter-broker listener that core 0 opened during boot.
    network: Option<PeerNetwork>,
}

async fn start_core(parts: CoreParts, disk: RingDisk, start: CoreStart) -> Result<RunningCore, StartError> {
    let shared = parts.shared;
    shared.shard_threads.lock().expect("the lock is never poisoned").push(rustix::thread::gettid());

    let CoreStart { seed, registration, member, deleted, network } = start;
    let admission = shared.admission.clone();
    let apply = Box::new(move |settings: &BrokerSettings| {
        admission.limit(connection_limits(settings));
    });
    let store = shared.bucket.clone().map(|client| Rc::new(client) as Rc<dyn ObjectStore>);
    let args = CoreArgs { runtime: CoreRuntime, disk, member, apply, store };
    let dir = shared.log_dirs.of_core(parts.id);
    let core = open_core(&shared.setup, args, seed).await.map_err(|error| match error {
        CoreError::LogDir(failure) => failure.into(),
        CoreError::Recovery(refused) => recovery_error(&shared, dir, refused),
        CoreError::Journal { error: ref disk_error, .. } => {
            disk_full_error(&shared, dir, disk_error).unwrap_or_else(|| StartError::failed(error.to_string()))
        }
        error => StartError::failed(error.to_string()),
    })?;
    let _ = parts.report.send(Ok(()));
    if shared.stages.reached(LifecycleStage::Serve).await != LifecycleStage::Serve {
        return Err(StartError::failed("recovery failed on another core"));
    }
    let net = Net::new(
        net_settings(&shared),
        core.buffers.clone(),
        core.leases.clone(),
        core.copy_budget.clone(),
        core.counters.clone(),
        core.clocks.clone(),
        shared.admission.clone(),
    );
    let (target_net, own) = (net.clone(), Rc::downgrade(&core));
    core.set_migration_handler(move |moving| {
        let core = own.upgrade().expect("the core is alive while it handles messages");
        target_net.adopt(moving, &Handler::new(core));
    });
    parts.mailboxes.open(&core);
    let opened = parts
        .doors
        .peers
        .map(|sockets| PeerNetwork::listen(sockets, shared.keys.interbroker.clone()))
        .transpose();
    let network = network.or(opened.map_err(|e| cannot_listen(core.id, e))?);
    let cluster = shared.peers.as_ref().zip(registration).map(|(peers, registration)| ClusterArgs {
        networks: network.into_iter().collect(),
        peers,
        registration,
    });
    let (cores, stopped) = (std::slice::from_ref(&core), shared.stages.reached(LifecycleStage::Leave));
    let started = start_cores(cores, &shared.setup, cluster, deleted, &shared.first_users, stopped).await;
    let engine_tasks = started.map_err(|error| startup_error(&shared, error))?.remove(0);
    let mut server_tasks = vec![spawn(net.clone().run_sweep())];
    server_tasks.push(spawn(net.clone().run_certificate_checks(shared.keys.listeners.clone())));
    if core.id == CoreId(0) && shared.log_dirs.len() > 1 {
        server_tasks.push(spawn(super::directory::watch_metadata_writes(core.clone())));
    }
    let (has_admin, counted) = (shared.config.admin.is_some(), net.clone());
    server_tasks.extend(start_core_tasks(&core, &shared.board, has_admin, move || counted.connections()));
    let mut doors = Vec::new();
    for (listener, door) in parts.doors.clients {
        let (handler, encryption) = (Handler::new(core.clone()), shared.keys.listeners[listener].clone());
        shared.board.watchdog.client_ports.add(core.id, &door).map_err(|e| cannot_listen(core.id, e))?;
        let task = net.listen(door, listener, encryption, handler).map_err(|e| cannot_listen(core.id, e))?;
        doors.push(task);
    }
    Ok(RunningCore { core, net, shared, doors, engine_tasks, server_tasks })
}

/// The connection limits that follow from the settings.
pub(super) fn connection_limits(settings: &BrokerSettings) -> ConnectionLimits {
    ConnectionLimits {
        total: settings.connections_max as usize,
        per_ip: settings.connections_per_ip_max as usize,
        per_ip_overrides: settings.connections_per_ip_overrides.clone(),
        per_listener: settings
            .listeners
            .iter()
            .map(|listener| settings.connections_per_listener.get(&listener.name))
            .collect(),
    }
}

impl RunningCore {
    async fn until_stopped(self) -> Result<(), String> {
        let RunningCore { core, net, shared, doors, engine_tasks, server_tasks } = self;
        let stages = &shared.stages;
        stages.reached(LifecycleStage::Leave).await;
        if core.id == CoreId(0) {
            core.controlled_shutdown().await;
            stages.set(LifecycleStage::Drain);
        }
        stages.reached(LifecycleStage::Drain).await;
        for door in doors {
            door.cancel().await;
        }
        net.drain();
        core.stop_waiting();
        net.drained(clock::now().mono.after(shared.config.stop)).await;
        core.record_shutdown().await;
        stages.drained();
        stages.reached(LifecycleStage::Close).await;
        let closed = core.shut_down(engine_tasks).await;
        for task in server_tasks {
            task.cancel().await;
        }
        // Wait for the disk operations of cancelled tasks, because they still complete on this core.
        let deadline = clock::now().mono.after(DISK_WAIT);
        while runtime::ops_in_flight() > 0 && clock::now().mono < deadline {
            sleep(Duration::from_millis(1)).await;
        }
        closed.map_err(|e| format!("core {} did not shut down cleanly: {e}", core.id.0))
    }
}

fn net_settings(shared: &BrokerContext) -> NetSettings {
    let config = &shared.config;
    NetSettings {
        request_bytes_max: shared.memory.request_bytes_max as usize,
        timeouts: TimeoutSettings {
            idle: config.broker.connections_idle_ms_max.map(Duration::from_millis),
            first_frame: config.first_frame,
            frame: config.frame,
            send_stall: config.send_stall,
        },
    }
}
