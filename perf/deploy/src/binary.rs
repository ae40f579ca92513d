//! Identifies a Ringlog binary.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// Returns the `--version` output of a Ringlog binary, such as `ringlog 0.1.0`.
///
/// # Errors
/// If `exe` cannot be run or is not a Ringlog binary.
pub fn version_of(exe: &Path) -> anyhow::Result<String> {
    let output = Command::new(exe).arg("--version").stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot start {}", exe.display()))?;
    let said = String::from_utf8_lossy(&output.stdout).trim().to_string();
    ensure!(said.starts_with("ringlog "), "{} is not a ringlog binary", exe.display());
    Ok(said)
}
