//! How long a client rests that took more than its quota: it is answered at once, told so, and not heard until then (KIP-219).

use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::call::Session;
use crate::base::Instant;
use crate::io::Runtime;
use crate::metadata::Quotas;
use crate::node::core::Core;
use crate::security::{Limits, Quota};

/// How often one who rests is looked at, for the broker may stop.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// What counts for one connection.
pub(crate) struct Taken {
    client_id: String,
    quotas: Arc<Quotas>,
    limits: Limits,
    rests_until: Instant,
}

/// Finds the limits of whoever asks, and lets it rest first if it has to.
pub(crate) async fn begin<R: Runtime>(core: &Rc<Core<R>>, session: &mut Session<R>, client_id: &str) {
    let quotas = core.catalog().image().quotas().clone();
    let is_known = |taken: &Taken| Arc::ptr_eq(&taken.quotas, &quotas) && taken.client_id == client_id;
    if !session.limits.as_deref().is_some_and(is_known) {
        let limits =
            core.node.clients.meters.limits(&quotas, session.who.name(), client_id, session.peer.ip());
        let now = core.monotonic();
        let rests_until = match &session.limits {
            Some(taken) => taken.rests_until,
            None => now.after(limits.take(Quota::Connections, now, 1.0)),
        };
        let client_id = client_id.to_owned();
        session.limits = Some(Box::new(Taken { client_id, quotas, limits, rests_until }));
    }
    let until = session.limits.as_ref().map_or(Instant(0), |taken| taken.rests_until);
    while core.monotonic() < until && !core.is_stopping() {
        core.runtime.sleep(until.since(core.monotonic()).min(LOOK_EVERY)).await;
    }
}

/// Takes from a quota of the client's: how long it will rest, in milliseconds, for its answer.
pub(crate) fn take<R: Runtime>(core: &Core<R>, session: &mut Session<R>, quota: Quota, amount: f64) -> i32 {
    let Some(taken) = &mut session.limits else { return 0 };
    let now = core.monotonic();
    let rest = taken.limits.take(quota, now, amount);
    if rest.is_zero() {
        return 0;
    }
    core.counters.throttled.add(1);
    taken.rests_until = taken.rests_until.max(now.after(rest));
    i32::try_from(rest.as_millis()).unwrap_or(i32::MAX).max(1)
}

/// Takes changes of the cluster from the client's quota, all or none (KIP-599).
///
/// # Errors
/// How long it has to wait before the next, in milliseconds.
pub(crate) fn mutate<R: Runtime>(core: &Core<R>, session: &Session<R>, count: usize) -> Result<(), i32> {
    let Some(taken) = &session.limits else { return Ok(()) };
    let now = core.monotonic();
    let rest = taken.limits.rest(Quota::Mutations, now);
    if rest.is_zero() {
        let _ = taken.limits.take(Quota::Mutations, now, count as f64);
        return Ok(());
    }
    core.counters.throttled.add(1);
    Err(i32::try_from(rest.as_millis()).unwrap_or(i32::MAX).max(1))
}

/// Whether the time that its requests take is limited.
pub(crate) fn is_timed<R: Runtime>(session: &Session<R>) -> bool {
    session.limits.as_ref().is_some_and(|taken| taken.limits.has(Quota::Requests))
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
