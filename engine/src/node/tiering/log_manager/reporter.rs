//! Commits the reports of all cores in one metadata change per tick, because a failover concerns many partitions at once.

use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;

use super::state::RemoteLogManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// The most reports in one metadata change.
const REPORTS_MAX: usize = 1000;

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts passing the waiting reports to core 0, or committing them there.
    pub(super) fn poll_reports(self: &Rc<Self>) {
        if self.reports.waiting.borrow().is_empty()
            || !self.may_act(self.context.catalog().image())
            || !self.reports.job.try_begin(self.context.monotonic())
        {
            return;
        }
        let manager = self.clone();
        self.context.runtime.spawn(async move {
            let is_sent = manager.send_reports().await;
            manager.end_job(&manager.reports.job, is_sent);
        });
    }

    async fn send_reports(self: &Rc<Self>) -> bool {
        let next = || self.reports.waiting.borrow_mut().pop_first().map(|(_, report)| report);
        let reports: Vec<_> = std::iter::from_fn(next).take(REPORTS_MAX).collect();
        if self.context.id != CoreId(0) {
            let pass = move |manager: Rc<Self>| async move {
                reports.into_iter().for_each(|report| manager.reports.push(report));
            };
            self.context.call(self, CoreId(0), pass).await;
            return true;
        }
        let (node, sent) = (self.context.node.id, reports.clone());
        let decide = move |catalog: &Catalog| {
            (sent.iter().filter_map(|report| report.record(catalog, node)).collect(), ())
        };
        let Err(error) = self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await else {
            return true;
        };
        reports.into_iter().for_each(|report| self.reports.push(report));
        if let Some(suppressed) = self.admit_log_line() {
            tracing::warn!(%error, suppressed, "failed to record expired records or abandoned uploads of tiered topics; retrying");
        }
        false
    }
}
