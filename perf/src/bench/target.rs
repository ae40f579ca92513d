//! The cluster under test, with its processes if the benchmark started them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use client::Client;
use client::security::SecurityArgs;
use deploy::{BrokerHost, Cluster, RunningCluster};
use load::null::{NullBroker, Options};
use load::plan::Plan;
use load::{LoadError, Outcome, provision};
use report::broker::remote::RemoteCluster;
use report::identity;
use report::run::data::BrokerFacts;
use report::traffic::faults::AffectedBroker;
use text::default_dirs;
use text::exit::{self, UsageError, sentence};

use super::BenchArgs;
use super::faults::{self, FaultSchedule, Victim};

/// How soon a load ends after Ctrl-C or the loss of its cluster.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);

/// The result of deploying.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) cluster: Cluster,
    /// The start of the report's `broker` section.
    pub(super) facts: BrokerFacts,
    /// The start of the report's `remote` section, which the benchmark's default brokers lack.
    pub(super) remote: Option<RemoteCluster>,
    /// The brokers' processes, if the benchmark started them.
    pub(super) running: Option<RunningCluster>,
    /// The victim of `--fault down`, once it is down.
    down: Option<(Victim, AffectedBroker)>,
    /// Whether a load with timed faults has begun, after which the cluster may lack brokers, balance or a warm JVM.
    pub(super) is_spent: bool,
    /// Serves its clients until it is dropped.
    _null: Option<NullBroker>,
}

impl Target {
    /// Describes `cluster`, whose brokers have the name `name`.
    pub(super) fn new(cluster: Cluster, name: String, running: Option<RunningCluster>) -> Target {
        let pids = cluster.local_pids();
        let facts = BrokerFacts {
            name,
            pid: pids.first().copied().filter(|_| pids.len() == 1),
            cpus_available: observe::cpus_available(&pids),
            ..BrokerFacts::foreign(cluster.bootstrap.join(","))
        };
        let remote = Some(RemoteCluster { cluster_id: cluster.id.clone(), ..RemoteCluster::default() });
        Target { cluster, facts, remote, running, down: None, is_spent: false, _null: None }
    }

    /// Discovers the cluster behind `--brokers`.
    pub(super) fn existing(
        args: &BenchArgs,
        security: SecurityArgs,
        stop: &AtomicBool,
    ) -> anyhow::Result<Target> {
        let mut hosts: Vec<BrokerHost> = args.monitor_hosts.iter().cloned().map(BrokerHost::Ssh).collect();
        for pid in args.broker_pid.iter().copied().collect::<BTreeSet<_>>() {
            if !Path::new(&format!("/proc/{pid}")).exists() {
                bail!(UsageError::new(format!("--broker-pid {pid}: no such process on this machine")));
            }
            let data_dirs = default_dirs::split(&args.data).into_iter().map(Path::to_path_buf).collect();
            hosts.push(BrokerHost::Local { pid, data_dirs });
        }

        let mut cluster = deploy::discover(args.brokers.clone(), security, &args.remote, stop)?;
        cluster.unassigned_hosts = hosts;

        let name = args.broker_name.as_deref().unwrap_or(BrokerFacts::UNKNOWN);
        Ok(Target::new(cluster, name.to_owned(), None))
    }

    /// Starts a null broker, for measuring the generator's maximum throughput.
    pub(super) fn null(options: Options) -> anyhow::Result<Target> {
        let null = NullBroker::launch(options).context("cannot start the null broker")?;
        let cluster = Cluster { bootstrap: vec![null.address()], ..Cluster::default() };

        let target = Target::new(cluster, identity::NULL_BROKER.to_owned(), None);
        Ok(Target { remote: None, _null: Some(null), ..target })
    }

