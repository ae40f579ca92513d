//! Waits until a fetch has `min_bytes` or its `max_wait_ms` has elapsed.

use std::time::Duration;

use base::io::Runtime;
use wire::fetch::Request;

use super::resolve::FetchResolver;
use super::session_use::with_session;
use crate::node::client::fetch::planner::plan::{FetchScratch, FetchSessionMode};
use crate::node::client::fetch::session::SessionError;
use crate::node::core::Core;

/// The upper limit on a request's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Returns how long the fetch may wait.
pub(super) fn wait_limit(request: &Request<'_>) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX)
}

/// Waits for data, and adds the partitions that change meanwhile to the targets. Returns whether the fetch had to wait.
pub(super) async fn wait_for_data<R: Runtime>(
    core: &Core<R>,
    resolver: &FetchResolver<'_, R>,
    request: &Request<'_>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Result<bool, SessionError> {
    let FetchScratch { targets, listed, .. } = scratch;
    let deadline = core.monotonic().after(wait_limit(request));
    let (fired, partitions) = with_session(core, mode, listed, |session| (session.fired(), session.len()))?;
    let mut has_waited = false;
    loop {
        let changed = fired.signal.wait();
        core.fetch.peek_remote(targets).await;
        let remaining = deadline.since(core.monotonic());
        if remaining.is_zero()
            || core.context.is_stopping()
            || core.fetch.is_ready(request, targets, partitions)
        {
            break;
        }
        if !std::mem::replace(&mut has_waited, true) {
            core.counters.fetch_parked.add(1);
        }
        if fired.is_empty() {
            core.context.wait_at_most(remaining, changed).await;
        }
        with_session(core, mode, listed, |session| resolver.resolve_changed(session, targets))?;
    }
    targets.sort_unstable_by_key(|target| target.rank);
    Ok(has_waited)
}
