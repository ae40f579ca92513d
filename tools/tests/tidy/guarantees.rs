//! Checks that each promise in the tables of the guarantees page links to a test file, or says why it has none.
//! The link check verifies that those files exist.

use crate::source::Source;

/// The path of the page.
pub(crate) const PAGE: &str = "docs/internals/guarantees.md";

/// The prefixes with which the last table cell of an untested guarantee must start.
const REASONS: &[&str] = &["not yet: ", "does not apply: "];

/// Reports the violations on the page, if it is among `sources`.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let Some(page) = sources.iter().find(|source| source.path == PAGE) else { return Vec::new() };
    let mut violations = Vec::new();
    for (number, row) in (1..).zip(page.text.lines()).filter(|(_, line)| line.starts_with("| ")) {
        let tests = row.trim_end_matches('|').rsplit('|').next().unwrap_or_default().trim();
        let is_header = tests == "Tests";
        let has_reason = REASONS.iter().any(|reason| tests.starts_with(reason));
        if !is_header && !has_reason && !links_to_test_file(tests) {
            violations
                .push(format!("{PAGE}:{number}: the promise links to no test file and gives no reason"));
        }
    }
    violations
}

fn links_to_test_file(cell: &str) -> bool {
    let mut targets = cell.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.any(|target| target.contains("/tests") && (target.ends_with(".rs") || target.ends_with(".py")))
}
