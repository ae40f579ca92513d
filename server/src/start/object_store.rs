//! Starts the client for the bucket of tiered storage.

use std::path::{Path, PathBuf};

use bucket::{BucketClient, BucketLocation, resolve};
use runtime::file_system::Mount;

use super::error::StartError;
use crate::config::Config;

/// Directories that the system cleans, and that systemd's `PrivateTmp` deletes when a service stops.
const TEMPORARY_DIRS: [&str; 3] = ["/tmp", "/var/tmp", "/run"];

/// Starts the bucket client's threads, for a broker with this many cores. Returns `None` if `tiering.url` is not set,
/// and on a dedicated controller. The bucket is not contacted, so an outage cannot prevent startup.
///
/// # Errors
/// If the settings or the `AWS_*` variables are invalid, or if the bucket's directory can be lost without the log
/// directories.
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
    if let Some(client) = &client {
        check_directory(config, client.location())?;
    }
    Ok(client)
}

fn check_directory(config: &Config, location: &BucketLocation) -> Result<(), StartError> {
    let broker = &config.broker;
    let all_dirs = broker.log_dirs.iter().chain(&broker.metadata_dir).map(PathBuf::from).collect();
    if let Some(dir) = location.enclosing_dir(all_dirs) {
        return Err(StartError::precondition(format!(
            "tiering.url is inside the log directory {}, and would be lost with it: choose another directory",
            dir.display()
        )));
    }

    // A read-only broker uploads nothing, and may be rescuing the bucket's records.
    if config.read_only {
        return Ok(());
    }
    let log_dirs = broker.log_dirs.clone();
    let refusal = location.inspect_dir(move |bucket| {
        let place = ephemeral_place(bucket)?;
        let log_dir = log_dirs.iter().find(|dir| outlives(&resolve(Path::new(dir)), bucket))?;
        Some(format!(
            "the directory of tiering.url is {place}, so a reboot or a stop of the service or container can delete \
             the only copy of records that have left {log_dir}: move its files to a permanent directory and set \
             tiering.url to it, or use an s3:// URL for a new cluster"
        ))
    });
    refusal.flatten().map_or(Ok(()), |refusal| Err(StartError::precondition(refusal)))
}

/// Returns whether a log directory is meant to last longer than an ephemeral bucket. In a trial, both are temporary.
fn outlives(log_dir: &Path, bucket: &Path) -> bool {
    if ephemeral_place(log_dir).is_some() {
        return false;
    }

    // A mount below /tmp is a scratch disk, except in a container: Kafka's images keep their volume there.
    temporary_dir(log_dir).is_none() || Mount::below(bucket).is_some_and(|mount| mount.is_container_layer())
}

pub(super) fn has_bucket(config: &Config) -> bool {
    config.broker.tiering.url.is_some() && config.broker.roles.is_broker()
}

/// Returns where a `file://` bucket is, such as `under /tmp` or `on tmpfs`, if the system deletes files there. The
/// directory need not exist.
#[must_use]
pub fn ephemeral_bucket_place(location: &BucketLocation) -> Option<String> {
    location.inspect_dir(ephemeral_place).flatten()
}

fn ephemeral_place(path: &Path) -> Option<String> {
    let mount = Mount::below(path);

    // Cleaning a directory spares the file systems that are mounted below it.
    let is_mounted_below = |dir: &str| {
        mount.as_ref().and_then(|mount| mount.point.parent()).is_some_and(|parent| parent.starts_with(dir))
    };
    if let Some(dir) = temporary_dir(path).filter(|dir| !is_mounted_below(dir)) {
        return Some(format!("under {dir}"));
    }
    mount.filter(Mount::is_ephemeral).map(|mount| format!("on {}", mount.file_system))
}

fn temporary_dir(path: &Path) -> Option<&'static str> {
    // Desktops mount permanent disks below /run/media.
    TEMPORARY_DIRS.into_iter().find(|dir| path.starts_with(dir) && !path.starts_with("/run/media"))
}

/// Logs a warning if the system may delete the bucket's files, and those of the log directories.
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
    fn an_ephemeral_bucket_is_refused_only_with_a_permanent_log_directory() {
        let open = |settings: &str| {
            let set = settings.split(' ').map(str::to_owned).collect();
            open_bucket(&Config::load(&ConfigSources { set, ..Default::default() }).unwrap(), 1)
        };

        // Unlike the root of a container, /proc is never ephemeral.
        for bucket in ["/tmp/nonexistent/bucket", "/dev/shm/nonexistent"] {
            let url = format!("tiering.url=file://{bucket}");
            let error = open(&format!("{url} log.dirs=/tmp/nonexistent/a,/proc/nonexistent")).unwrap_err();
            assert!(error.to_string().contains("left /proc/nonexistent: move its files"), "{error}");

            open(&format!("{url} log.dirs=/tmp/nonexistent/a")).unwrap();
            open(&format!("{url} log.dirs=/proc/nonexistent server.read_only=true")).unwrap();
        }
    }

    #[test]
    fn a_missing_directory_is_accepted_unless_it_is_inside_a_log_directory() {
        assert!(open("").unwrap().is_none());
        assert!(open("file:///nonexistent/bucket").unwrap().is_some());
        let error = open("file:///nonexistent/b/bucket").unwrap_err().to_string();
        assert!(error.contains("inside the log directory /nonexistent/b,"), "{error}");
    }
}
