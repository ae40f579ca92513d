//! Reserves memory for the records that a Fetch or ShareFetch response may have to copy.

use base::Instant;
use base::io::Runtime;

use super::state::FetchPlanner;
use crate::node::client::connection::copy_budget::CopyDemand;
use crate::node::client::connection::copy_grant::CopyGrant;
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;

impl<R: Runtime> FetchPlanner<R> {
    /// Reserves up to `bytes` for the next response of `out`, or the size of the batch that it is waiting for. Returns
    /// `None` if there is no memory by `deadline`.
    pub(in crate::node) async fn reserve_copies(
        &self,
        out: &Outbox<RecordBytes<R>>,
        bytes: usize,
        deadline: Instant,
    ) -> Option<CopyGrant> {
        let demand = out.awaited_batch.get().map_or(CopyDemand::UpTo(bytes), CopyDemand::Batch);
        if let Some(grant) = self.copy_budget.try_reserve(demand, out) {
            return Some(grant);
        }
        self.context.counters.fetch_lease_waits.add(1);
        let remaining = deadline.since(self.context.monotonic());
        // Box the future, which would otherwise enlarge the state of every fetch.
        Box::pin(self.context.runtime.run_with_timeout(remaining, self.copy_budget.reserve(demand, out)))
            .await
    }
}
