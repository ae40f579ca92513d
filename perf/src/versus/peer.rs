//! Parses a broker definition, which says how to download, start and stop a broker, how to detect that it is ready,
//! and which durability modes it has.
//!
//! These placeholders are expanded in commands, files and environment variables:
//!
//! | Placeholder | Value |
//! |---|---|
//! | `{here}` | The directory of the definition |
//! | `{home}` | The directory of the downloaded packages, kept between runs |
//! | `{run}` | A temporary directory for this start's files |
//! | `{data}` | An empty temporary directory for the broker's data |
//! | `{port}`, `{port2}`, `{port3}` | Free loopback ports |
//! | `{keystore}` | In `tls`, a PEM file with a key and a certificate for 127.0.0.1 |
//! | `{cores}` | The CPUs that the broker is pinned to |
//! | `{ringlog}` | The path of this binary |

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Deserialize;

use crate::bench::quantity::DurationArg;

/// A broker definition from `perf/peers/NAME.toml`.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct BrokerDefinition {
    /// The definition's file name without its extension. Set by `read`.
    #[serde(skip)]
    pub(super) name: String,
    /// The definition's directory. Set by `read`.
    #[serde(skip)]
    pub(super) here: PathBuf,
    pub(super) title: String,
    pub(super) version: String,
    /// A description of the broker for the report.
    #[serde(default)]
    pub(super) about: String,
    /// Programs that must be in `PATH`.
    #[serde(default)]
    pub(super) needs: Vec<String>,
    pub(super) fetch: Option<DownloadSpec>,
    pub(super) start: StartSpec,
    #[serde(default)]
    pub(super) warm: WarmUpSpec,
    /// Topic settings that apply in every mode.
    #[serde(default)]
    pub(super) topic: BTreeMap<String, String>,
    pub(super) mode: Vec<Mode>,
}

/// How to download the broker's packages.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct DownloadSpec {
    /// Commands to run in order.
    pub(super) steps: Vec<Vec<String>>,
    /// A file in `{home}` whose existence shows that the download has completed.
    pub(super) proof: String,
}

/// How to start the broker.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct StartSpec {
    /// Files to write to `{run}` before the start. Maps each file name to a template next to the definition, whose
    /// placeholders are expanded.
    #[serde(default)]
    pub(super) files: BTreeMap<String, String>,
    /// Commands to run on the empty data directory before the start.
    #[serde(default)]
    pub(super) prepare: Vec<Vec<String>>,
    pub(super) command: Vec<String>,
    /// Extra arguments that add a TLS listener on `{port3}`, used only if a row needs TLS. Empty if the broker does
    /// not support it.
    #[serde(default)]
    pub(super) tls: Vec<String>,
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    /// Timeout for the first Metadata response that lists a broker.
    pub(super) ready_within: DurationArg,
    /// Timeout for the broker to exit after SIGTERM.
    pub(super) stop_within: DurationArg,
}

/// The initial warm-up that a broker needs after startup, in addition to each run's own warm-up.
#[derive(Deserialize, Debug, Clone, Default)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct WarmUpSpec {
    /// Minimum duration of saturating load, or zero for none.
    pub(super) at_least: Option<DurationArg>,
    /// The maximum duration of the saturating load.
    pub(super) at_most: Option<DurationArg>,
}

/// A durability mode of the broker.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct Mode {
    pub(super) name: String,
    /// Whether records are flushed to disk before they are acknowledged.
    pub(super) flushed: bool,
    /// A human-readable description of the mode.
    pub(super) meaning: String,
    /// The topic settings that select this mode.
    #[serde(default)]
    pub(super) topic: BTreeMap<String, String>,
}

impl BrokerDefinition {
    /// Reads `DIR/NAME.toml`.
    pub(super) fn read(dir: &Path, name: &str) -> anyhow::Result<BrokerDefinition> {
        let path = dir.join(format!("{name}.toml"));
        let text = std::fs::read_to_string(&path).with_context(|| {
            format!(
                "unknown broker {name}: cannot read {}; available brokers: {}",
                path.display(),
                known(dir)
            )
        })?;
        let mut peer: BrokerDefinition = toml::from_str(&text).with_context(|| path.display().to_string())?;
        anyhow::ensure!(!peer.start.command.is_empty(), "{}: start.command is empty", path.display());
        peer.name = name.to_string();
        // Make the path absolute, because the broker's commands run in another directory.
        peer.here = std::path::absolute(dir)?;
        Ok(peer)
    }

    /// Returns the mode named `word`. Failing that, `flushed` and `unflushed` select the first mode of that kind.
    pub(super) fn mode(&self, word: &str) -> Option<&Mode> {
        self.mode.iter().find(|mode| mode.name == word).or_else(|| match word {
            "flushed" => self.mode.iter().find(|mode| mode.flushed),
            "unflushed" => self.mode.iter().find(|mode| !mode.flushed),
            _ => None,
        })
    }
}

fn known(dir: &Path) -> String {
    let Ok(entries) = std::fs::read_dir(dir) else { return "none".to_string() };
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let mut names: Vec<String> = paths
        .filter(|path| path.extension().is_some_and(|ending| ending == "toml"))
        .filter_map(|path| Some(path.file_stem()?.to_string_lossy().into_owned()))
        .collect();
    names.sort();
    names.join(", ")
}

/// Placeholder names and their values.
#[derive(Debug, Clone, Default)]
pub(super) struct Placeholders(Vec<(&'static str, String)>);

impl Placeholders {
    pub(super) fn set(&mut self, word: &'static str, value: impl Into<String>) {
        self.0.push((word, value.into()));
    }

    /// Expands all placeholders in `text`.
    pub(super) fn fill(&self, text: &str) -> String {
        self.0
            .iter()
            .fold(text.to_string(), |text, (word, value)| text.replace(&format!("{{{word}}}"), value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_broker_definitions_are_valid() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        for name in known(&dir).split(", ") {
            let peer = BrokerDefinition::read(&dir, name).expect(name);
            for file in peer.start.files.values() {
                assert!(dir.join(file).is_file(), "{name}: {file}");
            }
            assert!(peer.mode("unflushed").or(peer.mode("flushed")).is_some(), "{name} has a mode");
        }
        let ringlog = BrokerDefinition::read(&dir, "ringlog").expect("our own");
        assert!(ringlog.mode("flushed").is_some_and(|mode| mode.flushed));
        assert!(ringlog.mode("relaxed").is_some_and(|mode| !mode.flushed));
        let error = BrokerDefinition::read(&dir, "nobody").expect_err("no file").to_string();
        assert!(error.contains("kafka, ") && error.contains("ringlog"), "{error}");
    }

    #[test]
    fn known_placeholders_are_expanded_everywhere() {
        let mut words = Placeholders::default();
        words.set("home", "/h");
        words.set("port", "9");
        assert_eq!(
            words.fill("-cp {home}/lib/* tcp://x:{port} {port}{unknown}"),
            "-cp /h/lib/* tcp://x:9 9{unknown}"
        );
    }
}
