//! Starts, inspects and stops the broker or cluster under test.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use anyhow::{Context, bail};
use client::security::SecurityArgs;
use client::setup::topic_configs;
use client::{Client, ClientError};
use load::cpus::usable_cpus;
use load::null::NullBroker;
use load::plan::Plan;
use load::provision;

use super::BenchArgs;
use super::backlog::BacklogReading;
use super::broker_events::BrokerEventSampler;
use super::child::{self, BrokerProcess, all_ready};
use super::resolve::ResolvedLoad;
use super::stages::{self, BrokerMetricsSnapshot};
use super::{cluster, cpu_stats, disk, io_backend, run_floors};
use crate::admin::{self, AdminEndpoint};
use crate::certificate::Certificate;
use crate::default_dirs::{self, create_unique_dir};
use crate::deploy::RunningCluster;
use crate::exit::{UsageError, sentence};
use crate::report::data::{BrokerFacts, BufferMode, DurabilityMode};
use crate::report::folder;
use crate::report::identity;
use crate::report::iops::IopsShortage;
use crate::report::shards::BrokerShards;
use crate::scratch::{self, ScratchDir};
use crate::topology::CpuTopology;

/// The broker or cluster under test.
#[derive(Debug)]
pub(super) enum Target {
    /// Local broker processes that the benchmark started. Their IDs count from 1.
    Own { name: String, nodes: Vec<Node> },
    /// A null broker, for measuring the generator's maximum throughput.
    Null(NullBroker),
    /// Brokers that the benchmark started on `--broker-hosts`.
    Temporary { name: String, cluster: Box<RunningCluster>, host_warnings: Vec<String> },
    /// External brokers given with `--brokers`. The fields come from `--broker-pid`, `--broker-name` and
    /// `--broker-flushes`.
    Foreign { pids: BTreeSet<u32>, name: Option<String>, flushes: bool },
}

/// A local broker process and its data directories.
#[derive(Debug)]
pub(super) struct Node {
    broker: BrokerProcess,
    data: Vec<DataDir>,
}

/// A data directory of a broker that the benchmark started.
#[derive(Debug)]
struct DataDir {
    path: PathBuf,
    /// `None` with `--keep-data`.
    scratch: Option<ScratchDir>,
}

/// The subdirectory for temporary data, so that a later run can remove the data that a killed run left behind.
const SCRATCH_DIR: &str = "bench";

/// The broker setting that names the bucket of tiered storage.
const BUCKET_SETTING: &str = "tiering.url";

impl DataDir {
    /// Creates a directory in `parent`. It is temporary unless it has a `kept_name`.
    fn create(parent: &Path, kept_name: Option<&str>, suffix: &str) -> anyhow::Result<DataDir> {
        let created = match kept_name {
            Some(name) => create_unique_dir(&parent.join(format!("{name}{suffix}")))
                .map(|path| DataDir { path, scratch: None }),
            None => ScratchDir::new(&parent.join(SCRATCH_DIR), &format!("own{suffix}"))
                .map(|scratch| DataDir { path: scratch.path().to_path_buf(), scratch: Some(scratch) }),
        };
        created.with_context(|| format!("cannot create a directory in {}", parent.display()))
    }

    /// Returns the broker setting that makes this directory the bucket.
    fn as_bucket_setting(&self) -> anyhow::Result<String> {
        let path =
            self.path.canonicalize().with_context(|| format!("cannot resolve {}", self.path.display()))?;
        Ok(format!("{BUCKET_SETTING}=file://{}", path.display()))
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if let Some(scratch) = self.scratch.take() {
            drop(scratch);
            // Remove the parent directory if it is now empty.
            let _ = self.path.parent().map(std::fs::remove_dir);
        }
    }
}

