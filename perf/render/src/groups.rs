//! The lines on consumer groups and share groups in a run's summary.

use report::RunReport;
use report::traffic::groups::share_sentence;

use crate::lines::line;

/// Appends the results of share groups, and those of consumer groups if something interrupted them.
pub(crate) fn summary(out: &mut String, document: &RunReport) {
    if let Some(groups) = &document.consumer_groups
        && (groups.commit_errors > 0 || groups.rebalance_pauses > 0)
    {
        line(out, &format!("groups: {}", groups.sentence()));
    }
    if let Some(stats) = &document.share_groups {
        line(out, &format!("queue: {}", share_sentence(stats)));
    }
}
