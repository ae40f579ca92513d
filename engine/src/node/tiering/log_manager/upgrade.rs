//! Raises the metadata version of a single broker with tiered topics. The controller does that only for a cluster.

use base::io::Runtime;
use base::{CoreId, Instant};
use cluster::controller::{has_upload_summaries, upgrade_record};
use metadata::HEALING_LEVEL;

use super::state::RemoteLogManager;
use crate::node::context::catalog::Catalog;
use crate::node::context::limits::ROLLBACK_WINDOW;

impl<R: Runtime> RemoteLogManager<R> {
    /// Raises the version once the time for a rollback has passed. Tiered storage has been in use `since` that instant.
    pub(super) async fn upgrade_single_broker(&self, since: Instant) {
        let catalog = self.context.catalog();
        let image = catalog.image();
        let is_due = self.context.id == CoreId(0)
            && !has_upload_summaries(image)
            && image.brokers().len() <= 1
            && image.remote().topics().len() > 0
            && self.context.monotonic().since(since) >= ROLLBACK_WINDOW;
        if !is_due || !self.may_act(image) {
            return;
        }
        let decide = |catalog: &Catalog| (Vec::from_iter(upgrade_record(catalog.image(), HEALING_LEVEL)), ());
        match self.metadata.change_metadata(decide).await {
            Ok(()) => tracing::info!(
                version = HEALING_LEVEL,
                "raised the metadata version; the broker can no longer be downgraded"
            ),
            Err(error) => {
                if let Some(suppressed) = self.admit_log_line() {
                    tracing::warn!(%error, suppressed, "failed to raise the metadata version; retrying");
                }
            }
        }
    }
}
