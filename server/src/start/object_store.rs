//! Starts the client for the bucket of tiered storage.

use std::path::{Path, PathBuf};

use bucket::{BucketClient, BucketLocation};
use runtime::file_system::Mount;

use super::error::StartError;
use crate::config::Config;

/// Directories that the system cleans, and that systemd's `PrivateTmp` deletes when a service stops.
const TEMPORARY_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];

/// Starts the bucket client's threads, for a broker with this many cores. Returns `None` if `tiering.url` is not set,
/// and on a dedicated controller. The bucket is not contacted, so an outage cannot prevent startup.
///
/// # Errors
/// If the settings or the `AWS_*` variables are invalid.
pub fn open_bucket(config: &Config, cores: usize) -> Result<Option<BucketClient>, StartError> {
    let broker = &config.broker;
    if !has_bucket(config) {
        return Ok(None);
    }
    let env: Vec<_> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let client = BucketClient::open(&broker.tiering, &env, cores)
        .map_err(|error| StartError::precondition(error.to_string()))?;
    let log_dirs = broker.log_dirs.iter().chain(&broker.metadata_dir).map(PathBuf::from).collect();
    match client.as_ref().and_then(|client| client.location().enclosing_dir(log_dirs)) {
        Some(dir) => Err(StartError::precondition(format!(
            "tiering.url is inside the log directory {}, and would be lost with it: choose another directory",
            dir.display()
        ))),
        None => Ok(client),
    }
}

pub(super) fn has_bucket(config: &Config) -> bool {
    config.broker.tiering.url.is_some() && config.broker.roles.is_broker()
}

/// Returns where a `file://` bucket is, such as `under /tmp` or `on tmpfs`, if the system deletes files there. The
/// directory need not exist.
#[must_use]
pub fn ephemeral_bucket_place(location: &BucketLocation) -> Option<String> {
    let place = |root: &Path| {
        // Disks are mounted below /run/media.
        let is_runtime_dir = root.starts_with("/run") && !root.starts_with("/run/media");
        let temporary = TEMPORARY_DIRS.into_iter().find(|dir| root.starts_with(dir));
        if let Some(dir) = temporary.or(is_runtime_dir.then_some("/run")) {
            return Some(format!("under {dir}"));
        }
        let mount = root.ancestors().find_map(Mount::of).filter(Mount::is_ephemeral)?;
        Some(format!("on {}", mount.file_system))
    };
    location.inspect_dir(place).flatten()
}

/// Logs a warning if the system may delete the bucket's files.
pub(super) fn warn_if_ephemeral(client: &BucketClient) {
    if let Some(place) = ephemeral_bucket_place(client.location()) {
        tracing::warn!(
            "the directory of tiering.url is {place}: UPLOADED RECORDS CAN BE LOST on a reboot, or when the service \
             or container stops, and the bucket holds their only copy; use an s3:// URL or a permanent directory"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigSources;

    fn open(url: &str) -> Result<Option<BucketClient>, StartError> {
        let set = vec!["log.dirs=/nonexistent/a,/nonexistent/b".to_owned(), format!("tiering.url={url}")];
        open_bucket(&Config::load(&ConfigSources { set, ..Default::default() }).unwrap(), 1)
    }

    #[test]
    fn temporary_directories_and_tmpfs_are_ephemeral() {
        let place = |url: &str| ephemeral_bucket_place(&BucketLocation::parse(url).unwrap());
        assert_eq!(place("file:///tmp/nonexistent/bucket").as_deref(), Some("under /tmp"));
        assert_eq!(place("file:///run/nonexistent").as_deref(), Some("under /run"));
        assert_eq!(place("file:///dev/shm/nonexistent/bucket").as_deref(), Some("on tmpfs"));
        assert_eq!(place("file:///proc/nonexistent"), None);
        assert_eq!(place("s3://tmp"), None);
    }

    #[test]
    fn a_missing_directory_is_accepted_unless_it_is_inside_a_log_directory() {
        assert!(open("").unwrap().is_none());
        assert!(open("file:///nonexistent/bucket").unwrap().is_some());
        let error = open("file:///nonexistent/b/bucket").unwrap_err().to_string();
        assert!(error.contains("inside the log directory /nonexistent/b,"), "{error}");
    }
}
