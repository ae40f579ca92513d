//! Waits until new Ringlog brokers have zero-filled their journals, which they do only while their disks are idle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::admin;
use deploy::{Broker, Cluster};
use text::{terminal, units};

/// The longest wait. It covers the journals of 16 shards on a volume with 125 MB/s.
const WAIT_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of the wait.
#[derive(Debug, Clone, Copy)]
pub struct JournalFillWait {
    /// How long the wait took.
    pub waited: Duration,
    /// What the brokers had left to fill when the wait ended.
    pub unfilled_bytes: u64,
}

/// Waits for the cluster's brokers, and says so. Returns `None` if they do not report their fill.
pub fn wait(cluster: &Cluster, stop: &AtomicBool) -> Option<JournalFillWait> {
    let read =
        |broker: &Broker| unfilled_bytes(&broker.admin.as_ref().ok()?.request("GET", "/metrics").ok()?);
    poll(|| cluster.brokers.iter().map(read).sum(), WAIT_MAX, stop)
}

fn poll(
    mut read: impl FnMut() -> Option<u64>,
    wait_max: Duration,
    stop: &AtomicBool,
) -> Option<JournalFillWait> {
    let began = Instant::now();
    let mut unfilled_bytes = read()?;
    if unfilled_bytes > 0 {
        terminal::note(&format!(
            "wait    up to {} s for {} of journal files to be zero-filled",
            wait_max.as_secs(),
            units::bytes(unfilled_bytes)
        ));
    }

    while unfilled_bytes > 0 && !stop.load(Ordering::Relaxed) {
        if began.elapsed() >= wait_max {
            terminal::note(&format!(
                "note    {} of journal files are still unfilled, so the first commits to them are slower",
                units::bytes(unfilled_bytes)
            ));
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
        unfilled_bytes = read()?;
    }
    Some(JournalFillWait { waited: began.elapsed(), unfilled_bytes })
}

/// Sums the gauge over the cores in the body of `/metrics`; `None` for a version without it.
fn unfilled_bytes(page: &str) -> Option<u64> {
    let gauges = admin::samples(page).filter(|(name, ..)| *name == "ringlog_journal_unfilled_bytes");
    gauges.map(|(.., value)| value as u64).reduce(|sum, bytes| sum + bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauge_is_summed_over_the_cores() {
        let page =
            "ringlog_journal_unfilled_bytes{core=\"0\"} 5\nringlog_journal_unfilled_bytes{core=\"1\"} 7\n";
        assert_eq!(unfilled_bytes(page), Some(12));
        assert_eq!(unfilled_bytes("ringlog_journal_bytes_total{core=\"0\"} 5\n"), None);
    }

    #[test]
    fn wait_ends_with_the_fill_or_at_its_bound() {
        let stop = AtomicBool::new(false);
        let mut readings = [9, 4, 0].into_iter();
        let filled = poll(|| readings.next(), Duration::from_secs(3_600), &stop).expect("a result");
        assert_eq!(filled.unfilled_bytes, 0);

        let timed_out = poll(|| Some(9), Duration::ZERO, &stop).expect("a result");
        assert_eq!(timed_out.unfilled_bytes, 9);
    }
}
