//! Enforces client quotas. An over-quota client gets an immediate response with `throttle_time_ms`, and its
//! connection is then muted for that time (KIP-219).

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use base::Instant;
use base::io::Runtime;
use metadata::Quotas;
use metadata::security::{Limits, Quota};
use wire::ErrorCode;

use crate::node::client::errors::ApiError;
use crate::node::core::Core;

/// How often a throttled connection checks for a broker shutdown or a quota change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The quota state of one connection. Empty while the cluster has no quotas.
#[derive(Clone, Default)]
pub(crate) struct Throttle(Option<Box<ThrottleState>>);

#[derive(Clone)]
struct ThrottleState {
    client_id: String,
    quotas: Arc<Quotas>,
    limits: Limits,
    throttled_until: Instant,
    /// Whether the connection has already sent a fetch. If so, the response has notified the client of any
    /// throttling.
    has_fetched: bool,
}

impl Throttle {
    /// Returns whether [`Throttle::begin`] must be called before a request.
    pub(crate) fn is_needed<R: Runtime>(&self, core: &Core<R>) -> bool {
        self.0.is_some() || !core.catalog().image().quotas().is_empty()
    }

    /// Returns whether to measure the next request's processing time. Before the first request the client's limits
    /// are unknown, so it is measured if the cluster has any quota.
    pub(crate) fn is_timed<R: Runtime>(&self, core: &Core<R>) -> bool {
        if self.0.is_some() { self.rate(Quota::Requests).is_some() } else { self.is_needed(core) }
    }

    /// Resolves the client's quotas at the start of a request and waits until any throttle time has elapsed.
    pub(crate) async fn begin<R: Runtime>(&mut self, core: &Core<R>, user: &str, client_id: &str) {
        loop {
            self.refresh_limits(core, user, client_id);
            let delay = self.remaining(core);
            if delay.is_zero() || core.context.is_stopping() {
                break;
            }
            core.runtime.sleep(delay.min(POLL_INTERVAL)).await;
        }
        // Throttle for the processing time of earlier requests, without adding usage. That time is known only after a
        // request is handled, so the next response reports the throttling.
        self.charge_and_throttle(core, Quota::Requests, 0.0);
    }

    fn refresh_limits<R: Runtime>(&mut self, core: &Core<R>, user: &str, client_id: &str) {
        let catalog = core.catalog();
        let quotas = catalog.image().quotas();
        if self
            .0
            .as_ref()
            .is_some_and(|state| Arc::ptr_eq(&state.quotas, quotas) && state.client_id == client_id)
        {
            return;
        }
        let mut limits = core.node.clients.meters.limits(quotas, user, client_id);
        let unchanged = self
            .0
            .take()
            .filter(|state| Quota::ALL.iter().all(|&quota| state.limits.rate(quota) == limits.rate(quota)));
        if let Some(state) = &unchanged {
            limits.inherit_debt(&state.limits);
        }

        let (throttled_until, has_fetched) =
            unchanged.map_or((Instant(0), false), |state| (state.throttled_until, state.has_fetched));
        let state = ThrottleState {
            client_id: client_id.to_owned(),
            quotas: quotas.clone(),
            limits,
            throttled_until,
            has_fetched,
        };
        self.0 = (!quotas.is_empty()).then(|| Box::new(state));
    }

    /// Extends this connection's throttle time to that of `clone`. A request that keeps running after its handler has
    /// returned charges its usage to such a clone.
    pub(crate) fn merge(&mut self, clone: &Throttle) {
        if let (Some(state), Some(clone)) = (&mut self.0, &clone.0)
            && Quota::ALL.iter().all(|&quota| state.limits.rate(quota) == clone.limits.rate(quota))
        {
            state.throttled_until = state.throttled_until.max(clone.throttled_until);
        }
    }

    fn remaining<R: Runtime>(&self, core: &Core<R>) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |state| state.throttled_until.since(core.monotonic()))
    }

    /// Returns the remaining throttle time, for the response's `throttle_time_ms`.
    pub(crate) fn throttle_time_ms<R: Runtime>(&self, core: &Core<R>) -> i32 {
        i32::try_from(self.remaining(core).as_millis()).unwrap_or(i32::MAX)
    }

    /// Returns the client's limit per second for `quota`, if it has one.
    pub(crate) fn rate(&self, quota: Quota) -> Option<f64> {
        self.0.as_ref()?.limits.rate(quota)
    }

    /// Records usage, which may be 0, and throttles the connection if `quota` is exceeded. Returns whether the quota
    /// is exceeded.
    pub(crate) fn charge_and_throttle<R: Runtime>(
        &mut self,
        core: &Core<R>,
        quota: Quota,
        amount: f64,
    ) -> bool {
        let Some(state) = &mut self.0 else { return false };
        let now = core.monotonic();
        let delay = state.limits.take(quota, now, amount);
        core.counters.throttled.add((!delay.is_zero()).into());
        state.throttled_until = state.throttled_until.max(now.after(delay));
        !delay.is_zero()
    }

    /// Returns whether a fetch must get an empty response. This applies to a connection's first fetch while the
    /// client is over its quota, so that reconnecting cannot bypass throttling.
    pub(crate) fn withholds_records<R: Runtime>(&mut self, core: &Core<R>) -> bool {
        let is_first = self.0.as_mut().is_some_and(|state| !std::mem::replace(&mut state.has_fetched, true));
        is_first && self.charge_and_throttle(core, Quota::Fetch, 0.0)
    }

    /// Charges partition creations or deletions to the controller mutation quota (KIP-599). A request of any size is
    /// admitted unless earlier requests have exhausted the quota.
    ///
    /// # Errors
    /// Returns THROTTLING_QUOTA_EXCEEDED if the quota is exhausted and `can_reject` is set. Older clients do not
    /// support this error and are only throttled.
    pub(crate) fn charge_mutations<R: Runtime>(
        &mut self,
        core: &Core<R>,
        partitions: usize,
        can_reject: bool,
    ) -> Result<(), ApiError> {
        if partitions > 0 && self.charge_and_throttle(core, Quota::Mutations, 0.0) && can_reject {
            return Err((
                ErrorCode::ThrottlingQuotaExceeded,
                "The throttling quota has been exceeded.".to_owned(),
            ));
        }
        self.charge(core, Quota::Mutations, partitions as f64);
        Ok(())
    }

    /// Records usage without throttling. Any excess throttles the next request that uses this quota.
    pub(crate) fn charge<R: Runtime>(&self, core: &Core<R>, quota: Quota, amount: f64) {
        if let Some(state) = &self.0 {
            state.limits.take(quota, core.monotonic(), amount);
        }
    }
}

/// Runs `work` and measures how long the core spends polling it. Time spent waiting is not counted.
pub(crate) async fn timed<R: Runtime, T>(core: &Core<R>, work: impl Future<Output = T>) -> (T, Duration) {
    let (mut work, mut busy) = (std::pin::pin!(work), Duration::ZERO);
    std::future::poll_fn(|cx| {
        let began = core.monotonic();
        let polled = work.as_mut().poll(cx);
        busy += core.monotonic().since(began);
        match polled {
            Poll::Ready(value) => Poll::Ready((value, busy)),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}
