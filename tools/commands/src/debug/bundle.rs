//! Writes a debug bundle as a gzipped tar archive that only its owner can read.

use std::path::Path;

use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::NamedTempFile;

use super::redact::{self, Redactor};

/// A debug archive that is being written. The file appears at its final path only once it is complete.
pub(super) struct Bundle<'a> {
    path: &'a Path,
    archive: tar::Builder<GzEncoder<NamedTempFile>>,
    created_seconds: u64,
    redactor: &'a Redactor,
    errors: Vec<String>,
}

impl<'a> Bundle<'a> {
    pub(super) fn create(
        path: &'a Path,
        created_seconds: u64,
        redactor: &'a Redactor,
    ) -> anyhow::Result<Self> {
        ensure!(!path.exists(), "{} already exists; choose another file with --output", path.display());
        let file = NamedTempFile::new_in(path.parent().unwrap_or(path))
            .with_context(|| format!("cannot create {}", path.display()))?;
        let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Bundle { path, archive, created_seconds, redactor, errors: Vec::new() })
    }

    /// Adds a file, or records why its content is missing.
    pub(super) fn add(&mut self, name: &str, content: anyhow::Result<String>) -> anyhow::Result<()> {
        let text = match content {
            Ok(json) if name.ends_with(".json") => redact::json(&json)?,
            Ok(text) => client::security::redact::text(&text),
            Err(error) => {
                self.errors.push(format!("{name}: {}", self.redactor.known_values(&format!("{error:#}"))));
                return Ok(());
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.created_seconds);
        self.archive
            .append_data(&mut header, format!("ringlog-bundle/{name}"), text.as_bytes())
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Completes the archive, and returns an error message for each input that could not be collected.
    pub(super) fn finish(mut self) -> anyhow::Result<Vec<String>> {
        self.add("errors.txt", Ok(self.errors.join("\n")))?;
        let file = self.archive.into_inner().and_then(GzEncoder::finish);
        file.and_then(|file| Ok(file.persist_noclobber(self.path)?))
            .with_context(|| format!("cannot write {}", self.path.display()))?;
        Ok(self.errors)
    }
}
