//! Graceful shutdown on Ctrl-C, SIGTERM and SIGHUP.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::exit;

/// Signals within this time count as one, because `timeout`, and an init process that signals a process group,
/// deliver the signal twice.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// Returns a flag that the first SIGINT or SIGTERM sets. Another one, at least a second later, ends the process.
///
/// # Errors
/// The signal handlers cannot be installed.
pub fn on_signal() -> anyhow::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&stop);
    let mut signals = Signals::new([SIGINT, SIGTERM]).context("cannot install signal handlers")?;
    let listen = move || {
        let mut first = None;
        for _ in signals.forever() {
            flag.store(true, Ordering::Relaxed);
            if first.get_or_insert_with(Instant::now).elapsed() >= DEBOUNCE {
                std::process::exit(exit::INTERRUPTED.into());
            }
        }
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(listen)?;
    Ok(stop)
}

/// Like [`on_signal`], but SIGHUP also sets the flag unless it is ignored, as under `nohup`. A repeated SIGHUP never ends
/// the process, because both the shell and the kernel send one when a terminal closes.
pub fn on_signal_or_hangup() -> anyhow::Result<Arc<AtomicBool>> {
    let stop = on_signal()?;
    if !ignores_hangup() {
        signal_hook::flag::register(SIGHUP, Arc::clone(&stop))
            .context("cannot install the SIGHUP handler")?;
    }
    Ok(stop)
}

/// Fails with the exit code of an interruption if `stop` is set.
pub fn check_interrupt(stop: &AtomicBool) -> anyhow::Result<()> {
    if stop.load(Ordering::Relaxed) {
        anyhow::bail!(exit::RunFailed { code: exit::INTERRUPTED, message: "interrupted".to_owned() });
    }
    Ok(())
}

/// Whether this process ignores SIGHUP, as it does under `nohup`.
#[must_use]
pub fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}
