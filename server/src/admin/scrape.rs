//! Requests fresh figures for a scrape: it wakes every core and waits for the responses.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use base::CoreId;
use engine::node::{GroupLag, TopicLogs};
use futures_util::task::AtomicWaker;

/// How long a scrape waits for the cores. If a core responds too late, its previous response is used.
const CORE_TIMEOUT: Duration = Duration::from_secs(1);

/// The figures that a core computes only for a scrape.
#[derive(Default, Debug)]
pub(super) struct ScrapeResponse {
    pub(super) lag: GroupLag,
    pub(super) logs: Vec<TopicLogs>,
}

/// The number of the latest scrape, and each core's latest response.
#[derive(Debug)]
pub(super) struct ScrapeExchange {
    requested: AtomicU64,
    responses: Mutex<Vec<(u64, Arc<ScrapeResponse>)>>,
    responded: Condvar,
    wakers: Vec<AtomicWaker>,
}

impl ScrapeExchange {
    pub(super) fn new(cores: usize) -> ScrapeExchange {
        let responses = Mutex::new(vec![(0, Arc::default()); cores]);
        let wakers = (0..cores).map(|_| AtomicWaker::new()).collect();
        ScrapeExchange { requested: AtomicU64::new(0), responses, responded: Condvar::new(), wakers }
    }

    /// Waits for a scrape with a number above `completed`, and returns that number.
    pub(super) fn next(&self, core: CoreId, completed: u64) -> impl Future<Output = u64> {
        std::future::poll_fn(move |context| {
            self.wakers[usize::from(core.0)].register(context.waker());
            let requested = self.requested.load(Ordering::Acquire);
            if requested > completed { Poll::Ready(requested) } else { Poll::Pending }
        })
    }

    /// Stores a core's response. Other threads hold the lock only to clone references, so the core hardly waits.
    pub(super) fn complete(&self, core: CoreId, scrape: u64, response: ScrapeResponse) {
        let mut responses = self.responses.lock().unwrap_or_else(PoisonError::into_inner);
        responses[usize::from(core.0)] = (scrape, Arc::new(response));
        self.responded.notify_all();
    }

    /// Wakes every core, and waits for the responses.
    pub(super) fn request(&self) -> Vec<Arc<ScrapeResponse>> {
        let scrape = self.requested.fetch_add(1, Ordering::AcqRel) + 1;
        self.wakers.iter().for_each(AtomicWaker::wake);
        let responses = self.responses.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.responded.wait_timeout_while(responses, CORE_TIMEOUT, |responses| {
            responses.iter().any(|(completed, _)| *completed < scrape)
        });
        let (responses, _) = waited.unwrap_or_else(PoisonError::into_inner);
        responses.iter().map(|(_, response)| response.clone()).collect()
    }
}
