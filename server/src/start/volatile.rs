//! Refuses to promise durability in a log directory that cannot keep a flush.

use std::path::{Path, PathBuf};

use runtime::file_system::Mount;

use super::disk_limits::BlockDevice;
use super::error::StartError;
use crate::config::Config;

/// A log directory in which a power failure can lose flushed data.
#[derive(Debug)]
pub struct VolatileDir {
    path: PathBuf,
    /// The reason, such as `in memory (tmpfs)`.
    pub cause: String,
}

impl VolatileDir {
    /// Examines a directory, which need not exist yet. Returns `None` if it keeps a flush.
    #[must_use]
    pub fn detect(path: &Path) -> Option<VolatileDir> {
        let cause = Mount::below(path)?.volatility(BlockDevice::below(path).is_write_through())?;
        Some(VolatileDir { path: path.to_owned(), cause })
    }

    /// Checks that a broker with this configuration may use the directory.
    ///
    /// # Errors
    /// If topics are durable by default, and `disk.allow_volatile` is not set.
    pub fn admit(&self, config: &Config) -> Result<(), StartError> {
        if !needs_flushes(config) || config.broker.topic_defaults().is_relaxed() {
            return Ok(());
        }

        Err(StartError::precondition(format!(
            "the log directory {} is {}, so a power failure would lose acknowledged records: use a disk that keeps \
             flushes, or accept the loss with disk.allow_volatile=true or with a relaxed default \
             (log.flush.interval.messages={})",
            self.path.display(),
            self.cause,
            i64::MAX
        )))
    }

    /// Makes a broker with this configuration refuse durable topics, unless it accepts their loss.
    pub fn restrict(&self, config: &mut Config) {
        if needs_flushes(config) && config.broker.roles.is_broker() {
            config.broker.volatile_dir.get_or_insert_with(|| self.path.display().to_string());
        }
    }
}

/// A read-only broker acknowledges nothing.
fn needs_flushes(config: &Config) -> bool {
    !config.allows_volatile && !config.read_only
}

/// Admits or refuses each volatile directory among `dirs`.
pub(super) fn check(config: &mut Config, dirs: &[&Path]) -> Result<(), StartError> {
    for dir in dirs.iter().copied().filter_map(VolatileDir::detect) {
        dir.admit(config)?;
        dir.restrict(config);
        tracing::warn!(
            "the log directory {} is {}: a power failure loses acknowledged records",
            dir.path.display(),
            dir.cause
        );
    }
    Ok(())
}