impl Target {
    /// Starts the local brokers on `cpus`, or unpinned if `cpus` is empty. With `--keep-data`, their data directories
    /// are named after `run_id`.
    pub(super) fn start(
        args: &BenchArgs,
        settled: &ResolvedLoad,
        cpus: &[usize],
        certificate: Option<&Certificate>,
        run_id: &str,
        out: &Path,
        stop: &AtomicBool,
    ) -> anyhow::Result<Target> {
        let ResolvedLoad { plan, nodes, .. } = settled;
        if !args.brokers.is_empty() {
            if let Some(pid) = args.broker_pid.iter().find(|pid| !Path::new(&format!("/proc/{pid}")).exists())
            {
                bail!(UsageError::new(format!("--broker-pid {pid}: no such process on this machine")));
            }
            let (pids, name) = (args.broker_pid.iter().copied().collect(), args.broker_name.clone());
            return Ok(Target::Foreign { pids, name, flushes: args.broker_flushes });
        }
        if args.null {
            let null =
                NullBroker::launch(run_floors::null_options(plan, run_floors::cores(args, plan, cpus)))
                    .context("cannot start the null broker")?;
            return Ok(Target::Null(null));
        }
        let parents = default_dirs::split(&args.data);
        for parent in &parents {
            scratch::remove_abandoned(&parent.join(SCRATCH_DIR));
        }
        let exe = match &args.broker_binary {
            None => std::env::current_exe().context("cannot locate the ringlog executable")?,
            Some(exe) => exe.clone(),
        };
        let name = match &args.broker_binary {
            None => format!("ringlog {}", identity::build()),
            Some(exe) => deploy::version_of(exe).map_err(UsageError::because)?,
        };
        let start_cpus = cpus
            .iter()
            .copied()
            .cycle()
            .chain(std::iter::repeat(usable_cpus().first().copied().unwrap_or(0)));
        let has_bucket =
            args.set.iter().any(|set| set.split('=').next().map(str::trim) == Some(BUCKET_SETTING));
        let bucket = (plan.preload_remote && !has_bucket)
            .then(|| DataDir::create(parents[0], args.keep_data.then_some(run_id), "-bucket"))
            .transpose()?;
        let bucket_setting = bucket.as_ref().map(DataDir::as_bucket_setting).transpose()?;
        let chosen = args.broker_cores.as_ref().map(|list| CpuTopology::read().divide(list, *nodes));
        // Declared in this order so that, if a later broker fails to start, the running brokers are dropped before
        // their data directories.
        let (mut places, mut starting) = (Vec::new(), Vec::new());
        for ((id, cpu), more) in (1_usize..).zip(start_cpus).zip(cluster::settings(*nodes)?) {
            // The first broker's file names have no suffix, so they are the same as in a run with a single broker.
            let number = if id == 1 { String::new() } else { format!("-{id}") };
            let data = parents
                .iter()
                .map(|parent| DataDir::create(parent, args.keep_data.then_some(run_id), &number));
            let data = data.collect::<anyhow::Result<Vec<_>>>()?;
            if id == 1 {
                disk::SpaceGuard::of(args).admit(args, settled)?;
            }
            let cores = match &chosen {
                Some(lists) => lists[id - 1].clone(),
                None if args.unpinned => "auto".to_string(),
                None => cpu.to_string(),
            };
            let sets = [&more[..], bucket_setting.as_slice(), &args.set[..]].concat();
            let log = folder::claim(out, &format!("broker{number}.log")).map_err(UsageError::because)?;
            let paths: Vec<&OsStr> = data.iter().map(|dir| dir.path.as_os_str()).collect();
            let log_dirs = PathBuf::from(paths.join(OsStr::new(",")));
            starting.push(BrokerProcess::launch(&exe, &log_dirs, &cores, &sets, certificate, &log)?);
            places.push(data);
        }
        let brokers = all_ready(starting, stop)?;
        if let Some(data) = places.last_mut() {
            // The last broker's directories are removed after all brokers have stopped.
            data.extend(bucket);
        }
        if cpus.is_empty() && args.broker_cores.is_none() && !args.unpinned {
            brokers.iter().for_each(BrokerProcess::unpin);
        }
        Ok(Target::Own {
            name,
            nodes: brokers.into_iter().zip(places).map(|(broker, data)| Node { broker, data }).collect(),
        })
    }

    /// Returns the brokers' client addresses.
    pub(super) fn addresses(&self, args: &BenchArgs) -> Vec<String> {
        match self {
            Target::Own { nodes, .. } => nodes.iter().map(|node| node.broker.address.clone()).collect(),
            Target::Null(null) => vec![null.address()],
            Target::Temporary { .. } | Target::Foreign { .. } => args.brokers.clone(),
        }
    }

    /// Returns the PIDs of the brokers that run as separate processes on this machine.
    pub(super) fn pids(&self) -> Vec<u32> {
        match self {
            Target::Own { nodes, .. } => nodes.iter().map(|node| node.broker.pid()).collect(),
            Target::Foreign { pids, .. } => pids.iter().copied().collect(),
            Target::Temporary { cluster, .. } => cluster.local_pids(),
            Target::Null(_) => Vec::new(),
        }
    }

    /// Returns the brokers' total resource usage so far, or `None` if no process is known. A killed broker still
    /// counts until `stop` reaps it.
    pub(super) fn usage(&self) -> Option<child::ResourceUsage> {
        let pids = self.pids();
        (!pids.is_empty()).then(|| pids.into_iter().map(child::ResourceUsage::of).sum())
    }

