//! The summary that `ringlog` prints when it is run without arguments. CPU steal time is only a warning here, because
//! most virtual machines have some.

use crate::exit;
use crate::report::{Run, summary, units, validity};

/// Returns the text to print and the exit code. `code` is the exit code that `ringlog bench` would have.
pub(super) fn conclusion(run: &Run, code: u8) -> (String, u8) {
    if code != exit::INVALID || !validity::is_only_steal(&run.document) {
        return (summary::summary(run), code);
    }
    let steal = units::percent(run.document.validity.steal_share.unwrap_or(0.0));
    let warning = format!(" warning: CPU steal time was {steal}, so these latencies are upper bounds\n");
    (summary::figures(run) + &warning, 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample;

    #[test]
    fn first_run_tolerates_only_steal_time() {
        let mut run = sample::run(0);
        run.document.validity.steal_share = Some(0.08);
        run.document.validity.reasons = vec!["steal".to_string()];
        let mut run = run.with_derived_fields();
        let (text, code) = conclusion(&run, exit::INVALID);
        assert_eq!((code, text.matches("steal").count()), (0, 1), "{text}");
        assert!(
            text.contains("0 lost") && !text.contains("INVALID") && !text.contains("ringlog bench"),
            "{text}"
        );
        assert_eq!(conclusion(&run, exit::INTERRUPTED).1, exit::INTERRUPTED);

        run.document.validity.reasons.push("5 records received no response".to_string());
        let (text, code) = conclusion(&run, exit::INVALID);
        assert!(code == exit::INVALID && text.contains("no response"), "{text}");
    }
}
