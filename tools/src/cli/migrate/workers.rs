//! Runs jobs on threads that each have their own connections to both clusters.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use commands::cluster::Cluster;

/// The longest time between two calls of the function that collects the results.
const TICK: Duration = Duration::from_secs(1);

/// The connections of one thread.
pub(super) struct Worker {
    pub(super) source: Cluster,
    pub(super) target: Cluster,
}

/// Runs `work` for each job. `collect` gets each result, and `None` while it waits. The first error stops the run once
/// the jobs in progress have been collected.
pub(super) fn run_jobs<Job: Sync, Output: Send>(
    workers: &mut [Worker],
    jobs: &[Job],
    work: impl Fn(&mut Worker, &Job) -> anyhow::Result<Output> + Sync,
    mut collect: impl FnMut(Option<(usize, Output)>),
) -> anyhow::Result<()> {
    let (next, (sender, results)) = (AtomicUsize::new(0), mpsc::channel());

    std::thread::scope(|scope| {
        for worker in workers {
            let (sender, next, work) = (sender.clone(), &next, &work);
            std::thread::Builder::new().spawn_scoped(scope, move || {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(job) = jobs.get(index) else { return };
                    let _ = sender.send(work(worker, job).map(|output| (index, output)));
                }
            })?;
        }
        drop(sender);

        let mut first_error = None;
        loop {
            match results.recv_timeout(TICK) {
                Ok(Ok(result)) => collect(Some(result)),
                Ok(Err(error)) => {
                    next.store(jobs.len(), Ordering::Relaxed);
                    first_error.get_or_insert(error);
                }
                Err(RecvTimeoutError::Timeout) => collect(None),
                Err(RecvTimeoutError::Disconnected) => return first_error.map_or(Ok(()), Err),
            }
        }
    })
}
