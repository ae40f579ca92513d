//! A page's request for fresh figures: it wakes every core and waits for the responses.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

use engine::node::{GroupLag, TopicLogs};
use futures_util::task::AtomicWaker;

use super::brokers::ClusterView;

/// How long a page waits for the cores; those that are late are shown as they were before.
const PATIENCE: Duration = Duration::from_secs(1);

/// What a core answers.
#[derive(Default, Debug)]
pub struct ScrapeResponse {
    /// How far its groups are behind.
    pub lag: GroupLag,
    /// What its logs hold.
    pub logs: Vec<TopicLogs>,
    /// Of core 0 alone.
    pub cluster: Option<ClusterView>,
}

/// The question, and the newest answer of each core.
#[derive(Debug)]
pub(super) struct ScrapeExchange {
    /// Number of the newest question.
    asked: AtomicU64,
    answers: Mutex<Vec<(u64, Arc<ScrapeResponse>)>>,
    answered: Condvar,
    wakers: Vec<AtomicWaker>,
}

impl ScrapeExchange {
    /// A desk for that many cores.
    pub(super) fn new(cores: usize) -> ScrapeExchange {
        let answers = Mutex::new(vec![(0, Arc::default()); cores]);
        let wakers = (0..cores).map(|_| AtomicWaker::new()).collect();
        ScrapeExchange { asked: AtomicU64::new(0), answers, answered: Condvar::new(), wakers }
    }

    /// Waits for a question that is newer than `answered`, and returns its number.
    pub(super) fn next_question(&self, core: usize, answered: u64) -> impl Future<Output = u64> {
        std::future::poll_fn(move |context| {
            self.wakers[core].register(context.waker());
            let asked = self.asked.load(Ordering::Acquire);
            if asked > answered { Poll::Ready(asked) } else { Poll::Pending }
        })
    }

    /// A core's answer. The lock is only ever held to move an answer in or to count references.
    pub(super) fn answer(&self, core: usize, question: u64, answer: ScrapeResponse) {
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        answers[core] = (question, Arc::new(answer));
        self.answered.notify_all();
    }

    /// Asks every core, and waits for the answers.
    pub(super) fn ask(&self) -> Vec<Arc<ScrapeResponse>> {
        let question = self.asked.fetch_add(1, Ordering::AcqRel) + 1;
        self.wakers.iter().for_each(AtomicWaker::wake);
        let deadline = Instant::now() + PATIENCE;
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        while answers.iter().any(|(answered, _)| *answered < question) {
            let Some(left) = deadline.checked_duration_since(Instant::now()) else { break };
            let woken = self.answered.wait_timeout(answers, left);
            answers = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        answers.iter().map(|(_, answer)| answer.clone()).collect()
    }
}
