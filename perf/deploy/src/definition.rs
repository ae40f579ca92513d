//! Parses a broker definition, which says how to download and start a broker, and which durability modes it has.
//! `placeholders.rs` lists the placeholders that it can use.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail};
use serde::Deserialize;
use text::exit::UsageError;
use text::quantity::DurationArg;

use super::probes::find_program;

/// A broker definition from `perf/peers/NAME.toml`.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct BrokerDefinition {
    /// The definition's file name without its extension. Set by `read`.
    #[serde(skip)]
    pub name: String,
    /// The definition's directory. Set by `read`.
    #[serde(skip)]
    pub here: PathBuf,
    /// Whether the broker runs as if the user had started it: in the user's directory, so that settings may have
    /// relative paths, and until a graceful shutdown. Set by [`BrokerDefinition::attached_ringlog`].
    #[serde(skip)]
    pub is_attached: bool,
    /// The broker's name for display.
    pub title: String,
    /// The broker's version.
    pub version: String,
    /// A description of the broker for the report.
    #[serde(default)]
    pub about: String,
    /// How a temporary broker is fitted to its host, for the report. It may use `{heap}`, `{cpus}` and the thread counts.
    pub tuning: Option<String>,
    /// Programs that must be in `PATH` where the broker runs.
    #[serde(default)]
    pub needs: Vec<String>,
    /// The broker settings that decide how long a failover takes. A failure test reports their values.
    #[serde(default)]
    pub failover_settings: Vec<String>,
    /// How to download the broker.
    pub fetch: Option<DownloadSpec>,
    /// Absent for a broker that can be used only as an existing cluster.
    #[serde(default)]
    pub start: StartSpec,
    /// How long to warm up a new broker.
    #[serde(default)]
    pub warm: WarmUpSpec,
    /// Topic settings that apply in every mode.
    #[serde(default)]
    pub topic: BTreeMap<String, String>,
    /// The durability modes.
    pub mode: Vec<Mode>,
}

/// How to download the broker's packages.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct DownloadSpec {
    /// A program that replaces the download if it is in `PATH`. It is copied to `proof`, and its `--version` replaces
    /// the definition's version.
    pub program: Option<String>,
    /// Programs that the steps need. They are not needed once the package is cached.
    #[serde(default)]
    pub needs: Vec<String>,
    /// Commands to run in order.
    pub steps: Vec<Vec<String>>,
    /// A file in `{home}` whose existence shows that the download has completed.
    pub proof: String,
}

/// How to start the broker.
#[derive(Deserialize, Debug, Clone, Default)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct StartSpec {
    /// Files to write to `{run}` before the start. Maps each file name to a template next to the definition, whose
    /// placeholders are expanded.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// Commands to run on the empty data directory before the start.
    #[serde(default)]
    pub prepare: Vec<Vec<String>>,
    /// The broker's command line.
    pub command: Vec<String>,
    /// Extra arguments that add a TLS listener on `{port3}`, used only if a row needs TLS. Empty if the broker does
    /// not support it.
    #[serde(default)]
    pub tls: Vec<String>,
    /// Extra arguments for each broker of a cluster. Without this key, only a single broker can be started.
    pub cluster: Option<Vec<String>>,
    /// Extra arguments for each of the user's settings. `{setting}` becomes `NAME=${env:VARIABLE}`, because a value may
    /// be a password and other users can read a command line.
    #[serde(default)]
    pub setting: Vec<String>,
    /// Instead of `setting`, the Java properties file among `files` to which the user's settings are appended.
    pub settings_file: Option<String>,
    /// Whether the broker can run on an SSH host: it listens on `{bind}`, advertises `{host}` and needs no `{here}`.
    #[serde(default)]
    pub remote: bool,
    /// Whether the broker serves Ringlog's admin endpoint on `{port4}`.
    #[serde(default)]
    pub admin: bool,
    /// The oldest major version of Java that runs the broker.
    pub java: Option<u32>,
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Timeout for each `prepare` step, and for Metadata responses to list every broker.
    pub ready_within: DurationArg,
    /// Time between SIGTERM and SIGKILL, for a command such as `docker run` that must pass the signal on. Without this
    /// key, the broker is killed at once, because its data is deleted anyway.
    pub stop_within: Option<DurationArg>,
}

/// The initial warm-up that a broker needs after startup, in addition to each run's own warm-up.
#[derive(Deserialize, Debug, Clone, Default)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct WarmUpSpec {
    /// Minimum duration of saturating load, or zero for none.
    pub at_least: Option<DurationArg>,
    /// The maximum duration of the saturating load.
    pub at_most: Option<DurationArg>,
}

impl WarmUpSpec {
    /// Returns the shortest and longest warm-up.
    pub fn time(&self) -> RangeInclusive<Duration> {
        let at_least = self.at_least.map_or(Duration::ZERO, |time| time.0);
        at_least..=self.at_most.map_or(at_least, |time| time.0).max(at_least)
    }
}

/// A durability mode of the broker.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Mode {
    /// The mode's name.
    pub name: String,
    /// Whether records are flushed to disk before they are acknowledged.
    pub flushed: bool,
    /// A human-readable description of the mode.
    pub meaning: String,
    /// The topic settings that select this mode.
    #[serde(default)]
    pub topic: BTreeMap<String, String>,
}

