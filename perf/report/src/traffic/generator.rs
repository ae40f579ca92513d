//! The load generator in a report: its threads, its workers, and the error of their clocks.

use serde::{Deserialize, Serialize};
use text::units;

use crate::run::data::MachineFingerprint;

/// The threads and processes that generated the load.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct GeneratorFacts {
    /// The threads of all workers.
    pub threads: Vec<GeneratorThread>,
    /// Whether a thread was saturated.
    pub bottleneck: bool,
    /// The workers of a distributed run, including lost ones. Empty for a single process.
    pub workers: Vec<WorkerFacts>,
    /// The bound on the error of end-to-end latency between two workers. `None` if it was not measured.
    pub clock_error_us: Option<f64>,
}

/// One generator thread during the measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct GeneratorThread {
    /// The index of the worker that ran the thread; 0 for a single process.
    pub worker: u32,
    /// The CPU that the thread was pinned to.
    pub cpu: Option<u32>,
    /// The fraction (0 to 1) of the time in which the thread was busy.
    pub busy_share: f64,
    /// User and system CPU time.
    pub cpu_seconds: f64,
}

/// One worker of a distributed run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkerFacts {
    /// The worker's index, from 0, which selects its slice of the load.
    pub index: u32,
    /// The worker's host name; empty if unknown.
    pub host: String,
    /// Whether the worker's final result is missing.
    pub lost: bool,
    /// The worker's hardware.
    pub machine: Option<MachineFingerprint>,
    /// Records acknowledged per second during the measurement.
    pub records_per_s: f64,
    /// The measured offset of the worker's clock from the coordinator's clock. Latencies are corrected by this
    /// offset.
    pub clock_offset_us: Option<f64>,
}

impl GeneratorFacts {
    /// The busy share of the busiest thread.
    pub(crate) fn busy_share_max(&self) -> f64 {
        self.threads.iter().map(|thread| thread.busy_share).fold(0.0, f64::max)
    }

    /// Returns whether the report has no generator details.
    pub fn is_empty(&self) -> bool {
        self.threads.is_empty() && self.workers.is_empty()
    }

    /// Threads, workers and utilization in one line.
    pub fn sentence(&self) -> String {
        let lost = self.workers.iter().filter(|worker| worker.lost).count();
        let workers = match (self.workers.len(), lost) {
            (0, _) => String::new(),
            (all, 0) => format!(" on {}", units::counted(all as u64, "worker")),
            (all, lost) => format!(" on {} ({lost} lost)", units::counted(all as u64, "worker")),
        };
        if self.threads.is_empty() {
            return format!("ran{workers}");
        }
        let threads = units::counted(self.threads.len() as u64, "thread");
        let up_to = if self.threads.len() > 1 { "up to " } else { "" };
        format!("{threads}{workers} · {up_to}{} busy", units::percent(self.busy_share_max()))
    }

    /// A warning if the generator limited the results.
    pub fn bottleneck_warning(&self) -> Option<&'static str> {
        self.bottleneck.then_some("the load generator was the bottleneck")
    }

    /// Returns a note on the clock error in end-to-end latency, or `None` if a single clock timed all records.
    pub(crate) fn clock_note(&self) -> Option<String> {
        (self.workers.len() > 1).then(|| match self.clock_error_us {
            Some(us) => format!(
                "end-to-end latency between workers has a clock error of up to ±{}",
                units::latency((us * 1e3) as u64)
            ),
            None => {
                "the clock error between workers is unknown: end-to-end latency is only as accurate as the \
                     hosts' clock synchronization"
                    .to_string()
            }
        })
    }
}
