//! Downloads a broker's programs to the coordinator's cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};
use text::exit::PreconditionError;

use super::definition::{BrokerDefinition, DownloadSpec};
use super::placeholders::Placeholders;
use super::probes::find_program;

/// A broker definition and its downloaded files.
#[derive(Debug, Clone)]
pub struct BrokerPackage {
    /// How to start the broker.
    pub definition: BrokerDefinition,
    /// The directory of the files on the coordinator.
    pub home: PathBuf,
}

impl BrokerPackage {
    /// Downloads the broker to a directory in `cache_dir`, unless it is already there.
    pub fn fetch(definition: BrokerDefinition, cache_dir: &Path) -> anyhow::Result<BrokerPackage> {
        let installed = definition.installed_program();
        let variant = if installed.is_some() { "path" } else { &definition.version };
        let home = std::path::absolute(cache_dir.join(format!("{}-{variant}", definition.name)))?;
        let fetched = match (&definition.fetch, installed) {
            (None, _) => Ok(()),
            (Some(fetch), Some(program)) => copy_program(&program, &home.join(&fetch.proof)),
            (Some(fetch), None) => download(&definition, fetch, &home),
        };
        fetched.with_context(|| format!("cannot fetch {} {}", definition.title, definition.version))?;
        Ok(BrokerPackage { definition, home })
    }

    /// Whether the brokers' hosts need a copy of `home`.
    pub fn has_files(&self) -> bool {
        self.definition.fetch.is_some()
    }
}

/// Replaces `target` by renaming, because another benchmark may be running it.
fn copy_program(program: &Path, target: &Path) -> anyhow::Result<()> {
    let dir = target.parent().context("fetch.proof is not a file name")?;
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let copy = tempfile::NamedTempFile::new_in(dir)?.into_temp_path();
    fs::copy(program, &copy).with_context(|| format!("cannot copy {}", program.display()))?;
    Ok(copy.persist(target)?)
}

fn download(definition: &BrokerDefinition, fetch: &DownloadSpec, home: &Path) -> anyhow::Result<()> {
    // An interrupted download may already have written `proof`, so a marker exists until the last step has finished.
    let (proof, marker) = (home.join(&fetch.proof), home.with_added_extension("incomplete"));
    let is_complete = || proof.exists() && !marker.exists();
    if is_complete() {
        return Ok(());
    }
    if let Some(program) = fetch.needs.iter().find(|program| find_program(program).is_none()) {
        let alternative = match &fetch.program {
            Some(broker) => format!("put `{broker}` in PATH"),
            None => format!("copy {} from another machine", home.display()),
        };
        bail!(PreconditionError::new(format!("`{program}` is not in PATH; install it, or {alternative}")));
    }
    eprintln!("fetch   {} {} into {}", definition.title, definition.version, home.display());
    fs::create_dir_all(home).with_context(|| format!("cannot create {}", home.display()))?;
    let lock = File::create(&marker)?;
    lock.lock()?;
    // Another benchmark may have finished the download while this one waited for the lock.
    if is_complete() {
        return Ok(());
    }
    let mut values = Placeholders::default();
    values.set("here", definition.here.display());
    values.set("home", home.display());
    let result = fetch.steps.iter().try_for_each(|step| run_step(&values.fill_all(step), home));
    // Without `proof` the marker is redundant, and would reject files that the user then copies here.
    if result.is_ok() || !proof.exists() {
        let _ = fs::remove_file(&marker);
    }
    result?;
    ensure!(proof.exists(), "the download does not contain {}", fetch.proof);
    Ok(())
}

/// Runs one command to completion. If it fails, the error includes the end of its output.
fn run_step(step: &[String], dir: &Path) -> anyhow::Result<()> {
    let [program, arguments @ ..] = step else { bail!("the broker definition has an empty step") };
    let output = Command::new(program).args(arguments).current_dir(dir).output();
    let output = output.map_err(|e| PreconditionError::new(format!("cannot run `{program}`: {e}")))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = lines[lines.len().saturating_sub(10)..].join("\n");
    ensure!(output.status.success(), "`{program}` exited with {}:\n{last}", output.status);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::definition::minimal;
    use super::*;

    fn fetch(dir: &Path, needs: &str, script: &str) -> anyhow::Result<String> {
        let spec = format!("needs = ['{needs}']\nproof = 'count'\nsteps = [['sh', '-c', '{script}']]");
        let definition = BrokerDefinition { fetch: Some(toml::from_str(&spec)?), ..minimal() };
        Ok(fs::read_to_string(BrokerPackage::fetch(definition, dir)?.home.join("count"))?)
    }

    #[test]
    fn download_tools_are_needed_only_until_the_package_is_cached() {
        let dir = tempfile::tempdir().unwrap();
        let error = fetch(dir.path(), "no-such-program", "echo x >> count").unwrap_err();
        assert!(format!("{error:#}").contains("no-such-program"), "{error:#}");
        for needs in ["sh", "no-such-program"] {
            assert_eq!(fetch(dir.path(), needs, "echo x >> count").unwrap(), "x\n");
        }
    }

    #[test]
    fn a_download_that_failed_after_writing_its_proof_is_repeated() {
        let dir = tempfile::tempdir().unwrap();
        fetch(dir.path(), "sh", "echo half > count; false").unwrap_err();
        assert_eq!(fetch(dir.path(), "sh", "echo whole > count").unwrap(), "whole\n");
    }
}
