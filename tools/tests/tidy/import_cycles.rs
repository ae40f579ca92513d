//! Finds import cycles between the files of a crate.
//!
//! Paths are resolved as the compiler resolves them: through `self`, `super`, `crate`, imported modules and re-exports.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::Source;

/// The source folders that must have no import cycles.
pub(crate) const ACYCLIC_CRATES: &[&str] = &[
    "engine/base/src/",
    "engine/metadata/src/",
    "engine/storage/src/",
    "engine/coordinator/src/",
    "engine/cluster/src/",
    "engine/src/",
    "tools/text/src/",
    "perf/report/src/",
    "perf/render/src/",
    "perf/deploy/src/",
    "perf/observe/src/",
];

/// Folders whose `mod.rs` both defines items for these files and uses theirs.
const TOLERATED_CYCLES: &[&[&str]] = &[
    &["engine/base/src/io/mod.rs", "engine/base/src/io/slabs.rs"],
    &[
        "engine/coordinator/src/group/consumer/assign/mod.rs",
        "engine/coordinator/src/group/consumer/assign/range.rs",
        "engine/coordinator/src/group/consumer/assign/uniform.rs",
    ],
];

/// The longest chain of re-exports that is followed.
const REEXPORTS_MAX: usize = 8;

/// A module's path from the crate root.
type Module = Vec<String>;

/// The files and re-exports of one crate.
struct ModuleTree {
    files: BTreeMap<Module, String>,
    /// Maps a module and a name that it re-exports to the path in its `pub use`.
    reexports: BTreeMap<(Module, String), Vec<String>>,
}

/// Reports each set of files that import each other, directly or indirectly.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    ACYCLIC_CRATES.iter().flat_map(|crate_src| check_crate(sources, crate_src)).collect()
}

fn check_crate(sources: &[Source], crate_src: &str) -> Vec<String> {
    let files: Vec<(&Source, Module)> = sources
        .iter()
        .filter(|source| source.is_rust() && !source.is_test())
        .filter_map(|source| Some((source, module_of(source.path.strip_prefix(crate_src)?))))
        .collect();
    let mut tree = ModuleTree { files: BTreeMap::new(), reexports: BTreeMap::new() };
    for (source, module) in &files {
        for path in uses(&source.code).into_iter().filter(|u| u.public).flat_map(|u| u.paths) {
            if let Some(name) = path.last() {
                tree.reexports.insert((module.clone(), name.clone()), path);
            }
        }
        tree.files.insert(module.clone(), source.path.clone());
    }
    let imports: BTreeMap<&str, BTreeSet<String>> = files
        .iter()
        .map(|(source, module)| (source.path.as_str(), tree.imports_of(source, module)))
        .collect();
    cycles(&imports)
}

impl ModuleTree {
    fn imports_of(&self, source: &Source, module: &Module) -> BTreeSet<String> {
        let used = uses(&source.code);
        let imported = used.iter().filter(|u| !u.public).flat_map(|u| u.paths.iter().cloned());
        let inline = inline_paths(&source.code).into_iter().map(|path| through_import(path, &used));
        let files = imported.chain(inline).filter_map(|path| self.file_of(module, &path, 0));
        files.filter(|file| *file != source.path).collect()
    }

    /// The file that `path` refers to when it is written in `module`, or `None` if it is in another crate.
    fn file_of(&self, module: &Module, path: &[String], reexports_followed: usize) -> Option<String> {
        let mut at = module.clone();
        let mut rest = path;
        match path.first()?.as_str() {
            "crate" => (at, rest) = (Vec::new(), &path[1..]),
            "self" => rest = &path[1..],
            "super" => {
                while rest.first().is_some_and(|name| name == "super") {
                    at.pop();
                    rest = &rest[1..];
                }
            }
            name => {
                at.push(name.to_owned());
                self.files.get(&at)?;
                rest = &path[1..];
            }
        }
        while let Some(name) = rest.first() {
            at.push(name.clone());
            if !self.files.contains_key(&at) {
                at.pop();
                return match self.reexports.get(&(at.clone(), name.clone())) {
                    Some(path) if reexports_followed < REEXPORTS_MAX => {
                        self.file_of(&at, path, reexports_followed + 1)
                    }
                    _ => self.files.get(&at).cloned(),
                };
            }
            rest = &rest[1..];
        }
        self.files.get(&at).cloned()
    }
}

