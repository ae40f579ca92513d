//! Copies this executable and broker packages to a host.
//!
//! Each becomes a directory in `DIR/cache` that is named after a hash of its contents. The directory appears by an atomic
//! rename and is never replaced, so several benchmarks, or hosts with one NFS home, can install it concurrently.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use anyhow::{Context, anyhow, ensure};
use aws_lc_rs::digest;
use text::shell::{quoted, quoted_path};
use text::{terminal, units, version};

use crate::ssh::HostOptions;
use crate::ssh::remote_shell::{CommandFailed, RemoteShell};

const EXECUTABLE: &str = "ringlog";

/// The host does not let the user write to `--remote-dir`.
#[derive(Debug, thiserror::Error)]
#[error("cannot write to {dir} ({reason}); choose another directory with --remote-dir")]
pub(super) struct UnwritableDir {
    dir: String,
    reason: String,
}

/// Files that are installed together.
#[derive(Debug)]
pub(super) struct Bundle {
    pub(super) name: String,
    /// The name of the bundle's directory in the cache.
    key: String,
    /// Each file's path within the bundle, and its path on this machine.
    files: Vec<(String, PathBuf)>,
    bytes: u64,
}

impl Bundle {
    /// The running executable, even if a new build has replaced its file.
    pub(super) fn executable() -> anyhow::Result<Bundle> {
        Bundle::new(EXECUTABLE, vec![(EXECUTABLE.to_owned(), PathBuf::from("/proc/self/exe"))])
            .context("cannot read the ringlog executable")
    }

    pub(super) fn directory(name: &str, dir: &Path) -> anyhow::Result<Bundle> {
        let mut files = Vec::new();
        let bundle = list_files(dir, "", &mut files).and_then(|()| Bundle::new(name, files));
        bundle.with_context(|| format!("cannot read {}", dir.display()))
    }

    fn new(name: &str, mut files: Vec<(String, PathBuf)>) -> io::Result<Bundle> {
        files.sort();
        let (mut hash, mut bytes) = (digest::Context::new(&digest::SHA256), 0);
        for (path, source) in &files {
            let file = File::open(source)?;
            let length = file.metadata()?.len();
            hash.update(format!("{path}\0{length}\0{}\0", is_executable(&file)?).as_bytes());
            bytes += length;
            let mut reader = BufReader::new(file);
            while let length @ 1.. = reader.fill_buf()?.len() {
                hash.update(reader.buffer());
                reader.consume(length);
            }
        }
        let hash = u64::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
        Ok(Bundle { name: name.to_owned(), key: format!("{name}-{hash:016x}"), files, bytes })
    }

    /// The bundle's directory on a host whose `--remote-dir` is `dir`.
    pub(super) fn home(&self, dir: &str) -> String {
        format!("{}/cache/{}", dir.trim_end_matches('/'), self.key)
    }
}

fn list_files(dir: &Path, prefix: &str, files: &mut Vec<(String, PathBuf)>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            list_files(&entry.path(), &format!("{path}/"), files)?;
        } else {
            files.push((path, entry.path()));
        }
    }
    Ok(())
}

fn is_executable(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.permissions().mode() & 0o100 != 0)
}

/// A host on which this build of Ringlog runs.
#[derive(Debug)]
pub(super) struct Installation {
    /// The absolute path of `--remote-dir`.
    pub(super) dir: String,
    /// The address on which the host accepted the SSH connection; empty if the server does not report it.
    pub(super) ssh_address: String,
}

/// The path of `ringlog` on the hosts. It may start with `~/`.
pub(super) fn binary_path(options: &HostOptions, executable: &Bundle) -> String {
    let copy = || format!("{}/{EXECUTABLE}", executable.home(&options.remote_dir));
    options.remote_binary.clone().unwrap_or_else(copy)
}

