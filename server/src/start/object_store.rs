//! Starts the client for the bucket of tiered storage.

use std::path::PathBuf;

use bucket::BucketClient;

use super::error::StartError;
use crate::config::Config;

/// Starts the bucket client's threads, for a broker with this many cores. Returns `None` if `tiering.url` is not set,
/// and on a dedicated controller. The bucket is not contacted, so an outage cannot prevent startup.
///
/// # Errors
/// If the settings or the `AWS_*` variables are invalid.
pub fn open_bucket(config: &Config, cores: usize) -> Result<Option<BucketClient>, StartError> {
    let broker = &config.broker;
    if broker.tiering.url.is_none() || !broker.roles.is_broker() {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigSources;

    fn open(url: &str) -> Result<Option<BucketClient>, StartError> {
        let set = vec!["log.dirs=/nonexistent/a,/nonexistent/b".to_owned(), format!("tiering.url={url}")];
        open_bucket(&Config::load(&ConfigSources { set, ..Default::default() }).unwrap(), 1)
    }

    #[test]
    fn a_missing_directory_is_accepted_unless_it_is_inside_a_log_directory() {
        assert!(open("").unwrap().is_none());
        assert!(open("file:///nonexistent/bucket").unwrap().is_some());
        let error = open("file:///nonexistent/b/bucket").unwrap_err().to_string();
        assert!(error.contains("inside the log directory /nonexistent/b,"), "{error}");
    }
}
