//! Cordoned log directories, which keep their replicas but get no new ones (KIP-1066).
//!
//! Any broker can place replicas, so the metadata alone must show which directories are cordoned. Dynamic values of
//! `cordoned.log.dirs` are already stored there. Each broker also publishes its static value of that setting to the
//! metadata, and the path of its log directory if it has only one.

use base::NodeId;
use metadata::config::BrokerSettings;
use metadata::{BrokerDirectory, ConfigResource, DirectoryHealth, Image, MetadataRecord};

use super::published::{publish, published};

/// The setting that keeps new replicas out of log directories.
pub(super) const CORDONED: &str = "cordoned.log.dirs";

/// The setting name under which a broker with a single log directory publishes that directory's paths in the
/// metadata.
const SOLE_DIRECTORY: &str = "log.dir";

const ALL_DIRECTORIES: &str = "*";

/// Whether a broker has no log directory that accepts new replicas.
#[must_use]
pub fn is_cordoned(image: &Image, node: NodeId) -> bool {
    let is_unusable = |directory: &BrokerDirectory| {
        directory.is_metadata_only
            || directory.health == DirectoryHealth::Offline
            || is_directory_cordoned(image, node, &directory.path)
    };
    match image.directories(node) {
        [] => is_sole_directory_cordoned(image, node),
        directories => directories.iter().all(is_unusable),
    }
}

/// Whether a broker's log directory at `path` is cordoned.
#[must_use]
pub fn is_directory_cordoned(image: &Image, node: NodeId, path: &str) -> bool {
    match image.directories(node) {
        [] => is_sole_directory_cordoned(image, node),
        _ => cordoned_entries(image, node).any(|entry| covers(entry, path)),
    }
}

/// Returns whether a broker's only log directory is cordoned. Until the broker has published the directory's path,
/// any entry in `cordoned.log.dirs` counts as a match, because entries are validated when they are set.
fn is_sole_directory_cordoned(image: &Image, node: NodeId) -> bool {
    cordoned_entries(image, node).any(|entry| {
        published(image, node, SOLE_DIRECTORY)
            .is_none_or(|paths| entries(paths).any(|path| covers(entry, path)))
    })
}

/// Explains why an assignment to a cordoned broker is rejected.
pub(super) fn cordoned_message(node: NodeId) -> String {
    format!(
        "all log directories of broker {} are cordoned or offline; choose another broker or change its {CORDONED}",
        node.0
    )
}

/// Returns the records that remove an unregistered broker's published cordon setting and directory path from the
/// metadata.
pub(super) fn unpublish_records(image: &Image, node: NodeId) -> impl Iterator<Item = MetadataRecord> {
    [CORDONED, SOLE_DIRECTORY].into_iter().filter_map(move |setting| publish(image, node, setting, ""))
}

/// This broker's static `cordoned.log.dirs`, and the paths that the setting may contain.
#[derive(Clone, Debug)]
pub struct LocalCordon {
    node: NodeId,
    static_value: String,
    paths: Vec<String>,
    has_one_directory: bool,
}

impl LocalCordon {
    /// Creates the cordon state from the broker's settings without dynamic overrides, and the resolved path of each
    /// log directory.
    #[must_use]
    pub fn new(settings: &BrokerSettings, mut paths: Vec<String>) -> LocalCordon {
        let has_one_directory = paths.len() == 1;
        if has_one_directory {
            // Also accept the path as configured, which differs from the resolved path if it is relative or a
            // symbolic link.
            paths.extend(settings.log_dirs.iter().cloned());
            paths.dedup();
        }
        let given = settings.given(CORDONED).filter(|_| settings.roles.is_broker());
        let static_value = given.map(|given| given.value).unwrap_or_default();
        LocalCordon { node: settings.node_id, static_value, paths, has_one_directory }
    }

    /// Returns the records that update this broker's static `cordoned.log.dirs` and its directory path in the
    /// metadata.
    #[must_use]
    pub fn records(&self, image: &Image) -> Vec<MetadataRecord> {
        let names_paths = entries(self.effective_value(image)).any(|entry| entry != ALL_DIRECTORIES);
        let sole = if self.has_one_directory && names_paths { self.paths.join(",") } else { String::new() };
        [(SOLE_DIRECTORY, &sole), (CORDONED, &self.static_value)]
            .into_iter()
            .filter_map(|(setting, value)| publish(image, self.node, setting, value))
            .collect()
    }

    /// Checks that each entry of `value` names a log directory of this broker, or one of `others`.
    ///
    /// # Errors
    /// A message that names the first unknown path and the valid ones.
    pub fn check(&self, value: &str, others: &[&BrokerDirectory]) -> Result<(), String> {
        let known = || self.paths.iter().chain(others.iter().map(|directory| &directory.path));
        match entries(value).find(|entry| !known().any(|path| covers(entry, path))) {
            None => Ok(()),
            Some(entry) => Err(format!(
                "{CORDONED} contains {entry:.1024}, which is not a log directory of broker {}: use * or choose from {}",
                self.node.0,
                self.paths.join(", ")
            )),
        }
    }

    /// Logs a warning if `cordoned.log.dirs` names an unknown path. This is not fatal, because such an entry is left
    /// over whenever a cordoned disk is removed.
    pub fn warn_about_unknown_paths(&self, image: &Image) {
        if let Err(problem) = self.check(self.effective_value(image), &[]) {
            tracing::warn!("ignoring a cordon: {problem}");
        }
    }

    fn effective_value<'a>(&'a self, image: &'a Image) -> &'a str {
        dynamic_value(image, self.node).unwrap_or(&self.static_value)
    }
}

fn cordoned_entries(image: &Image, node: NodeId) -> impl Iterator<Item = &str> {
    entries(dynamic_value(image, node).or_else(|| published(image, node, CORDONED)).unwrap_or_default())
}

fn dynamic_value(image: &Image, node: NodeId) -> Option<&str> {
    let value = |resource| image.configs(resource)?.get(CORDONED);
    value(ConfigResource::Broker(node)).or_else(|| value(ConfigResource::AllBrokers)).map(String::as_str)
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

fn covers(entry: &str, path: &str) -> bool {
    entry == ALL_DIRECTORIES || entry.trim_end_matches('/') == path.trim_end_matches('/')
}
