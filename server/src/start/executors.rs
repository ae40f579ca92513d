//! Starts the executor of each core, and waits until all of them serve.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use base::CoreId;
use runtime::executor::{Cpu, Executor, IdleExecutor};

use super::error::StartError;
use super::io_backend;
use super::mailboxes::Mailboxes;
use super::ports::CoreSockets;
use super::serve::{self, BootHandoff, BrokerContext, CoreParts};
use super::stage::LifecycleStage;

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
    let mut idle = io_backend::prepare(&shared.config, &shared.memory, cpus)?.into_iter();
    let mut next_idle = || idle.next().expect("each core has an executor");
    let mut cores = Vec::with_capacity(cpus.len());
    let zero = parts.next().expect("a broker has at least one core");
    let result = (|| {
        cores.push(next_idle().run(move || serve::first(zero, boot)));
        let Some(booted) = next(&booted, stop) else {
            return Err(next(&reports, stop).and_then(Result::err).unwrap_or_else(StartError::silent));
        };
        for (part, seed) in parts.by_ref().zip(booted.seeds) {
            let registration = booted.registration.clone();
            cores.push(next_idle().run(move || serve::further(part, seed, registration)));
        }
        let every_core = || {
            (0..shared.setup.cores)
                .try_for_each(|_| next(&reports, stop).unwrap_or_else(|| Err(StartError::silent())))
        };
        every_core()?;
        shared.stages.set(LifecycleStage::Serve);
        every_core()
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

/// Waits for the next message from a core. Returns `None` if the core has exited or `stop` is set.
fn next<T>(from: &mpsc::Receiver<T>, stop: &AtomicBool) -> Option<T> {
    const LOOK_EVERY: Duration = Duration::from_millis(50);
    loop {
        match from.recv_timeout(LOOK_EVERY) {
            Ok(word) => return Some(word),
            Err(mpsc::RecvTimeoutError::Timeout) if !stop.load(Ordering::Relaxed) => {}
            Err(_) => return None,
        }
    }
}
