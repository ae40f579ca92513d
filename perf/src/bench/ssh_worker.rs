//! `ringlog bench ssh-worker`: the process that `--hosts` starts on each host.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use client::Client;
use client::security::portable::MemoryFiles;
use load::plan::{Plan, Worker};
use load::provision;
use report::host::machine;

use super::BenchArgs;
use super::distributed::{Job, Uplink, WorkerError, WorkerMessage};
use super::session::BenchSession;

/// Runs one job and returns the exit code. The job's errors go to the coordinator.
pub(super) fn run() -> anyhow::Result<u8> {
    let stop = text::stop::on_signal_or_hangup()?;
    let uplink = Uplink::open(Arc::clone(&stop))?;
    uplink.send(WorkerMessage::Machine(Box::new(machine::fingerprint(Path::new(".")))));
    let job = uplink.await_job().context("the coordinator sent no valid job")?;
    let (mut files, owns_topics) = (MemoryFiles::default(), AtomicBool::new(false));
    let prepared = prepare(&job, &mut files);
    let result = prepared.as_ref().map_err(WorkerError::of).and_then(|(_, plan)| {
        let outcome = load::run_tracking_topic(plan, &stop, &owns_topics, &mut |progress| {
            uplink.send(WorkerMessage::Progress(Box::new(progress.clone())));
        });
        outcome.map(|outcome| Box::new(outcome.result)).map_err(|error| WorkerError::of(&error.into()))
    });
    let owns_topics = owns_topics.load(Ordering::Relaxed);
    uplink.send(WorkerMessage::Finished { result, owns_topics });
    if !uplink.await_release() && owns_topics {
        let (_, plan) = prepared?;
        provision::delete(&mut Client::connect_any(&plan.brokers, &plan.access)?, &plan.topic_names())?;
    }
    Ok(0)
}

/// Resolves the job into a plan, as `--worker` would. The plan's CPUs stay reserved until the returned session is
/// dropped.
fn prepare(job: &Job, files: &mut MemoryFiles) -> anyhow::Result<(BenchSession, Plan)> {
    // A session needs a report folder, although only the coordinator writes a report.
    let out = tempfile::tempdir().context("cannot create a temporary directory")?;
    let mut args = BenchArgs {
        load_options: job.load.options()?,
        brokers: job.brokers.clone(),
        security: job.security.import(files)?,
        out: Some(out.path().to_owned()),
        load_core: job.load_core,
        unpinned: job.unpinned,
        no_read_back: !job.load.read_back,
        ..BenchArgs::default()
    };
    args.load_options.payload_file = job.payload.as_ref().map(|payload| files.add(payload)).transpose()?;
    args.distributed.worker = Some(job.slice);
    args.distributed.run_id = Some(job.run_id.to_string());
    let session = BenchSession::open(&args)?;
    let mut plan = session.resolve_load(&args.load_options, None)?.plan;
    plan.worker = plan.worker.map(|worker| Worker {
        run_id: job.run_id,
        clock_offset_ns: job.clock_offset_ns,
        ..worker
    });
    Ok((session, plan))
}