    /// Whether the load is stored in `--data`, whose free space the benchmark must then guard.
    pub(super) fn fills_data_dir(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.local_pids().is_empty())
    }

    /// Whether a load with `faults` would start from the same state as on a new cluster.
    pub(super) fn is_fit_for(&self, faults: &FaultSchedule) -> bool {
        !self.is_spent && self.down.is_none_or(|(victim, _)| faults.down() == Some(victim))
    }

    /// Prepares the cluster for a load with `faults`. A broker that is down is neither contacted nor observed.
    pub(super) fn prepare_for(&mut self, faults: &FaultSchedule, stop: &AtomicBool) -> anyhow::Result<()> {
        if let (Some(victim), Some(running), None) = (faults.down(), &self.running, self.down) {
            // If this fails halfway, the cluster must not be used again.
            self.is_spent = true;
            let broker = faults::take_down(running, victim, stop).context("cannot take a broker down")?;

            self.cluster.bootstrap.remove(broker.id as usize - 1);
            self.cluster.brokers.retain(|other| other.id != broker.id);
            self.facts.cpus_available = observe::cpus_available(&self.cluster.local_pids());
            self.down = Some((victim, broker));
        }
        self.is_spent = faults.list.has_timed();
        Ok(())
    }

    /// Returns the broker that is down throughout.
    pub(super) fn down(&self) -> Option<AffectedBroker> {
        self.down.map(|(_, broker)| broker)
    }

    /// Points `plan` at the cluster.
    pub(super) fn aim(&self, plan: &mut Plan) {
        plan.brokers.clone_from(&self.cluster.bootstrap);
        plan.access = self.cluster.access.clone();
    }

    /// Fails if a temporary cluster has lost a broker or a host, unless the user injects faults with `--at`.
    pub(super) fn check(&self, args: &BenchArgs) -> anyhow::Result<()> {
        self.running
            .as_ref()
            .filter(|_| args.load_options.commands.is_empty())
            .map_or(Ok(()), RunningCluster::check)
    }

    /// Runs `load`, and sets the flag that it receives on `stop` or when the cluster is lost. The generator itself would
    /// keep reconnecting to brokers that are known to be gone.
    pub(super) fn supervise(
        &self,
        args: &BenchArgs,
        stop: &AtomicBool,
        load: impl FnOnce(&AtomicBool) -> anyhow::Result<Outcome>,
    ) -> anyhow::Result<Outcome> {
        let Some(running) = &self.running else { return load(stop) };
        let stop_load = &AtomicBool::new(stop.load(Ordering::Relaxed));
        let (is_loading, load_ended) = channel::<()>();

        let watch = move || {
            while load_ended.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let loss = self.check(args).err().or_else(|| running.exit_of_all());
                if loss.is_some() || stop.load(Ordering::Relaxed) {
                    stop_load.store(true, Ordering::Relaxed);
                    return loss;
                }
            }
            None
        };

        thread::scope(|scope| {
            let watcher = thread::Builder::new().name("supervise".to_owned()).spawn_scoped(scope, watch)?;
            let outcome = load(stop_load);
            drop(is_loading);

            match (watcher.join().expect("watching does not panic"), outcome) {
                (None, outcome) => outcome,
                (Some(loss), Ok(outcome)) => {
                    Ok(Outcome { interrupted: false, failure: Some(as_failure(&loss)), ..outcome })
                }
                (Some(loss), Err(_)) => Err(loss),
            }
        })
    }

    /// Deletes the topics of a finished load. The caller must know that the load created them.
    pub(super) fn delete_topics(&self, plan: &Plan) -> anyhow::Result<()> {
        // The cluster is about to be deleted, and a frozen broker would delay that.
        if self.is_spent {
            return Ok(());
        }

        // The bootstrap broker may have failed during the run.
        let listed = self.cluster.brokers.iter().map(|broker| broker.address.clone());
        let addresses: Vec<String> = plan.brokers.iter().cloned().chain(listed).collect();

        let deleted = Client::connect_any(&addresses, &plan.access)
            .and_then(|mut client| provision::delete(&mut client, &plan.topic_names()));

        // The data of a temporary cluster or a null broker is deleted anyway.
        if self.running.is_some() || self.cluster.brokers.is_empty() {
            return Ok(());
        }
        deleted.with_context(|| {
            format!("cannot clean up topic {}{}", plan.topic, if plan.topics > 1 { "-*" } else { "" })
        })
    }

    /// Stops the brokers that the benchmark started, and removes their data.
    pub(super) fn stop(self) -> anyhow::Result<()> {
        self.running.map_or(Ok(()), RunningCluster::stop)
    }
}

/// Turns the loss of a cluster into the failure of its load, with the same exit code.
fn as_failure(loss: &anyhow::Error) -> LoadError {
    let message = sentence(loss);
    match client::exit::code(loss) {
        exit::PRECONDITION => std::io::Error::new(std::io::ErrorKind::StorageFull, message).into(),
        code => LoadError::Reported { message, is_connection: code == exit::CONNECTION },
    }
}