impl BrokerDefinition {
    /// Reads `DIR/NAME.toml`.
    pub fn read(dir: &Path, name: &str) -> anyhow::Result<BrokerDefinition> {
        let path = dir.join(format!("{name}.toml"));
        let text = std::fs::read_to_string(&path).with_context(|| {
            format!(
                "unknown broker {name}: cannot read {}; available brokers: {}",
                path.display(),
                known(dir)
            )
        })?;
        let mut peer: BrokerDefinition = toml::from_str(&text).with_context(|| path.display().to_string())?;
        anyhow::ensure!(!peer.mode.is_empty(), "{}: no [[mode]] is defined", path.display());
        peer.name = name.to_string();
        // Make the path absolute, because the broker's commands run in another directory.
        peer.here = std::path::absolute(dir)?;
        if let Some(program) = peer.installed_program() {
            peer.version = version_of(&program)?;
        }
        Ok(peer)
    }

    /// Returns the definition of the Ringlog brokers that a benchmark starts on this machine by default. They run
    /// `binary`, or else this executable.
    ///
    /// # Errors
    /// If `binary` is not a Ringlog binary.
    pub fn attached_ringlog(binary: Option<&Path>) -> anyhow::Result<BrokerDefinition> {
        // The embedded file is used even in a checkout, so that a plain benchmark runs no command from its directory.
        let mut definition: BrokerDefinition = toml::from_str(include_str!("../../peers/ringlog.toml"))?;
        definition.name = "ringlog".to_owned();
        definition.version = text::version::build().to_owned();
        definition.tuning = None;
        definition.is_attached = true;
        definition.start.command.push("--stop-at-eof".to_owned());

        if let Some(binary) = binary {
            definition.version =
                crate::binary::version_of(binary).map_err(UsageError::because)?.replacen("ringlog ", "", 1);
            definition.start.command[0] = binary.display().to_string();
        }
        Ok(definition)
    }

    /// Makes Ringlog's definition run `binary`, if given, which is then copied to the hosts like any other package.
    pub fn with_binary(mut self, binary: Option<&Path>) -> anyhow::Result<BrokerDefinition> {
        let Some(binary) = binary.map(std::path::absolute).transpose()? else { return Ok(self) };
        let version = crate::binary::version_of(&binary).map_err(UsageError::because)?;
        let path = binary.display().to_string();

        self.version = version.replacen("ringlog ", "", 1);
        self.name = format!("ringlog-{:08x}", crc32c::crc32c(path.as_bytes()));
        self.start.command.iter_mut().for_each(|word| *word = word.replace("{ringlog}", "{home}/ringlog"));

        let proof = "ringlog".to_owned();
        self.fetch = Some(DownloadSpec { program: Some(path), needs: Vec::new(), steps: Vec::new(), proof });
        Ok(self)
    }

    /// Returns the program in `PATH` that replaces the download.
    pub(super) fn installed_program(&self) -> Option<PathBuf> {
        find_program(self.fetch.as_ref()?.program.as_ref()?)
    }

    /// Returns the programs that must be in `PATH` on the brokers' hosts.
    pub fn host_programs(&self) -> Vec<&str> {
        self.needs.iter().map(String::as_str).collect()
    }

    /// Checks that the definition says how to start `nodes` brokers, with settings and on SSH hosts if requested.
    pub fn check(&self, nodes: usize, has_settings: bool, remote: bool) -> anyhow::Result<()> {
        let takes_settings = !self.start.setting.is_empty() || self.start.settings_file.is_some();
        let (action, key) = match () {
            () if self.start.command.is_empty() => {
                ("be started, only used as an existing cluster", "command")
            }
            () if nodes > 1 && self.start.cluster.is_none() => ("run as a cluster", "cluster"),
            () if has_settings && !takes_settings => ("take settings", "setting"),
            () if remote && !self.start.remote => ("run on --broker-hosts", "remote"),
            () => return Ok(()),
        };
        bail!(UsageError::new(format!(
            "{} cannot {action}: {}.toml does not set start.{key}",
            self.title, self.name
        )))
    }

    /// Returns the mode named `word`. Failing that, `flushed` and `unflushed` select the first mode of that kind.
    pub fn mode(&self, word: &str) -> Option<&Mode> {
        self.mode.iter().find(|mode| mode.name == word).or_else(|| match word {
            "flushed" => self.mode.iter().find(|mode| mode.flushed),
            "unflushed" => self.mode.iter().find(|mode| !mode.flushed),
            _ => None,
        })
    }
}

fn version_of(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    version
        .map(str::to_owned)
        .with_context(|| format!("`{} --version` printed no version", program.display()))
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

/// Returns a definition that has only the required keys.
#[cfg(test)]
pub(super) fn minimal() -> BrokerDefinition {
    let text = "title = 'T'\nversion = '1'\n[start]\ncommand = ['true']\nready-within = '2s'\nstop-within = '1s'\n\
                [[mode]]\nname = 'm'\nflushed = false\nmeaning = ''\n";
    toml::from_str(text).expect("a definition")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_broker_definitions_are_valid() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers");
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
    fn a_minimal_definition_supports_only_one_local_broker() {
        minimal().check(1, false, false).unwrap();
        for (nodes, has_settings, remote, key) in [
            (3, false, false, "start.cluster"),
            (1, true, false, "start.setting"),
            (1, false, true, "start.remote"),
        ] {
            assert!(minimal().check(nodes, has_settings, remote).unwrap_err().to_string().ends_with(key));
        }
    }
}
