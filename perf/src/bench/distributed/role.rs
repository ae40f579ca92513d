//! The steps in which a worker or a coordinator differs from a single-process benchmark.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, OnceLock, PoisonError};

use client::security::portable::{EmbeddedFile, PortableSettings};
use load::plan::{Payload, Plan, Slice, Worker};
use load::{Outcome, Progress};
use report::run::cause::EarlyEnd;
use report::run::data::Origin;
use report::run::document::RunReport;
use report::traffic::generator::WorkerFacts;
use report::{Run, folder};
use text::exit::UsageError;
use text::version::build;

use super::coordinator::Coordinator;
use super::load_spec::LoadSpec;
use super::protocol::Job;
use super::results::{self, WorkerFile, WorkerSummary};
use crate::bench::BenchArgs;
use crate::bench::resolve::ResolvedLoad;

/// This process's part in a benchmark.
#[derive(Debug)]
pub(in crate::bench) enum Role {
    /// Generates the whole load.
    Local,
    /// Generates one slice of the load (`--worker`).
    Worker { worker: Worker, run_id: String, clock_error_us: Option<f64>, load: OnceLock<LoadSpec> },
    /// Controls the workers on `--hosts`. The thread that runs the load updates `workers` for interim reports.
    Coordinator { count: usize, workers: Mutex<Vec<WorkerSummary>> },
}

impl Role {
    pub(in crate::bench) fn open(args: &BenchArgs, out: &Path) -> anyhow::Result<Role> {
        if !args.ssh.hosts.is_empty() {
            return Ok(Role::Coordinator { count: args.ssh.hosts.len(), workers: Mutex::default() });
        }
        let args = &args.distributed;
        let Some((slice, run_id)) = args.worker.zip(args.run_id.clone()) else { return Ok(Role::Local) };
        folder::claim(out, results::FILE_NAME).map_err(UsageError::because)?;
        let worker = Worker {
            slice,
            run_id: crc32c::crc32c(run_id.as_bytes()),
            start_unix_ms: args.start_time,
            clock_offset_ns: 0,
        };
        let clock_error_us = args.clock_error.map(|error| error.0.as_secs_f64() * 1e6);
        Ok(Role::Worker { worker, run_id, clock_error_us, load: OnceLock::new() })
    }

    pub(in crate::bench) fn is_worker(&self) -> bool {
        matches!(self, Role::Worker { .. })
    }

    pub(in crate::bench) fn is_coordinator(&self) -> bool {
        matches!(self, Role::Coordinator { .. })
    }

    /// Restricts a worker's load to its slice. A coordinator rejects a load that its workers would reject.
    pub(in crate::bench) fn adjust(&self, resolved_load: &mut ResolvedLoad) -> anyhow::Result<()> {
        match self {
            Role::Local => {}
            Role::Worker { worker, run_id, load, .. } => {
                resolved_load.plan.worker = Some(*worker);
                let mut settings = resolved_load.settings.iter_mut();
                if let Some(topic) = settings.find(|s| s.name == "load.topic" && s.origin == Origin::Default)
                {
                    topic.value = format!("ringlog-bench-{run_id}");
                    resolved_load.plan.topic.clone_from(&topic.value);
                }
                load.get_or_init(|| LoadSpec::of(resolved_load));
            }
            Role::Coordinator { count, .. } => {
                let slice = Slice { index: 0, count: *count };
                let worker = Some(Worker { slice, run_id: 0, start_unix_ms: None, clock_offset_ns: 0 });
                Plan { worker, ..resolved_load.plan.clone() }.check().map_err(UsageError::because)?;
            }
        }
        Ok(())
    }

    /// Runs the load, here or on the hosts. Sets `owns_topics` if the caller must delete the topics.
    pub(in crate::bench) fn drive(
        &self,
        args: &BenchArgs,
        resolved_load: &ResolvedLoad,
        stop: &AtomicBool,
        owns_topics: &AtomicBool,
        watch: &mut dyn FnMut(Progress),
    ) -> anyhow::Result<Outcome> {
        let Role::Coordinator { workers, .. } = self else {
            return Ok(load::run_tracking_topic(&resolved_load.plan, stop, owns_topics, &mut |progress| {
                watch(progress.clone())
            })?);
        };
        let publish = |coordinator: &Coordinator<'_>| {
            *workers.lock().unwrap_or_else(PoisonError::into_inner) = coordinator.summaries();
        };
        let mut options = args.ssh.options();
        options.remote_binary = args.worker_binary.clone().or(options.remote_binary);
        let mut coordinator =
            Coordinator::new(options, &resolved_load.plan, job(args, resolved_load)?, owns_topics);
        let outcome = coordinator.run(stop, &mut |coordinator, progress| {
            publish(coordinator);
            watch(progress);
        });
        publish(&coordinator);
        outcome
    }

    /// Adds the workers to a coordinator's report, and marks a worker's report as partial.
    pub(in crate::bench) fn annotate(&self, report: &mut RunReport) {
        match self {
            Role::Worker { worker: Worker { slice: Slice { index, count: count @ 2.. }, .. }, .. } => {
                report
                    .partial_reasons
                    .push(format!("only worker {index}/{count}; see `ringlog report merge`"));
                report.validity.early_end = Some(EarlyEnd::Incomplete);
            }
            Role::Coordinator { count, workers } => {
                results::annotate(report, &workers.lock().unwrap_or_else(PoisonError::into_inner), *count);
            }
            Role::Local | Role::Worker { .. } => {}
        }
    }

    /// Writes a worker's interim or final result.
    pub(in crate::bench) fn save(&self, run: &Run, outcome: &Outcome, dir: &Path) -> io::Result<()> {
        let Role::Worker { worker, run_id, clock_error_us, load } = self else { return Ok(()) };
        let facts = WorkerFacts {
            index: worker.slice.index as u32,
            host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            lost: !outcome.result.finished,
            machine: Some(run.document.machine.clone()),
            records_per_s: run.document.throughput.records_per_s,
            clock_offset_us: None,
        };
        let file = WorkerFile {
            worker_format: results::FORMAT,
            build: build().to_owned(),
            run_id: run_id.clone(),
            load: load.get().expect("the load was adjusted before it ran").clone(),
            summary: WorkerSummary { facts, clock_error_us: *clock_error_us },
            report: run.document.clone(),
            result: outcome.result.clone(),
        };
        file.write(dir)
    }
}

fn job(args: &BenchArgs, resolved_load: &ResolvedLoad) -> anyhow::Result<Job> {
    Ok(Job {
        run_id: uuid::Uuid::new_v4().as_fields().0,
        slice: Slice { index: 0, count: args.ssh.hosts.len() },
        clock_offset_ns: 0,
        load: LoadSpec::of(resolved_load),
        payload: match &resolved_load.plan.payload {
            Payload::Bytes(bytes) => Some(EmbeddedFile::new(bytes)),
            Payload::Random { .. } => None,
        },
        brokers: resolved_load.plan.brokers.clone(),
        security: PortableSettings::export(&args.security)?,
        load_core: args.load_core,
        unpinned: args.unpinned,
    })
}
