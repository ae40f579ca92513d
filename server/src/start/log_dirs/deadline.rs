//! Keeps a hung disk from blocking startup.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::start::error::StartError;

/// How long a directory may take for one startup step. It equals the timeout of a disk operation in a running broker.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// Runs `job` for all inputs concurrently. If a job misses the deadline, its result is an error and its thread is
/// left running.
pub(in crate::start) fn run_each<I: Send + 'static, T: Send + 'static>(
    inputs: Vec<I>,
    deadline: Duration,
    job: impl FnOnce(I) -> T + Clone + Send + 'static,
) -> Vec<Result<T, String>> {
    let began = Instant::now();
    let start = |input| {
        let (job, (sender, receiver)) = (job.clone(), mpsc::channel());
        let thread = std::thread::Builder::new().spawn(move || drop(sender.send(job(input))));
        thread.map(|_| receiver).map_err(|e| StartError::thread(&e).to_string())
    };
    let running: Vec<_> = inputs.into_iter().map(start).collect();
    let timed_out = |_| format!("the disk did not respond within {} s", deadline.as_secs());
    running
        .into_iter()
        .map(|job| job?.recv_timeout(deadline.saturating_sub(began.elapsed())).map_err(timed_out))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hung_job_becomes_an_error() {
        let (_release, blocked) = mpsc::channel::<()>();
        let results = run_each(vec![blocked], Duration::from_millis(1), |blocked| blocked.recv());
        assert!(results[0].as_ref().is_err_and(|reason| reason.contains("did not respond")));
    }
}