    /// Returns the local broker if there is exactly one. The stage timings of several brokers cannot be combined.
    fn alone(&self) -> Option<&BrokerProcess> {
        let Target::Own { nodes, .. } = self else { return None };
        let [Node { broker, .. }] = &nodes[..] else { return None };
        Some(broker)
    }

    /// The current metrics of a single local broker, if it responds.
    pub(super) fn metrics(&self) -> Option<BrokerMetricsSnapshot> {
        let admin = self.alone()?.admin.as_deref()?;
        stages::look(admin).inspect_err(|e| eprintln!("ringlog: {}", sentence(e))).ok()
    }

    /// The process ID and metrics of each broker of a local cluster, without histograms; `None` for one that does not
    /// respond. Empty for a single broker.
    pub(super) fn cluster_metrics(&self) -> Vec<Option<(u32, BrokerMetricsSnapshot)>> {
        let (Target::Own { nodes, .. }, None) = (self, self.alone()) else { return Vec::new() };
        let read = |node: &Node| {
            let page = admin::get(node.broker.admin.as_deref()?, "/metrics").ok()?;
            Some((node.broker.pid(), BrokerMetricsSnapshot::without_histograms(&page)))
        };
        nodes.iter().map(read).collect()
    }

    /// The journal backlog of each local broker; `None` for one that does not respond.
    pub(super) fn backlogs(&self) -> Vec<Option<BacklogReading>> {
        let Target::Own { nodes, .. } = self else { return Vec::new() };
        let read =
            |node: &Node| BacklogReading::parse(&admin::get(node.broker.admin.as_deref()?, "/metrics").ok()?);
        nodes.iter().map(read).collect()
    }

    /// The worst IOPS shortage among the local brokers.
    pub(super) fn iops_shortage(&self) -> Option<IopsShortage> {
        let Target::Own { nodes, .. } = self else { return None };
        let read =
            |node: &Node| IopsShortage::parse(&admin::get(node.broker.admin.as_deref()?, "/metrics").ok()?);
        IopsShortage::worst(nodes.iter().filter_map(read))
    }

    /// The admin addresses of the Ringlog brokers that the benchmark started.
    pub(super) fn started_admin_addresses(&self) -> Vec<String> {
        match self {
            Target::Own { nodes, .. } => nodes.iter().filter_map(|node| node.broker.admin.clone()).collect(),
            Target::Temporary { cluster, .. } => cluster.admin_addresses(),
            Target::Null(_) | Target::Foreign { .. } => Vec::new(),
        }
    }

    /// The admin endpoint of each local broker.
    pub(super) fn admin_endpoints(&self) -> Vec<anyhow::Result<AdminEndpoint>> {
        let Target::Own { nodes, .. } = self else { return Vec::new() };
        let addresses =
            nodes.iter().map(|node| node.broker.admin.as_deref().context("admin.listen is not set"));
        addresses.map(|address| AdminEndpoint::new(address?, &SecurityArgs::default())).collect()
    }

    /// Starts sampling the background work of a single local broker.
    pub(super) fn sample_events(&self) -> Option<BrokerEventSampler> {
        BrokerEventSampler::start(self.alone()?.admin.as_deref()?)
    }

    /// Fails if a broker on `--broker-hosts` has stopped or its host is lost, unless the user injects faults with `--at`.
    pub(super) fn check(&self, args: &BenchArgs) -> anyhow::Result<()> {
        match self {
            Target::Temporary { cluster, .. } if args.commands.is_empty() => cluster.check(),
            _ => Ok(()),
        }
    }

    /// Kills the local broker with the given ID, to simulate a crash.
    pub(super) fn kill(&mut self, id: i32) -> anyhow::Result<()> {
        let Target::Own { nodes, .. } = self else { bail!("only local brokers can be killed") };
        let index = usize::try_from(id).ok().and_then(|id| id.checked_sub(1));
        let node = index.and_then(|index| nodes.get_mut(index));
        node.with_context(|| format!("broker {id} was not started by this benchmark"))?.broker.kill();
        Ok(())
    }

