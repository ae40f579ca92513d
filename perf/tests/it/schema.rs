//! Checks the keys of `report.json` against the golden file, the manual and the paths that an SLO accepts.

use std::collections::{BTreeMap, BTreeSet};

use report::run::numbers;
use report::sample;
use serde_json::Value;

const MANUAL: &str = include_str!("../../../docs/reference/report-schema.md");

/// The longest chain of "as in" references that is followed. A description can refer to its own path.
const REFERENCES_MAX: usize = 4;

/// Returns each key of a report that has every section, with its value. `[]` in a path stands for a list's elements.
fn sample_keys() -> BTreeMap<String, Value> {
    let run = sample::distributed::with_named_rows(sample::distributed::run(7));
    let run = sample::with_drain(run).with_derived_fields();
    let mut keys = BTreeMap::new();
    collect(&serde_json::json!(run.document), "", &mut keys);
    keys
}

fn collect(value: &Value, at: &str, keys: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let path = child(at, name);
                collect(field, &path, keys);
                keys.insert(path, field.clone());
            }
        }
        Value::Array(elements) => {
            elements.iter().for_each(|element| collect(element, &format!("{at}[]"), keys))
        }
        _ => {}
    }
}

fn child(parent: &str, key: &str) -> String {
    if parent.is_empty() { key.to_string() } else { format!("{parent}.{key}") }
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2).filter(|span| !span.starts_with("--"))
}

/// The key paths that a part of the manual describes. Paths omit `[]`.
///
/// - A table whose heading is "Key in `PATH`" describes keys of that object, and one with "Key" those of the report.
///   A row's description can name the keys inside its key.
/// - A paragraph describes the first path that it names, and can name the keys inside it.
/// - "as in `PATH`" in a description stands for all keys inside that path.
#[derive(Default)]
struct DescribedKeys {
    paths: BTreeSet<String>,
    /// Each path that has the same keys as another one, with that path.
    references: Vec<(String, String)>,
}

impl DescribedKeys {
    fn parse(manual: &str) -> DescribedKeys {
        let mut described = DescribedKeys::default();
        for block in manual.split("\n\n") {
            if block.starts_with("| Key") {
                described.add_table(block);
            } else if !block.starts_with('|')
                && let Some(path) = code_spans(block).next()
            {
                described.add(path, block);
            }
        }
        described
    }

    fn add_table(&mut self, table: &str) {
        let parent = code_spans(table.lines().next().unwrap()).next().unwrap_or_default();
        for row in table.lines().skip(2) {
            let (keys, description) = row.split_once(" | ").expect(row);
            code_spans(keys).for_each(|key| self.add(&child(parent, key), description));
        }
    }

    fn add(&mut self, path: &str, description: &str) {
        self.paths.insert(path.to_string());
        for key in code_spans(description) {
            // `a.b` also describes `a`.
            let ends = key.match_indices('.').map(|(at, _)| at).chain([key.len()]);
            self.paths.extend(ends.map(|end| child(path, &key[..end])));
        }

        for rest in description.split("s in `").skip(1) {
            self.references.push((path.to_string(), rest.split('`').next().unwrap().to_string()));
        }
    }

    fn contains(&self, path: &str) -> bool {
        self.contains_within(path, REFERENCES_MAX)
    }

    fn contains_within(&self, path: &str, references_left: usize) -> bool {
        let is_referenced = |(from, to): &(String, String)| {
            let rest = path.strip_prefix(&format!("{from}."));
            rest.is_some_and(|rest| self.contains_within(&child(to, rest), references_left - 1))
        };
        self.paths.contains(path) || (references_left > 0 && self.references.iter().any(is_referenced))
    }
}

fn section(heading: &str) -> &'static str {
    let (_, rest) = MANUAL.split_once(&format!("\n## {heading}\n")).expect(heading);
    rest.split("\n## ").next().unwrap()
}

/// Returns the keys that the convention with this beginning names.
fn convention(start: &str) -> Vec<&'static str> {
    let paragraph = section("Conventions").split("\n\n").find(|text| text.starts_with(start)).expect(start);
    code_spans(paragraph).filter(|span| *span != "null").collect()
}

#[test]
fn report_keys_match_the_golden_file() {
    let found: Vec<String> = sample_keys().into_keys().collect();
    let golden: Vec<&str> = include_str!("../data/report_keys.txt").lines().collect();
    assert_eq!(
        found, golden,
        "a change of keys is a change of schema: raise its version, describe it, then the golden file"
    );
}

#[test]
fn every_report_key_is_documented() {
    let paths: BTreeSet<String> = sample_keys().keys().map(|path| path.replace("[]", "")).collect();
    let described = DescribedKeys::parse(section("`report.json`"));
    let objects = ["A *latency object*", "A *throughput object*"].map(convention);
    let times = convention("Intervals, periods and marks");

    let follows_convention = |path: &str| {
        let Some((parent, key)) = path.rsplit_once('.') else { return false };
        let has_all = |keys: &[&str]| keys.iter().all(|key| paths.contains(&child(parent, key)));
        times.contains(&key) || objects.iter().any(|keys| keys.contains(&key) && has_all(keys))
    };

    let missing: Vec<&String> =
        paths.iter().filter(|path| !described.contains(path) && !follows_convention(path)).collect();
    assert!(missing.is_empty(), "report-schema.md does not describe {missing:#?}");
}

#[test]
fn a_key_is_described_only_under_its_own_path() {
    let described = DescribedKeys::parse(
        "| Key in `a.b` | Description |\n|---|---|\n| `c` | Has a `d` |\n| `e` | As in `a.b.c` |\n\nWith `--x`, `f` has a `g`.",
    );

    for path in ["a.b.c", "a.b.c.d", "a.b.e.d", "f", "f.g"] {
        assert!(described.contains(path), "{path}");
    }
    for path in ["c", "b.c", "a.b.d", "a.b.e.g", "f.c", "g"] {
        assert!(!described.contains(path), "{path}");
    }
}

#[test]
fn the_metrics_are_exactly_the_numbers_of_a_report() {
    let (keys, accepted) = (sample_keys(), numbers::paths());

    for (path, value) in &keys {
        if value.is_number() {
            assert!(accepted.contains(path), "{path} is missing from numbers.rs");
        }
    }

    let is_number = |path: &String| keys.get(path).is_some_and(|value| value.is_number() || value.is_null());
    let others: Vec<_> = accepted.iter().filter(|path| !is_number(path)).collect();
    assert!(others.is_empty(), "numbers.rs lists {others:#?}, which are not numbers");
}
