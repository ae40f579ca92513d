//! The exit code of `ringlog` without arguments. CPU steal time does not fail it, because most virtual machines have
//! some.

use report::assess::validity;
use report::run::document::RunReport;
use text::exit;

/// Returns the exit code of the first run. `code` is the exit code that `ringlog bench` would have.
pub(super) fn exit_code(report: &RunReport, code: u8) -> u8 {
    if code == exit::INVALID && validity::is_only_steal(report) { 0 } else { code }
}

#[cfg(test)]
mod tests {
    use report::run::cause::InvalidCause;
    use report::sample;

    use super::*;

    #[test]
    fn first_run_tolerates_only_steal_time() {
        let mut run = sample::run(0);
        run.document.validity.steal_share = Some(0.08);
        run.document.validity.add(InvalidCause::Steal, "steal");
        let mut report = run.with_derived_fields().document;
        assert_eq!(exit_code(&report, exit::INVALID), 0);
        assert_eq!(exit_code(&report, exit::INTERRUPTED), exit::INTERRUPTED);

        report.validity.add(InvalidCause::FailedRequests, "5 records received no response");
        assert_eq!(exit_code(&report, exit::INVALID), exit::INVALID);
    }
}
