//! The inputs of a debug bundle.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, anyhow, ensure};

/// The size limit of a log. Only the end of a longer log is kept.
const LOG_BYTES_MAX: u64 = 32 << 20;

const JOURNAL_LINES_MAX: usize = 100_000;

/// A directory listing is cut off at this size.
const LISTING_BYTES_MAX: usize = 32 << 20;

/// The environment variables that can configure a broker.
pub(super) fn environment() -> Vec<(String, String)> {
    let all =
        std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
    all.filter(|(name, _)| ["KAFKA_", "RINGLOG_", "AWS_"].iter().any(|prefix| name.starts_with(prefix)))
        .collect()
}

/// The settings of a configuration file, without its comments.
pub(super) fn config_file(path: &Path) -> anyhow::Result<Vec<(String, String)>> {
    // Discard the parser's error message, because it may quote a line that contains a secret.
    server::config::file_settings(path)
        .map_err(|_| anyhow!("cannot read {}; `ringlog doctor --config` shows why", path.display()))
}

/// Runs a command and returns its JSON output. The exit code is ignored, because health checks print JSON even when
/// they fail.
pub(super) fn json_output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output()?;
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&output.stdout).is_ok();
    ensure!(is_json, "{}", String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("ringlog: "));
    Ok(String::from_utf8(output.stdout)?)
}

/// The latest log lines of the systemd service.
pub(super) fn journal() -> anyhow::Result<String> {
    let output = Command::new("journalctl")
        .args(["--unit=ringlog", "--quiet", "--output=short-iso", &format!("--lines={JOURNAL_LINES_MAX}")])
        .output()
        .context("no --log was given, and journalctl failed to start")?;
    ensure!(!output.stdout.is_empty(), "the journal has no readable entries for ringlog.service; pass --log");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The last lines of a file.
pub(super) fn file_tail(path: &Path) -> anyhow::Result<String> {
    let read = || -> std::io::Result<String> {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        let skipped = file.metadata()?.len().saturating_sub(LOG_BYTES_MAX);
        if skipped > 0 {
            file.seek(SeekFrom::Start(skipped))?;
        }
        file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        // Drop a partial first line, because it could contain a secret without the name by which the redactor would
        // recognize it.
        Ok(String::from_utf8_lossy(&bytes).split_inclusive('\n').skip(usize::from(skipped > 0)).collect())
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// The size and path of every file below a directory.
pub(super) fn listing(root: &Path) -> anyhow::Result<String> {
    let (mut text, mut pending) = (String::new(), vec![root.to_path_buf()]);
    while let Some(dir) = pending.pop() {
        let entries = match fs::read_dir(&dir) {
            Err(error) if dir != root => {
                writeln!(text, "{}: {error}", dir.display())?;
                continue;
            }
            entries => entries.with_context(|| format!("cannot list {}", dir.display()))?,
        };
        for entry in entries.flatten() {
            if text.len() > LISTING_BYTES_MAX {
                return Ok(text + "(truncated)\n");
            }
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) => writeln!(text, "{:>12} {}", metadata.len(), entry.path().display())?,
                Err(error) => writeln!(text, "{}: {error}", entry.path().display())?,
            }
        }
    }
    Ok(text)
}
