//! Checks the tables of `docs/internals/guarantees.md`: every cited test exists, and each numbered item cites a
//! test or gives a reason for having none.

use crate::source::Source;

/// The path of the page.
pub(crate) const PAGE: &str = "docs/internals/guarantees.md";

/// The number of numbered items.
pub(crate) const ITEMS: usize = 36;

/// Reports the violations on the page, if it is among `sources`.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let Some(page) = sources.iter().find(|s| s.path == PAGE) else { return Vec::new() };
    let mut found = Vec::new();
    let mut next = 1;
    for row in page.text.lines().filter(|line| line.starts_with("| ")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [item, _, citations] = cells[..] else {
            found.push(format!("{PAGE}: a row of {} cells: {row}", cells.len()));
            continue;
        };
        let tests = check_citations(item, citations, sources, &mut found);
        let Ok(number) = item.parse::<usize>() else { continue };
        if number != next {
            found.push(format!("{PAGE}: item {number} where {next} is due"));
        }
        next = number + 1;
        if tests == 0 && !citations.starts_with("not yet: ") && !citations.starts_with("does not apply: ") {
            found.push(format!("{PAGE}: item {number} names no test and no reason"));
        }
    }
    if next != ITEMS + 1 {
        found.push(format!("{PAGE}: ends before item {ITEMS}"));
    }
    found
}

/// Reports cited files and tests that do not exist, and returns the number of tests cited.
fn check_citations(item: &str, citations: &str, sources: &[Source], found: &mut Vec<String>) -> usize {
    let mut file: Option<&Source> = None;
    let mut tests = 0;
    // Each code span is a file, or a test in the preceding file.
    for name in citations.split('`').skip(1).step_by(2) {
        if name.contains('/') {
            file = sources.iter().find(|s| s.path == name);
            if file.is_none() {
                found.push(format!("{PAGE}: item {item}: no file {name}"));
            }
            continue;
        }
        tests += 1;
        if !file.is_some_and(|f| has_test(f, name)) {
            found.push(format!("{PAGE}: item {item}: no test {name} in the file before it"));
        }
    }
    tests
}

fn has_test(file: &Source, name: &str) -> bool {
    let mut is_test = false;
    for line in file.code.lines().map(str::trim) {
        if line == "#[test]" {
            is_test = true;
        } else if is_test && !line.starts_with("#[") {
            if line.strip_prefix("fn ").and_then(|l| l.strip_prefix(name)).is_some_and(|l| l.starts_with('('))
            {
                return true;
            }
            is_test = false;
        }
    }
    false
}
