//! Refuses the directory of another cluster than `cluster.id` names.

use std::path::Path;

use futures_util::FutureExt;
use metadata::cluster_name::{self, ClusterIdMismatch};
use metadata::{Image, OpenError};
use runtime::ReadOnlyDisk;

use super::error::StartError;
use super::log_dirs;
use crate::config::Config;

/// Reads the metadata that a broker with this configuration would open. A broker may be running on it.
///
/// # Errors
/// If the log directories do not belong together, or the metadata is unreadable.
pub fn stored_image(config: &Config) -> Result<Image, StartError> {
    let (dirs, _) = log_dirs::planned(config)?;
    peek(&dirs[0]).map_err(|error| StartError::precondition(format!("cannot read the metadata: {error}")))
}

fn peek(data: &Path) -> Result<Image, OpenError> {
    metadata::peek_image(&ReadOnlyDisk::new(data)).now_or_never().expect("a read-only disk never waits")
}

/// Compares `cluster.id` with the stored metadata.
///
/// # Errors
/// If they differ. The error ends with the line that corrects the setting.
pub fn check_cluster_id(config: &Config, image: &Image) -> Result<(), StartError> {
    cluster_name::check(image, &config.broker).map_err(|mismatch| refusal(config, &mismatch))
}

/// Checks the metadata directory before startup changes it or contacts other brokers. The engine checks again, because
/// it may still receive or repair the metadata.
pub(super) fn check_directory(config: &Config, data: &Path) -> Result<(), StartError> {
    if cluster_name::configured(&config.broker).is_none() {
        return Ok(());
    }
    peek(data).map_or(Ok(()), |image| check_cluster_id(config, &image))
}

pub(super) fn refusal(config: &Config, mismatch: &ClusterIdMismatch) -> StartError {
    StartError::precondition(format!(
        "{mismatch}: check log.dirs and the addresses of the other brokers, or, if this is the right cluster, change \
         the setting to {}",
        config.cluster_id_source.line(&mismatch.actual)
    ))
}
