//! Files from `perf` that are embedded in the binary, so that workloads and comparisons run without a checkout.

use std::path::{Path, PathBuf};

use anyhow::Context;
use text::default_dirs;

macro_rules! files {
    ($($path:literal)*) => { &[$(($path, include_str!(concat!("../../", $path)))),*] };
}

/// Each file's path relative to `perf` and its contents, sorted by path.
const FILES: &[(&str, &str)] = files! {
    "peers/kafka.toml"
    "peers/kafka/log4j2.xml"
    "peers/kafka/pom.xml"
    "peers/kafka/server.properties"
    "peers/noida.toml"
    "peers/redpanda.toml"
    "peers/ringlog-core-direct.toml"
    "peers/ringlog.toml"
    "peers/tansu.toml"
    "versus.toml"
    "workloads/batches-256k.toml"
    "workloads/big-batches.toml"
    "workloads/burst.toml"
    "workloads/catch-up-drain.toml"
    "workloads/catch-up.toml"
    "workloads/cpu-200mb.toml"
    "workloads/depth1.toml"
    "workloads/durable-10000p.toml"
    "workloads/durable-1000p.toml"
    "workloads/durable-100p.toml"
    "workloads/durable-16p-64k.toml"
    "workloads/durable-16p.toml"
    "workloads/durable-1p.toml"
    "workloads/fan-out.toml"
    "workloads/fetch-cold.toml"
    "workloads/fetch-hot.toml"
    "workloads/fetch-remote.toml"
    "workloads/first-touch.toml"
    "workloads/half-max.toml"
    "workloads/keyed-100p.toml"
    "workloads/omb-100p.toml"
    "workloads/omb-288p.toml"
    "workloads/omb-backlog.toml"
    "workloads/omb-max-100p.toml"
    "workloads/omb-simple.toml"
    "workloads/producers-100.toml"
    "workloads/producers-50.toml"
    "workloads/queue-backlog.toml"
    "workloads/queue.toml"
    "workloads/relaxed-16p.toml"
    "workloads/retention.toml"
    "workloads/small-records.toml"
    "workloads/step.toml"
    "workloads/tail-20k.toml"
    "workloads/transactions.toml"
    "workloads/typical.toml"
};

/// Returns the name and contents of each built-in workload.
pub(super) fn workloads() -> impl Iterator<Item = (&'static str, &'static str)> {
    let name = |path: &'static str| path.strip_prefix("workloads/")?.strip_suffix(".toml");
    FILES.iter().filter_map(move |(path, text)| Some((name(path)?, *text)))
}

/// Looks up a built-in workload by its bare name or its path in a checkout. Returns its name and contents.
pub(crate) fn workload(path: &Path) -> Option<(&'static str, &'static str)> {
    let path = path.to_str()?;
    let name =
        path.strip_prefix("perf/workloads/").and_then(|file| file.strip_suffix(".toml")).unwrap_or(path);
    workloads().find(|(known, _)| *known == name)
}

/// Returns the directory that contains `versus.toml`, `peers` and `workloads`: `named` if given, otherwise `perf` in
/// a checkout, otherwise a directory to which the embedded files are extracted.
///
/// # Errors
/// If the embedded files cannot be written.
pub(crate) fn lab(named: Option<&PathBuf>) -> anyhow::Result<PathBuf> {
    let checkout = PathBuf::from("perf");
    if let Some(dir) = named {
        return Ok(dir.clone());
    }
    if checkout.join("versus.toml").is_file() {
        return Ok(checkout);
    }
    let dir = default_dirs::user().join("lab");
    for (path, text) in FILES {
        let file = dir.join(path);
        let parent = file.parent().unwrap_or(&dir);
        std::fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(dir: &Path, below: &str, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(dir.join(below)).expect(below) {
            let entry = entry.expect("an entry");
            let name = format!("{below}/{}", entry.file_name().to_str().expect("utf-8"));
            if entry.path().is_dir() {
                files(dir, &name, found);
            } else if !name.ends_with(".md") {
                found.push(name);
            }
        }
    }

    #[test]
    fn binary_embeds_every_workload_and_peer_definition() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut found = vec!["versus.toml".to_string()];
        ["peers", "workloads"].into_iter().for_each(|below| files(dir, below, &mut found));
        found.sort();
        assert_eq!(FILES.iter().map(|(path, _)| *path).collect::<Vec<_>>(), found);
    }

    #[test]
    fn workload_is_found_by_name_and_by_checkout_path() {
        for path in ["tail-20k", "perf/workloads/tail-20k.toml"] {
            assert_eq!(workload(Path::new(path)).map(|(name, _)| name), Some("tail-20k"), "{path}");
        }
        assert_eq!(workload(Path::new("tail")), None);
    }
}
