//! Logs the result of journal recovery.

use base::CoreId;
use metadata::Image;
use storage::shard::RecoveryReport;

/// The maximum number of partitions that the recovery log lists. A lost journal can quarantine thousands.
const PARTITIONS_LOGGED_MAX: usize = 20;

/// Logs the recovery result of one core, or of all cores together if `core` is `None`.
pub(super) fn log_recovery(core: Option<CoreId>, report: &RecoveryReport, image: &Image) {
    let core = core.map(|core| core.0);
    if report.frames > 0 {
        tracing::info!(
            core,
            journals = report.journals,
            frames = report.frames,
            batches = report.batches,
            bytes = report.bytes,
            extents = report.extents,
            extents_torn = report.extents_torn,
            torn = report.torn,
            "recovered"
        );
    }
    if report.journals_set_aside > 0 {
        tracing::warn!(
            core,
            files = report.journals_set_aside,
            "keeping journal files that an earlier start found corrupt or unreadable; list them with `ringlog log \
             damage`. A quarantined partition without an intact replica rejects writes until you stop the broker and \
             run `ringlog log salvage DIR`"
        );
    }
    if report.frames_corrupt > 0 || !report.partitions_quarantined.is_empty() {
        let names = report
            .partitions_quarantined
            .iter()
            .filter_map(|key| Some(format!("{}-{}", image.topic_by_id(key.topic)?.name, key.index)));
        let partitions: Vec<String> = names.take(PARTITIONS_LOGGED_MAX).collect();
        tracing::error!(
            core,
            frames = report.frames_corrupt,
            quarantined = report.partitions_quarantined.len(),
            ?partitions,
            "recovery found corruption; the affected partitions are quarantined and their files are kept. \
             `ringlog log damage` lists them. An intact replica repairs them automatically. Without one, stop the \
             broker, back up its data directory and run `ringlog log salvage DIR` to continue with the records that \
             remain"
        );
    }
}