    /// Returns the broker description for the report.
    pub(super) fn facts(&self, address: &str) -> BrokerFacts {
        let cpus_available = cpu_stats::cpus_available(&self.pids());
        let unknown = BrokerFacts { cpus_available, ..BrokerFacts::foreign(address) };
        match self {
            Target::Own { name, nodes } => {
                let mut cores: Vec<u32> = nodes.iter().flat_map(|node| node.broker.cpus()).collect();
                if nodes.len() > 1 {
                    cores.sort_unstable();
                    cores.dedup();
                }
                let ready = nodes.iter().map(|node| node.broker.ready).max();
                let io_backend = nodes.iter().find_map(|node| {
                    io_backend::parse(&admin::get(node.broker.admin.as_deref()?, "/metrics").ok()?)
                });
                let shards = nodes.iter().filter_map(|node| {
                    BrokerShards::parse(&admin::get(node.broker.admin.as_deref()?, "/host").ok()?)
                });
                let placement = (1..).zip(nodes).map(|(id, node)| {
                    super::placement::read(
                        Some(id),
                        node.broker.cpus().into_iter().map(|cpu| cpu as usize).collect(),
                    )
                });
                BrokerFacts {
                    name: name.clone(),
                    pid: self.alone().map(BrokerProcess::pid),
                    cores,
                    placement: placement.collect(),
                    shards: shards.collect(),
                    buffers: buffers(nodes, io_backend.as_deref()),
                    io_backend,
                    ready_ms: ready.map(|ready| ready.as_secs_f64() * 1e3),
                    ..unknown
                }
            }
            Target::Null(null) => {
                let name = identity::NULL_BROKER.to_string();
                BrokerFacts { name, ..BrokerFacts::foreign(null.address()) }
            }
            Target::Temporary { name, cluster, host_warnings } => BrokerFacts {
                name: name.clone(),
                host_warnings: host_warnings.clone(),
                tuning: Some(cluster.about.clone()),
                ..unknown
            },
            Target::Foreign { pids, name, .. } => {
                let pid = pids.first().copied().filter(|_| pids.len() == 1);
                BrokerFacts { pid, name: name.clone().unwrap_or(unknown.name), ..unknown }
            }
        }
    }

    /// Returns the durability of an acknowledgement, derived from the topic's effective settings. Must be called
    /// before the topic is deleted.
    pub(super) fn durability(&self, plan: &Plan) -> DurabilityMode {
        let acks = plan.acks;
        let flush = || -> Result<(i64, i64), ClientError> {
            let mut client = Client::connect_any(&plan.brokers, &plan.access)?;
            let found = topic_configs(&mut client, &plan.topic_names()[0], &["flush.messages", "flush.ms"])?;
            let number = |name: &str| found.get(name).and_then(|v| v.parse().ok()).unwrap_or(i64::MAX);
            Ok((number("flush.messages"), number("flush.ms")))
        };
        match self {
            Target::Own { .. } | Target::Temporary { .. } => match flush() {
                Ok((messages, ms)) if messages > 1 && ms != 0 => {
                    DurabilityMode::Relaxed { acks, flush_messages: messages, flush_ms: ms }
                }
                Ok(_) => DurabilityMode::Flushed { acks },
                Err(_) => DurabilityMode::Unknown { acks },
            },
            Target::Foreign { flushes: true, .. } => DurabilityMode::Flushed { acks },
            Target::Null(_) | Target::Foreign { .. } => DurabilityMode::Unknown { acks },
        }
    }

    /// Deletes the topics of a finished load. The caller must know that the load created them.
    pub(super) fn delete_topics(&self, plan: &Plan) -> anyhow::Result<()> {
        let left =
            || format!("cannot delete topic {}{}", plan.topic, if plan.topics > 1 { "-*" } else { "" });
        match Client::connect_any(&plan.brokers, &plan.access)
            .and_then(|mut client| provision::delete(&mut client, &plan.topic_names()))
        {
            // Ignore the error for a local broker, because its data is deleted anyway.
            Err(e) if matches!(self, Target::Foreign { .. }) => Err(e).with_context(left),
            _ => Ok(()),
        }
    }

    /// Stops the local brokers and removes their data. All are signalled at once, because one broker's shutdown may
    /// wait for the others.
    pub(super) fn stop(self) -> anyhow::Result<()> {
        let Target::Own { nodes, .. } = self else { return Ok(()) };
        nodes.iter().for_each(|node| node.broker.drain());
        let end = |Node { broker, data }| {
            let ended = broker.end();
            drop(data);
            ended
        };
        // Collect first, to wait for every broker even if an earlier one failed.
        let ended: Vec<anyhow::Result<()>> = nodes.into_iter().map(end).collect();
        ended.into_iter().collect()
    }
}

/// Whether the brokers registered their buffers with io_uring.
fn buffers(nodes: &[Node], io_backend: Option<&str>) -> BufferMode {
    const UNREGISTERED: &str = "too low to register the I/O buffers";
    let unregistered = io_backend == Some(BrokerFacts::EPOLL)
        || nodes.iter().any(|node| node.broker.said().contains(UNREGISTERED));
    if unregistered { BufferMode::Unregistered } else { BufferMode::Registered }
}
