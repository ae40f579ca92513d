//! How long a client rests that took more than its quota: it is answered at once, told so, and not heard until then (KIP-219).

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use wire::ErrorCode;

use super::errors::Fault;
use crate::base::Instant;
use crate::io::Runtime;
use crate::metadata::Quotas;
use crate::node::core::Core;
use crate::security::{Limits, Quota};

/// How often one who rests is looked at, for the broker may stop, or its quota change.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The quotas of one connection; nothing while the cluster has none.
#[derive(Default)]
pub(crate) struct Throttle(Option<Box<Held>>);

struct Held {
    client_id: String,
    quotas: Arc<Quotas>,
    limits: Limits,
    rests_until: Instant,
    /// It has fetched, and so was told of any rest.
    has_fetched: bool,
}

impl Throttle {
    /// Whether [`Throttle::begin`] has anything to do.
    pub(crate) fn is_needed<R: Runtime>(&self, core: &Core<R>) -> bool {
        self.0.is_some() || !core.catalog().image().quotas().is_empty()
    }

    /// Whether the time of the next request may count: before the first one its limits are not known.
    pub(crate) fn is_timed<R: Runtime>(&self, core: &Core<R>) -> bool {
        if self.0.is_some() { self.rate(Quota::Requests).is_some() } else { self.is_needed(core) }
    }

    /// A request has come: finds the limits of whoever asks, and lets it rest first if it has to.
    pub(crate) async fn begin<R: Runtime>(&mut self, core: &Core<R>, user: &str, client_id: &str) {
        loop {
            self.renew(core, user, client_id);
            let rest = self.rest(core);
            if rest.is_zero() || core.is_stopping() {
                break;
            }
            core.runtime.sleep(rest.min(LOOK_EVERY)).await;
        }
        // What a request took is known only after its answer, so the next answer tells of it.
        self.take(core, Quota::Requests, 0.0);
    }

    fn renew<R: Runtime>(&mut self, core: &Core<R>, user: &str, client_id: &str) {
        let catalog = core.catalog();
        let quotas = catalog.image().quotas();
        if self
            .0
            .as_ref()
            .is_some_and(|held| Arc::ptr_eq(&held.quotas, quotas) && held.client_id == client_id)
        {
            return;
        }
        let limits = core.node.clients.meters.limits(quotas, user, client_id);
        let same = self
            .0
            .take()
            .filter(|held| Quota::ALL.iter().all(|&quota| held.limits.rate(quota) == limits.rate(quota)));
        let (rests_until, has_fetched) =
            same.map_or((Instant(0), false), |held| (held.rests_until, held.has_fetched));
        let held = Held {
            client_id: client_id.to_owned(),
            quotas: quotas.clone(),
            limits,
            rests_until,
            has_fetched,
        };
        self.0 = (!quotas.is_empty()).then(|| Box::new(held));
    }

    fn rest<R: Runtime>(&self, core: &Core<R>) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |held| held.rests_until.since(core.monotonic()))
    }

    /// How long the client rests from now on, for its answer.
    pub(crate) fn rest_ms<R: Runtime>(&self, core: &Core<R>) -> i32 {
        i32::try_from(self.rest(core).as_millis()).unwrap_or(i32::MAX)
    }

    /// How much it may take a second, if there is a limit.
    pub(crate) fn rate(&self, quota: Quota) -> Option<f64> {
        self.0.as_ref()?.limits.rate(quota)
    }

    /// Takes an amount, which may be 0, from a quota: whether the client has to rest for that one.
    pub(crate) fn take<R: Runtime>(&mut self, core: &Core<R>, quota: Quota, amount: f64) -> bool {
        let Some(held) = &mut self.0 else { return false };
        let now = core.monotonic();
        let rest = held.limits.take(quota, now, amount);
        core.counters.throttled.add((!rest.is_zero()).into());
        held.rests_until = held.rests_until.max(now.after(rest));
        !rest.is_zero()
    }

    /// Whether a fetch gets nothing: the first of a connection, while its user owes something. Else a new connection would spare
    /// it the rest.
    pub(crate) fn withholds_records<R: Runtime>(&mut self, core: &Core<R>) -> bool {
        let is_first = self.0.as_mut().is_some_and(|held| !std::mem::replace(&mut held.has_fetched, true));
        is_first && self.take(core, Quota::Fetch, 0.0)
    }

    /// Takes partitions that are to be created or deleted, however many, unless earlier ones are owed for (KIP-599).
    ///
    /// # Errors
    /// What a client is told then that `can_be_refused`; older ones only rest.
    pub(crate) fn mutate<R: Runtime>(
        &mut self,
        core: &Core<R>,
        partitions: usize,
        can_be_refused: bool,
    ) -> Result<(), Fault> {
        if partitions > 0 && self.take(core, Quota::Mutations, 0.0) && can_be_refused {
            return Err((
                ErrorCode::ThrottlingQuotaExceeded,
                "The throttling quota has been exceeded.".to_owned(),
            ));
        }
        self.charge(core, Quota::Mutations, partitions as f64);
        Ok(())
    }

    /// Takes from a quota without a rest: the next request that needs it finds what is owed.
    pub(crate) fn charge<R: Runtime>(&self, core: &Core<R>, quota: Quota, amount: f64) {
        if let Some(held) = &self.0 {
            held.limits.take(quota, core.monotonic(), amount);
        }
    }
}

/// Drives work on a request, and counts how long the core was busy with it: what it waits for counts for nobody.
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
