//! `file://` URLs.

use std::fs::{self, File};
use std::path::Path;
use std::time::SystemTime;

use base::io::{ObjectStore, StoreError};
use bucket::{BucketClient, BucketLocation, ProbeStep};
use bytes::Bytes;

use crate::{settings, wait};

fn open(root: &Path) -> BucketClient {
    BucketClient::open(&settings(&format!("file://{}", root.display())), &[], 1).unwrap().unwrap()
}

fn put(store: &BucketClient, name: &str) -> Result<(), StoreError> {
    wait(store.put(name, vec![Bytes::from("hello "), Bytes::new(), Bytes::from("world")]))
}

fn is_unavailable<T>(result: Result<T, StoreError>) -> bool {
    matches!(result, Err(StoreError::Unavailable(_)))
}

#[test]
fn a_read_returns_exactly_its_range() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir.path().join("new/with space"));
    put(&store, "a/b/c").unwrap();
    assert_eq!(wait(store.get("a/b/c", 4..11)).unwrap(), "o world");
    assert_eq!(wait(store.get("a/b/c", 4..12)), Err(StoreError::TooShort));
    assert_eq!(wait(store.get("a/b/c", 0..u64::MAX)), Err(StoreError::TooShort));
    assert_eq!(wait(store.get("a/x/c", 0..1)), Err(StoreError::NotFound));
    assert!(is_unavailable(put(&store, "../outside")));
}

#[test]
fn a_listing_has_the_first_names_in_byte_order() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for name in ["t/2/a", "t/10/b", "t/1/z", "t/1-x", "t/10/a", "tt/0"] {
        put(&store, name).unwrap();
    }
    assert_eq!(wait(store.list("t", 9)).unwrap(), ["t/1-x", "t/1/z", "t/10/a", "t/10/b", "t/2/a"]);
    assert_eq!(wait(store.list("t", 2)).unwrap(), ["t/1-x", "t/1/z"]);
    assert_eq!(wait(store.list_after("t", "t/1/z", 2)).unwrap(), ["t/10/a", "t/10/b"]);
    assert_eq!(wait(store.list("none", 9)).unwrap(), [""; 0]);
}

#[test]
fn temporary_files_are_not_listed_and_abandoned_ones_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    put(&store, "t/a").unwrap();
    let [recent, old] = ["t/.upload-1", "t/.upload-2"].map(|name| dir.path().join(name));
    File::create(&recent).unwrap();
    File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(wait(store.list("t", 9)).unwrap(), ["t/a"]);
    assert!(recent.exists() && !old.exists());
}

#[test]
fn deletion_ignores_missing_objects_and_removes_empty_directories() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    put(&store, "t/0/a").unwrap();
    put(&store, "t/1/a").unwrap();
    wait(store.delete(vec!["t/0/a".into(), "t/7/a".into()])).unwrap();
    assert_eq!(wait(store.list("t", 9)).unwrap(), ["t/1/a"]);
    wait(store.delete(vec!["t/1/a".into()])).unwrap();
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_root_that_disappears_is_unavailable_until_it_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away) = (dir.path().join("root"), dir.path().join("away"));
    let store = open(&root);
    put(&store, "t/a").unwrap();
    fs::rename(&root, &away).unwrap();
    assert!(is_unavailable(put(&store, "t/b")) && !root.exists());
    assert!(is_unavailable(wait(store.get("t/a", 0..1))));
    assert!(is_unavailable(wait(store.list("t", 9))));
    assert!(is_unavailable(wait(store.delete(vec!["t/a".into()]))));
    fs::rename(&away, &root).unwrap();
    assert_eq!(wait(store.list("t", 9)).unwrap(), ["t/a"]);
}

#[test]
fn the_probe_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(open(dir.path()).probe(), Ok(bucket::BucketHazards::default()));
    assert_eq!(open(&dir.path().join("missing")).probe().unwrap_err().step, ProbeStep::Write);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_symbolic_link_does_not_hide_an_enclosing_directory() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    fs::create_dir(&data).unwrap();
    std::os::unix::fs::symlink(&data, dir.path().join("link")).unwrap();
    let enclosing =
        |path: &str| BucketLocation::Directory(dir.path().join(path)).enclosing_dir(vec![data.clone()]);
    assert_eq!(enclosing("link/new/bucket"), Some(data.clone()));
    assert_eq!(enclosing("data-bucket"), None);
}

#[test]
fn malformed_urls_are_rejected() {
    for url in ["file://relative", "file:///a/../b", "s3://", "s3://b//p", "s3://a b", "gs://b"] {
        assert_eq!(BucketLocation::parse(url), None, "{url}");
    }
}
