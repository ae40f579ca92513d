//! Parses `tiering.url`.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

/// How long to wait for the file system to describe a directory. A hung network mount must not block startup.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The place that `tiering.url` names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BucketLocation {
    /// `s3://BUCKET[/PREFIX]`
    S3 {
        /// The bucket's name.
        bucket: String,
        /// The start of every key. It is empty, or ends with a slash.
        prefix: String,
    },
    /// `file:///PATH`
    Directory(PathBuf),
}

impl BucketLocation {
    /// Parses a URL. Percent signs have no special meaning. Returns `None` if the URL is invalid.
    #[must_use]
    pub fn parse(url: &str) -> Option<BucketLocation> {
        if let Some(path) = url.strip_prefix("file:///") {
            let is_valid = path.split('/').all(|part| part != "..");
            return is_valid
                .then(|| BucketLocation::Directory(Path::new("/").join(path).components().collect()));
        }
        let rest = url.strip_prefix("s3://")?.trim_end_matches('/');
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_bucket_name = bucket.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c));
        (is_bucket_name && is_valid_name(rest)).then(|| BucketLocation::S3 {
            bucket: bucket.to_owned(),
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
        })
    }

    /// Returns the first of `dirs` that is or contains this location. None of the paths needs to exist.
    #[must_use]
    pub fn enclosing_dir(&self, dirs: Vec<PathBuf>) -> Option<PathBuf> {
        let BucketLocation::Directory(root) = self else { return None };
        if let Some(dir) = dirs.iter().find(|dir| root.starts_with(dir)) {
            return Some(dir.clone());
        }
        self.inspect_dir(move |root| dirs.into_iter().find(|dir| root.starts_with(resolve(dir)))).flatten()
    }

    /// Calls `inspect` on another thread with the directory's path, in which symbolic links are resolved. Returns
    /// `None` if this location is not a directory, or if its file system does not respond.
    pub fn inspect_dir<T: Send + 'static>(
        &self,
        inspect: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Option<T> {
        let BucketLocation::Directory(root) = self.clone() else { return None };
        let (sender, receiver) = mpsc::channel();
        let run = move || {
            let _ = sender.send(inspect(&resolve(&root)));
        };
        std::thread::Builder::new().name("bucket-path".to_owned()).spawn(run).ok()?;
        receiver.recv_timeout(RESOLVE_TIMEOUT).ok()
    }
}

/// Returns whether `name` is a relative path that cannot leave its root.
pub(crate) fn is_valid_name(name: &str) -> bool {
    name.split('/').all(|part| !matches!(part, "" | "." | "..")) && !name.contains(char::is_control)
}

/// Makes `path` absolute, and resolves the symbolic links in the part that exists.
#[must_use]
pub fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved =
        path.ancestors().find_map(|base| Some(base.canonicalize().ok()?.join(path.strip_prefix(base).ok()?)));
    resolved.unwrap_or(path)
}
