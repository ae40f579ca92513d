//! The steps of startup, from locking the log directories to serving clients.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use base::io::Address;
use bucket::BucketClient;
use cluster::peer::{ProtocolVersions, Secret};
use engine::node::{CoreSizes, PeerSetup, Setup, TieringSizes};
use metadata::config::{BrokerSettings, Listener};
use runtime::executor::Cpu;
use storage::shard::{DiskScheduler, SharedDirectory, ShutdownBudget};
use uuid::Uuid;

use super::descriptors::DescriptorBudget;
use super::directory::DataDirMonitor;
use super::error::StartError;
use super::executors::start_cores;
use super::log_dirs::LockedDirs;
use super::memory::{self, PressureMonitor};
use super::memory_limits::MemoryLimits;
use super::object_store::{self, open_bucket};
use super::offline_watch::OfflineDirWatch;
use super::ports::{self, BoundPorts};
use super::running::RunningBroker;
use super::serve::{self, BrokerContext};
use super::shards::{DiskProbes, ShardCpuWatch, ShardPlan};
use super::stage::Lifecycle;
use super::threads::ThreadBudget;
use super::{cluster_id, disk_limits, encryption, first_users, node_file, volatile};
use crate::admin::{self, AdminState};
use crate::config::Config;
use crate::net::ConnectionLimiter;
use crate::runtime::{ClientSecurity, LastWrite, ReadMemoryPressure, clock};

/// Starts a broker, and returns once it is serving clients.
///
/// # Errors
/// See [`StartError`].
pub fn start(config: Config) -> Result<RunningBroker, StartError> {
    start_unless(config, &AtomicBool::new(false))
}

/// Like [`start`], but aborts when `stop` is set. Startup can wait a long time for the other brokers of a cluster.
pub(super) fn start_unless(mut config: Config, stop: &AtomicBool) -> Result<RunningBroker, StartError> {
    let _first_reading = clock::now();
    config.warning.iter().for_each(|warning| tracing::warn!("{warning}"));

    let mut dirs = LockedDirs::lock(&config)?;
    cluster_id::check_directory(&config, dirs.online()[0])?;
    volatile::check(&mut config, &dirs.online())?;

    let watches = dirs.extra_paths().map(|path| OfflineDirWatch::start(path, dirs.absent(path), &config));
    let mut offline_dirs = watches.collect::<Result<Vec<_>, _>>()?;
    let mut probes = DiskProbes::default();

    loop {
        match try_start(config.clone(), &mut dirs, &mut probes, stop) {
            Err(StartError::LogDir(failure)) if dirs.take_offline(&failure) => {}
            started => {
                let running = started?;
                offline_dirs.retain(|watch| watch.is_offline_in(&running.log_dirs));
                return Ok(RunningBroker { offline_dirs, _locks: Some(dirs), ..running });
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

    let memory = memory::plan(&config, &shards, memory_limit)?;
    memory::apply(&memory);
    ThreadBudget::of_process(cores).check()?;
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
    // Even the recovery of a read-only broker removes shards.
    shards.store();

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
            journal_fill_bytes: config.journal_fill_bytes,
            receive_bytes: memory.per_shard(memory.receive),
            requests_bytes_max: memory.per_shard(memory.large_requests),
            copy_bytes: memory.per_shard(memory.copies),
            is_receive_fixed: memory.is_receive_fixed,
            is_copy_fixed: memory.is_copy_fixed,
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
        shared_directory: SharedDirectory::default(),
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

    board
        .watchdog
        .start()
        .map_err(|e| StartError::failed(format!("cannot start the watchdog's thread: {e}")))?;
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
        offline_dirs: Vec::new(),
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
        shards.probe_undecided_dirs(probes);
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
        has_durable_replicas: !shards.durable_shards().is_empty(),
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
    let mut bootstrap = peers.bootstrap.clone();
    bootstrap.retain(|address| !is_own_address(address, &host, bound));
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

/// Whether `address` reaches the listener that is bound to `bound` and advertises `host`. Another broker of this machine
/// may have the same port on another IP address, and taking it for this one would start a second cluster.
fn is_own_address(address: &Address, host: &str, bound: SocketAddr) -> bool {
    let listens_on = |ip: IpAddr| bound.ip() == ip || bound.ip().is_unspecified();
    let is_local = match address.host.as_str() {
        "127.0.0.1" => listens_on(Ipv4Addr::LOCALHOST.into()),
        "::1" => listens_on(Ipv6Addr::LOCALHOST.into()),
        "localhost" => listens_on(Ipv4Addr::LOCALHOST.into()) || listens_on(Ipv6Addr::LOCALHOST.into()),
        _ => false,
    };

    address.port == bound.port() && (address.host == host || is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_address_is_the_brokers_own_only_if_it_listens_there() {
        let is_own = |host: &str, port, bound: &str| {
            is_own_address(&Address { host: host.to_owned(), port }, "broker-2", bound.parse().unwrap())
        };

        for host in ["127.0.0.1", "localhost"] {
            assert!(is_own(host, 9192, "127.0.0.1:9192"));
            assert!(is_own(host, 9192, "0.0.0.0:9192"));
            assert!(!is_own(host, 9192, "127.0.0.2:9192"));
            assert!(!is_own(host, 9193, "127.0.0.1:9192"));
        }
        assert!(is_own("broker-2", 9192, "127.0.0.2:9192"));
        assert!(!is_own("::1", 9192, "127.0.0.1:9192"));
    }
}