/// Copies the bundles that `host` does not have yet, and checks that Ringlog runs there.
pub(super) fn install(
    options: &HostOptions,
    host: &str,
    executable: &Bundle,
    packages: &[Bundle],
    stop: &AtomicBool,
) -> anyhow::Result<Installation> {
    let prologue = format!(
        r#"umask 077; dir={}; cache="$dir/cache"; partial="$cache/partial-{}"; trap 'rm -rf "$partial"' EXIT"#,
        quoted_path(&options.remote_dir),
        uuid::Uuid::new_v4()
    );
    let mut shell = RemoteShell::open(options, host, &prologue, stop)?;
    check_platform(&shell.run("uname -sm")?, options.remote_binary.is_none())?;
    let ssh_address = shell.run(r#"set -- $SSH_CONNECTION; echo "$3""#)?;
    // Programs in the cache are trusted by name, so another user must not own it.
    let dir = shell.run(
        r#"mkdir -p "$partial" && cd "$dir" && if [ -O cache ]; then pwd; else echo "another user owns $cache"; false; fi"#,
    );
    let dir = explain(dir, |reason| UnwritableDir { dir: options.remote_dir.clone(), reason }.into())?;
    if options.remote_binary.is_none() {
        copy(&mut shell, host, executable, &dir)?;
    }
    let binary = binary_path(options, executable);
    let version = explain(shell.run(&format!("{} --version", quoted_path(&binary))), |output| {
        anyhow!("cannot run ringlog ({output}); {}", start_advice(&output, options.remote_binary.is_none()))
    })?;
    ensure!(
        version.ends_with(&format!("ringlog {}", version::build())),
        "{binary} is {version} instead of ringlog {}; install the same build or drop --remote-binary",
        version::build()
    );
    packages.iter().try_for_each(|package| copy(&mut shell, host, package, &dir))?;
    Ok(Installation { dir, ssh_address })
}

fn copy(shell: &mut RemoteShell<'_>, host: &str, bundle: &Bundle, dir: &str) -> anyhow::Result<()> {
    let key = quoted(&bundle.key);
    if shell.run(&format!(r#"[ -d "$cache"/{key} ] || echo missing"#))?.is_empty() {
        return Ok(());
    }
    let label = format!("{} ({})", bundle.name, units::bytes(bundle.bytes));
    terminal::note(&format!("copy    {label} to {host}"));
    let mut upload = || {
        shell.run(&format!(r#"mkdir "$partial"/{key}"#))?;
        for (path, source) in &bundle.files {
            let file = File::open(source).with_context(|| format!("cannot read {}", source.display()))?;
            let executable = is_executable(&file)?;
            shell.upload(file, &format!(r#""$partial"/{key}/{}"#, quoted(path)), executable)?;
        }
        // The rename fails if a concurrent installation has finished first.
        shell.run(&format!(r#"mv -f "$partial"/{key} "$cache"/ || [ -d "$cache"/{key} ]"#)).map(drop)
    };
    explain(upload(), |output| {
        anyhow!(
            "cannot copy {label} to {dir} ({output}); free some space or choose another disk with --remote-dir"
        )
    })
}

/// Replaces a failed command's error with one that `describe` makes from its output.
fn explain<T>(
    result: anyhow::Result<T>,
    describe: impl FnOnce(String) -> anyhow::Error,
) -> anyhow::Result<T> {
    result.map_err(|error| {
        error.downcast().map_or_else(|other| other, |CommandFailed(output)| describe(output))
    })
}

/// Checks the output of `uname -sm`.
fn check_platform(uname: &str, is_copied: bool) -> anyhow::Result<()> {
    let (system, architecture) = uname.split_once(' ').unwrap_or((uname, ""));
    ensure!(system == "Linux", "the operating system is {system}, but Ringlog needs Linux");
    let ours = std::env::consts::ARCH;
    ensure!(
        !is_copied || architecture == ours,
        "the architecture is {architecture}, but this ringlog is built for {ours}; start the benchmark from a \
         matching machine, or install the same build on every host and set --remote-binary"
    );
    Ok(())
}

/// What to do about an executable that fails to start with `output`.
fn start_advice(output: &str, is_copied: bool) -> &'static str {
    if output.contains("GLIBC_") {
        "the host's glibc is too old for this executable, so build ringlog on the host with the oldest glibc"
    } else if !is_copied {
        "correct --remote-binary, or drop it to copy this executable"
    } else if output.contains("Permission denied") {
        "the file system is probably mounted noexec, so choose another one with --remote-dir"
    } else {
        "build ringlog for the host's CPU and C library"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_key_depends_on_names_and_contents_but_not_on_the_location() {
        let key = |name: &str, contents: &str| {
            let dir = tempfile::tempdir().unwrap();
            fs::create_dir(dir.path().join("lib")).unwrap();
            fs::write(dir.path().join("lib").join(name), contents).unwrap();
            Bundle::directory("kafka", dir.path()).unwrap().key
        };
        assert_eq!(key("a.jar", "1"), key("a.jar", "1"));
        assert_ne!(key("a.jar", "1"), key("a.jar", "2"));
        assert_ne!(key("a.jar", "1"), key("b.jar", "1"));
    }

    #[test]
    fn another_architecture_needs_its_own_executable() {
        assert!(check_platform("Linux m68k", true).unwrap_err().to_string().contains("m68k"));
        assert!(check_platform("Linux m68k", false).is_ok());
        assert!(check_platform("Darwin arm64", false).is_err());
    }
}
