//! Starts the executor of each core, and waits until all of them serve.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use base::CoreId;
use engine::node::PeerSetup;
use runtime::executor::{Cpu, Executor, IdleExecutor};

use super::error::StartError;
use super::io_backend;
use super::mailboxes::Mailboxes;
use super::ports::CoreSockets;
use super::serve::{self, BootHandoff, BrokerContext, CoreParts};
use super::stage::LifecycleStage;
use crate::admin::IoSetup;

/// How often the main thread checks for a stop signal while it waits for the cores.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often a long startup logs its current step.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Starts core 0, which loads the metadata, and then the other cores. Returns once all have recovered their journals
/// and are serving.
pub(super) fn start_cores(
    shared: &Arc<BrokerContext>,
    cpus: &[Cpu],
    doors: Vec<CoreSockets>,
    stop: &AtomicBool,
) -> Result<Vec<Executor<Result<(), String>>>, StartError> {
    let (report, reports) = mpsc::channel::<Result<(), StartError>>();
    let (boot, booted) = mpsc::channel::<BootHandoff>();
    let mut parts = Mailboxes::join(shared.setup.cores).into_iter().zip(doors).enumerate().map(
        |(id, (mailboxes, doors))| CoreParts {
            id: CoreId(id as u16),
            mailboxes,
            doors,
            shared: shared.clone(),
            report: report.clone(),
        },
    );
    let (idle, fallback_warning) = io_backend::prepare(&shared.config, &shared.memory, cpus)?;
    let mut idle = idle.into_iter();
    let mut next_idle = || idle.next().expect("each core has an executor");
    let mut cores = Vec::with_capacity(cpus.len());
    let zero = parts.next().expect("a broker has at least one core");

    let mut wait = StartupWait::begin(stop, shared.peers.as_ref());
    let result = (|| {
        cores.push(next_idle().run(move || serve::first(zero, boot)));
        let Some(booted) = wait.receive(&booted, "loading metadata") else {
            let report = wait.receive(&reports, "loading metadata");
            return Err(report.and_then(Result::err).unwrap_or_else(StartError::silent));
        };

        for (part, seed) in parts.by_ref().zip(booted.seeds) {
            let registration = booted.registration.clone();
            cores.push(next_idle().run(move || serve::further(part, seed, registration)));
        }

        let has_registered_buffers = io_backend::has_registered_buffers(&cores);
        shared.board.set_io_setup(IoSetup { has_registered_buffers, fallback_warning });

        let mut every_core = |step: &str| {
            (0..shared.setup.cores)
                .try_for_each(|_| wait.receive(&reports, step).unwrap_or_else(|| Err(StartError::silent())))
        };
        every_core("recovering logs")?;
        shared.stages.set(LifecycleStage::Serve);
        every_core("preparing to serve clients")
    })();

    if let Err(error) = result {
        shared.stages.set(LifecycleStage::Abort);
        idle.for_each(IdleExecutor::discard);
        for core in cores {
            let _ = core.join();
        }
        return Err(error);
    }

    io_backend::log(&shared.config, &shared.memory, &cores);
    tracing::info!("{}", shared.memory);
    Ok(cores)
}

/// The main thread's wait for the starting cores.
struct StartupWait<'a> {
    stop: &'a AtomicBool,
    peers: Option<&'a PeerSetup>,
    began: Instant,
    progress_due: Instant,
}

impl<'a> StartupWait<'a> {
    fn begin(stop: &'a AtomicBool, peers: Option<&'a PeerSetup>) -> StartupWait<'a> {
        let began = Instant::now();
        StartupWait { stop, peers, began, progress_due: began + PROGRESS_INTERVAL }
    }

    /// Waits for the next message from a core, and meanwhile logs `step` periodically. Returns `None` if the core has
    /// exited or `stop` is set.
    fn receive<T>(&mut self, from: &mpsc::Receiver<T>, step: &str) -> Option<T> {
        loop {
            match from.recv_timeout(POLL_INTERVAL) {
                Ok(message) => return Some(message),
                Err(mpsc::RecvTimeoutError::Timeout) if !self.stop.load(Ordering::Relaxed) => {}
                Err(_) => return None,
            }
            self.log_progress_if_due(step);
        }
    }

    fn log_progress_if_due(&mut self, step: &str) {
        let now = Instant::now();
        if now < self.progress_due {
            return;
        }
        self.progress_due = now + PROGRESS_INTERVAL;

        // While the broker waits for other brokers, core 0 logs a more specific reason.
        if self.peers.is_none_or(|peers| peers.status.reason().is_none()) {
            tracing::info!(elapsed_s = now.duration_since(self.began).as_secs(), "still starting: {step}");
        }
    }
}
