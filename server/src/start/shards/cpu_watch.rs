//! Tells the operator when the shards that fit the disk are CPU-bound while other CPUs are idle.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use engine::shard_count::needs_more_shards;
use rustix::process::Pid;

use super::cpu_times;
use crate::cores::usable_cpus;

/// How long the shards must be busy. A shorter burst is no reason to restart a broker.
const WINDOW: Duration = Duration::from_secs(10);

/// The pause after a warning.
const REPEAT_AFTER: Duration = Duration::from_secs(3600);

/// A handle to the thread that samples the shards. Dropping the handle stops the thread.
#[derive(Debug)]
pub(in crate::start) struct ShardCpuWatch {
    _stop: mpsc::Sender<()>,
}

impl ShardCpuWatch {
    /// Watches the threads of the `shards`, which leave `spare_cpus` CPUs without a shard.
    pub(in crate::start) fn start(shards: Vec<Pid>, spare_cpus: usize) -> ShardCpuWatch {
        let (_stop, stopped) = mpsc::channel();
        let sleep = move |time| stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout);

        let thread = std::thread::Builder::new().name("shard-cpu".to_owned());
        if let Err(error) = thread.spawn(move || watch(&shards, spare_cpus, sleep)) {
            tracing::warn!(%error, "failed to start the thread that detects CPU-bound shards");
        }
        ShardCpuWatch { _stop }
    }
}

/// Runs until `sleep` returns false.
fn watch(shards: &[Pid], spare_cpus: usize, sleep: impl Fn(Duration) -> bool) {
    let cpus = usable_cpus();
    let running_s = || shards.iter().copied().map(cpu_times::running_s);

    loop {
        let (began, idle_before) = (Instant::now(), cpu_times::idle_s(&cpus));
        let running_before: Vec<f64> = running_s().collect();
        if !sleep(WINDOW) {
            return;
        }

        let window_s = began.elapsed().as_secs_f64();
        let busy: Vec<f64> =
            running_s().zip(running_before).map(|(now, before)| (now - before) / window_s).collect();
        if needs_more_shards(&busy, (cpu_times::idle_s(&cpus) - idle_before) / window_s) {
            tracing::warn!(
                "the {} shards are CPU-bound while other CPUs are idle: raise server.shards, up to {}",
                shards.len(),
                shards.len() + spare_cpus
            );
            sleep(REPEAT_AFTER);
        }
    }
}
