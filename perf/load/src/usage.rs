//! Measures how busy a generator thread is. CPU time alone cannot show this, because a thread that busy-polls uses
//! CPU even when it is idle.

use super::clock::thread_cpu_ns;
use super::totals::ThreadUsage;

#[derive(Debug)]
pub(super) struct UsageMeter {
    usage: ThreadUsage,
    busy_ns: u64,
    /// The monotonic time and the thread's CPU time at the start of the window.
    started_ns: (u64, u64),
}

impl UsageMeter {
    pub(super) fn new(worker: usize, cpu: Option<usize>) -> UsageMeter {
        UsageMeter {
            usage: ThreadUsage { worker, cpu, ..ThreadUsage::default() },
            busy_ns: 0,
            started_ns: (0, 0),
        }
    }

    pub(super) fn start(&mut self, now_ns: u64) {
        (self.busy_ns, self.started_ns) = (0, (now_ns, thread_cpu_ns()));
    }

    pub(super) fn add_work(&mut self, ns: u64) {
        self.busy_ns += ns;
    }

    /// Extends the measurement to `now_ns`.
    pub(super) fn sample(&mut self, now_ns: u64) {
        let (started_ns, cpu_ns) = self.started_ns;
        self.usage.busy_share =
            (self.busy_ns as f64 / now_ns.saturating_sub(started_ns).max(1) as f64).min(1.0);
        self.usage.cpu_seconds = (thread_cpu_ns() - cpu_ns) as f64 / 1e9;
    }

    pub(super) fn usage(&self) -> ThreadUsage {
        self.usage
    }
}
