//! Runs a broker as a process: handles signals, prints the ready line, and restarts.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::directory;
use super::error::StartError;
use super::running::RunningBroker;
use super::startup::start_unless;
use crate::config::Config;

/// Signals within this interval of the first signal count as the same stop request. Duplicate signals come from
/// `timeout`, from an init process that signals a whole process group, or from a hook that runs alongside the
/// container's supervisor.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

static LOG_FLUSH: OnceLock<fn()> = OnceLock::new();

impl RunningBroker {
    /// Sets the function that waits for queued log lines. [`run`] calls it before it prints the ready line, exits the
    /// process or restarts it. Only the first call has an effect.
    pub fn set_log_flush(flush: fn()) {
        LOG_FLUSH.get_or_init(|| flush);
    }
}

/// Runs a broker until it receives one of `stop_signals`. Prints one line once it is serving, and returns after a clean
/// shutdown. Another signal, at least a second after the first, exits the process immediately, as in a crash. SIGHUP never
/// does, because a terminal can close during the shutdown.
///
/// If a log directory that was unmounted or too full at startup becomes usable, the broker shuts down and `restart`
/// replaces the process.
///
/// # Errors
/// See [`StartError`] and [`StartError::exit_code`].
pub fn run(config: Config, restart: Option<Command>, stop_signals: &[Signal]) -> Result<(), StartError> {
    let mut signals = signal_hook::iterator::Signals::new(stop_signals.iter().map(|signal| signal.as_raw()))
        .map_err(|e| StartError::failed(format!("failed to install signal handlers: {e}")))?;
    let began = Instant::now();
    keep_pages_small();
    if let Err(error) = runtime::heap::start_purge_thread() {
        tracing::warn!(%error, "failed to start the thread that returns unused memory to the operating system");
    }

    let (wish, wishes) = mpsc::channel();
    let stop = Arc::new(AtomicBool::new(false));
    let told_to_stop = stop.clone();
    let forward_signals = move || {
        for signal in signals.forever() {
            let was_stopping = told_to_stop.swap(true, Ordering::Relaxed);
            if was_stopping && signal == signal_hook::consts::SIGHUP {
                continue;
            }
            if wish.send(Instant::now()).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().spawn(forward_signals).map_err(|error| StartError::thread(&error))?;

    let running = match start_unless(config, &stop) {
        Err(_) if stop.load(Ordering::Relaxed) => {
            tracing::info!("stopped by a signal during startup");
            return Ok(());
        }
        started => started?,
    };
    announce(&running, began);

    let offline_dirs = if restart.is_some() { running.offline_dirs.as_slice() } else { &[] };
    let told = directory::wait_for_stop(&running.log_dirs, offline_dirs, &wishes, flush_log);

    let stop_began = Instant::now();
    tracing::info!("stopping");
    // At the thread limit, the shutdown still runs, but a second signal cannot cut it short.
    let _ = std::thread::Builder::new().spawn(move || {
        let Some(told) = told.or_else(|| wishes.recv().ok()) else { return };
        wishes.iter().find(|again| again.duration_since(told) >= DUPLICATE_SIGNAL_WINDOW);
        tracing::warn!("received a second signal, stopping at once; the next startup replays the journals");
        flush_log();
        std::process::exit(130);
    });
    let stopped = running.stop();
    if stopped.is_ok() {
        tracing::info!(took_ms = stop_began.elapsed().as_millis() as u64, "stopped");
    }

    let Some(mut command) = restart.filter(|_| told.is_none() && !stop.load(Ordering::Relaxed)) else {
        return stopped;
    };
    if let Err(error) = stopped {
        tracing::warn!(%error, "the shutdown before the restart was not clean");
    }
    flush_log();
    // Only a new process image releases all sockets and buffers of the stopped cores.
    Err(StartError::failed(format!("failed to restart: {}; start the broker again", command.exec())))
}

/// Logs that the broker is serving, and prints its addresses.
fn announce(running: &RunningBroker, began: Instant) {
    tracing::info!(
        brokers = running.brokers(),
        cores = running.cores.len(),
        took_ms = began.elapsed().as_millis() as u64,
        "serving"
    );
    // Scripts read the startup log as soon as they see the ready line.
    flush_log();

    let mut stdout = std::io::stdout();
    // Keep serving even if stdout is closed.
    let admin = running.admin().map(|at| format!(" ADMIN={at}")).unwrap_or_default();
    let address = match running.peers().filter(|_| running.advertised.is_empty()) {
        Some(controller) => format!("CONTROLLER={controller}"),
        None => format!("BROKERS={}", running.brokers()),
    };
    let _ = writeln!(stdout, "ready {address}{admin}").and_then(|()| stdout.flush());
}

fn flush_log() {
    if let Some(flush) = LOG_FLUSH.get() {
        flush();
    }
}

/// Disables transparent huge pages, which would waste a third of the heap: an idle broker used 91 MiB with them and
/// 75 MiB without. The heap is small compared with the buffer pool. A failure to disable them is harmless.
fn keep_pages_small() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "failed to disable transparent huge pages");
    }
}
