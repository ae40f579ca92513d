//! A quota throttles the clients for longer than the run waits for a silent broker.

use super::*;
use crate::event_loop::QUIET_MAX;
use crate::plan::StartAt;

const THROTTLE_TIME: Duration = QUIET_MAX.saturating_add(Duration::from_secs(3));

#[derive(Default)]
pub(super) struct Quota {
    /// The API whose responses are throttled once, after the given number of them.
    exceeded_by: Option<(ApiKey, usize)>,
    muted_until: Option<Instant>,
}

impl Quota {
    /// Counts a response, and returns its throttle time.
    pub(super) fn throttle_time_ms(&mut self, api: ApiKey) -> i32 {
        let Some((_, left)) = self.exceeded_by.as_mut().filter(|(limited, _)| *limited == api) else {
            return 0;
        };
        if *left > 0 {
            *left -= 1;
            return 0;
        }

        self.exceeded_by = None;
        self.muted_until = Some(Instant::now() + THROTTLE_TIME);
        THROTTLE_TIME.as_millis() as i32
    }

    pub(super) fn is_muted(&self) -> bool {
        self.muted_until.is_some_and(|until| Instant::now() < until)
    }
}

fn assert_complete_despite_quota(exceeded_by: (ApiKey, usize), change: impl FnOnce(&mut Plan)) {
    let cluster = Cluster::start();
    cluster.brokers().nodes.truncate(1);
    cluster.brokers().quota.exceeded_by = Some(exceeded_by);
    let mut plan = Plan { partitions: 1, mode: Mode::Produce, consumers: 0, ..cluster.plan() };
    change(&mut plan);

    let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    assert!(cluster.brokers().quota.muted_until.is_some(), "nothing was throttled");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    assert_eq!(outcome.findings, DataCheckCounts { read: outcome.records_sent, ..Default::default() });
}

#[test]
fn all_threads_wait_for_a_throttled_read_back() {
    assert_complete_despite_quota((ApiKey::Fetch, 0), |plan| plan.threads = 2);
}

#[test]
fn a_throttled_preload_is_not_a_silent_broker() {
    assert_complete_despite_quota((ApiKey::Produce, 1), |plan| {
        (plan.mode, plan.producers, plan.consumers) = (Mode::Both, 1, 1);
        (plan.preload_bytes, plan.start_at) = (100_000, StartAt::Start);
    });
}