fn module_of(path_in_crate: &str) -> Module {
    let mut names: Module = path_in_crate.trim_end_matches(".rs").split('/').map(str::to_owned).collect();
    if matches!(names.last().map(String::as_str), Some("mod" | "lib")) {
        names.pop();
    }
    names
}

/// A `use` or `pub use` declaration.
struct Use {
    public: bool,
    paths: Vec<Vec<String>>,
}

fn uses(code: &str) -> Vec<Use> {
    let mut found = Vec::new();
    for statement in code.split(';') {
        let start = statement
            .rfind(['}', ']'])
            .filter(|&at| !statement[..at].contains("use "))
            .map_or(0, |at| at + 1);
        let words = statement[start..].trim();
        let public = words.starts_with("pub");
        let tree = match words.strip_prefix("use ") {
            Some(tree) => tree,
            None if public => match words.split_once(" use ") {
                Some((before, tree)) if !before.contains(['{', '\n']) => tree,
                _ => continue,
            },
            None => continue,
        };
        found.push(Use { public, paths: paths_of(tree) });
    }
    found
}

/// Expands `a::{b, c::{d, e}}` to `a::b`, `a::c::d` and `a::c::e`.
fn paths_of(tree: &str) -> Vec<Vec<String>> {
    let (head, group) = match tree.split_once('{') {
        Some((head, group)) => (head, group.trim_end().trim_end_matches('}')),
        None => (tree.split(" as ").next().unwrap_or(tree), ""),
    };
    let names: Vec<String> =
        head.split("::").map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
    if group.is_empty() {
        return vec![names];
    }
    let (mut parts, mut depth, mut start) = (Vec::new(), 0usize, 0usize);
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                parts.push(&group[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&group[start..]);
    let below = parts.into_iter().filter(|part| !part.trim().is_empty()).flat_map(|part| {
        // Restore the closing braces that were trimmed together with the outer one.
        let unclosed = part.matches('{').count() - part.matches('}').count().min(part.matches('{').count());
        paths_of(&format!("{}{}", part.trim(), "}".repeat(unclosed)))
    });
    below.map(|path| names.iter().cloned().chain(path).collect()).collect()
}

/// The paths that start with `crate` or `super` anywhere in the code, and all others outside `use` declarations.
fn inline_paths(code: &str) -> Vec<Vec<String>> {
    let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let mut paths = Vec::new();

    for statement in code.split(';') {
        let is_use = !uses(statement).is_empty();
        for word in statement.split(|c: char| !is_part(c)) {
            let is_anchored = word.starts_with("crate::") || word.starts_with("super::");
            let is_relative = word.contains("::") && !word.starts_with(':');
            if is_anchored || is_relative && !is_use {
                paths.push(word.split("::").filter(|name| !name.is_empty()).map(str::to_owned).collect());
            }
        }
    }
    paths
}

/// Expands the first name of `path` if it is imported: after `use crate::page`, `page::run` is `crate::page::run`.
fn through_import(path: Vec<String>, used: &[Use]) -> Vec<String> {
    for import in used.iter().flat_map(|declaration| &declaration.paths) {
        let import = import.strip_suffix(&["self".to_owned()]).unwrap_or(import);
        if import.last() == path.first() {
            return [import, &path[1..]].concat();
        }
    }
    path
}

/// Reports each strongly connected component of the import graph that contains a cycle.
fn cycles(imports: &BTreeMap<&str, BTreeSet<String>>) -> Vec<String> {
    let reached: BTreeMap<&str, BTreeSet<&str>> = imports
        .keys()
        .map(|&file| {
            let (mut seen, mut next) = (BTreeSet::new(), vec![file]);
            while let Some(at) = next.pop() {
                for to in imports.get(at).into_iter().flatten() {
                    if seen.insert(to.as_str()) {
                        next.push(to);
                    }
                }
            }
            (file, seen)
        })
        .collect();
    let in_same_cycle =
        |a: &str, b: &str| reached[a].contains(b) && reached.get(b).is_some_and(|r| r.contains(a));
    let mut found = Vec::new();
    let mut reported = BTreeSet::new();
    for &file in imports.keys().filter(|file| in_same_cycle(file, file)) {
        if reported.contains(file) {
            continue;
        }
        let group: Vec<&str> = imports.keys().copied().filter(|&other| in_same_cycle(file, other)).collect();
        reported.extend(group.iter().copied());
        if !TOLERATED_CYCLES.contains(&group.as_slice()) {
            found.push(format!("import cycle: {}", group.join(", ")));
        }
    }
    found
}
