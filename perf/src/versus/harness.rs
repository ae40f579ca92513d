//! Manages both brokers of a comparison. Each is started and warmed up on first use, only one runs at a time while
//! the other is paused, and both are stopped together.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;

use super::chain::{Peers, topic};
use super::disk_idle::DiskIdleMonitor;
use super::document::{BrokerDocument, Side};
use super::process::{BrokerEnvironment, RunningBroker};
use super::slot::Load;
use super::suite::Suite;

/// The workload for brokers whose definition requests an initial warm-up. The warm-up consists of runs that each last
/// `WARM_PIECE`.
const WARM_WORKLOAD: &str = "durable-16p";
const WARM_PIECE: Duration = Duration::from_secs(15);

/// Maximum bytes that one warm-up run may write.
const WARM_BYTES: u64 = 8 << 30;

/// The state shared by all rows of a comparison.
#[derive(Debug)]
pub(super) struct Harness<'a> {
    pub(super) lab: &'a Suite,
    /// The directory that contains `versus.toml`.
    pub(super) dir: &'a Path,
    pub(super) out: &'a Path,
    pub(super) place: BrokerEnvironment,
    /// The load generator's CPU, or `None` if it is not pinned.
    pub(super) load_core: Option<usize>,
    pub(super) stop: &'a AtomicBool,
    pub(super) watch: DiskIdleMonitor,
    pub(super) peers: Peers,
    /// The brokers that have been started.
    pub(super) running: BTreeMap<Side, (RunningBroker, BrokerDocument)>,
    /// For each broker and load, the report of the last run whose warm-up converged.
    pub(super) warm_for: BTreeMap<(Side, String), PathBuf>,
    /// The generator's maximum throughput for each load.
    pub(super) ceilings: BTreeMap<String, f64>,
}

impl Harness<'_> {
    /// Stops all brokers and disables CPU pinning for later brokers and the generator.
    pub(super) fn unpin(&mut self) {
        self.end();
        self.place.cores = load::cpus::all_cpus();
        self.load_core = None;
    }

    /// Stops all brokers.
    pub(super) fn end(&mut self) {
        self.warm_for.clear();
        for (running, _) in std::mem::take(&mut self.running).into_values() {
            running.end();
        }
    }

    /// Discards a broker that no longer responds, so that the next run starts a new broker.
    fn give_up_if_dead(&mut self, side: Side) {
        if self.running.get_mut(&side).is_some_and(|(running, _)| running.wake().is_err()) {
            self.running.remove(&side);
            self.warm_for.retain(|(broker, _), _| *broker != side);
        }
    }

    /// Makes `side` the active broker and pauses the other. Starts the broker if it is not running.
    pub(super) fn activate_broker(&mut self, side: Side) -> anyhow::Result<()> {
        self.rest(Some(side));
        self.give_up_if_dead(side);
        if !self.running.contains_key(&side) {
            let started = self.start(side)?;
            self.running.insert(side, started);
        }
        Ok(())
    }

    /// Pauses all brokers other than `except`.
    pub(super) fn rest(&mut self, except: Option<Side>) {
        for (side, (running, _)) in &mut self.running {
            if Some(*side) != except {
                running.sleep();
            }
        }
    }

    /// Starts a broker and warms it up as its definition requires.
    fn start(&self, side: Side) -> anyhow::Result<(RunningBroker, BrokerDocument)> {
        let (peer, home) = &self.peers[&side];
        eprintln!("start   {} {} on CPU {}", peer.title, peer.version, self.place.cores);
        let running = RunningBroker::start(peer, home, &self.place, side.word())?;
        let mut document = BrokerDocument {
            side,
            peer: peer.name.clone(),
            title: peer.title.clone(),
            version: peer.version.clone(),
            about: peer.about.clone(),
            command: peer.start.command.clone(),
            ready_ms: running.ready.as_secs_f64() * 1e3,
            warm_runs_mb_per_s: Vec::new(),
            warm_s: 0.0,
            warm_agreed: true,
        };
        let at_least = peer.warm.at_least.map_or(0.0, |span| span.0.as_secs_f64());
        let at_most = peer.warm.at_most.map_or(at_least, |span| span.0.as_secs_f64());
        while document.warm_s < at_least || (!document.warm_agreed && document.warm_s < at_most) {
            self.go_on()?;
            let piece = document.warm_runs_mb_per_s.len() + 1;
            let load = Load {
                workload: self.workload(WARM_WORKLOAD),
                flags: &[],
                topic: topic(peer, peer.mode("unflushed").unwrap_or(&peer.mode[0])).into_iter().collect(),
                duration: WARM_PIECE,
                warm: None,
                like: None,
                bytes: WARM_BYTES,
                address: running.address.clone(),
                certificate: None,
                pid: running.pid(),
                name: format!("{} {}", peer.title, peer.version),
                flushes: false,
                core: self.load_core,
                data: &self.place.data,
                broker_cores: &self.place.cores,
            };
            let report = load.run(&self.out.join(format!("warm/{}-{piece:02}", side.word())), self.stop)?;
            let mb_per_s = report["throughput"]["mb_per_s"].as_f64().unwrap_or(0.0);
            eprintln!("warm    {} {piece}: {mb_per_s:.0} MB/s", peer.title);
            let before = document.warm_runs_mb_per_s.last().copied();
            document.warm_agreed = before.is_some_and(|before| {
                (before - mb_per_s).abs() <= self.lab.rule.tolerance * before.max(mb_per_s)
            });
            document.warm_runs_mb_per_s.push(mb_per_s);
            document.warm_s += WARM_PIECE.as_secs_f64();
        }
        Ok((running, document))
    }

    pub(super) fn workload(&self, name: &str) -> PathBuf {
        self.dir.join("workloads").join(format!("{name}.toml"))
    }

    pub(super) fn go_on(&self) -> anyhow::Result<()> {
        if self.stop.load(Ordering::Relaxed) {
            bail!(super::run::Interrupted);
        }
        Ok(())
    }
}
