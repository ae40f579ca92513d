use std::fs;
use std::path::PathBuf;

use engine::node::LogDir;
use metadata::config::PeerSettings;

use super::{LockedDirs, roster};
use crate::config::{Config, ConfigSources};
use crate::start::node_file;

struct Host(tempfile::TempDir, Option<PeerSettings>);

#[derive(Debug)]
struct Opened {
    metadata: PathBuf,
    is_metadata_only: bool,
    extras: Vec<LogDir>,
}

impl Host {
    fn new() -> Host {
        Host(tempfile::tempdir().unwrap(), None)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    fn try_open(&self, list: &str, metadata_dir: Option<&str>) -> Result<Opened, String> {
        let (mut config, path) = (Config::default(), |name| self.path(name).display().to_string());
        config.broker.peers = self.1.clone();
        config.broker.log_dirs = list.split(',').map(path).collect();
        config.broker.metadata_dir = metadata_dir.map(path);
        let mut dirs = LockedDirs::lock(&config).map_err(|error| error.to_string())?;
        let metadata = dirs.online()[0].to_owned();
        dirs.open_metadata(config.broker.node_id).unwrap();
        node_file::keep_copy(&metadata).unwrap();
        let (extras, _) = dirs.open_extras(&vec![1; dirs.online().len()], false).unwrap();
        Ok(Opened { metadata, is_metadata_only: dirs.is_metadata_only, extras })
    }

    fn open(&self, list: &str) -> Opened {
        self.try_open(list, None).unwrap()
    }
}

#[test]
fn directory_identity_survives_reordering_renaming_and_a_corrupt_node_file() {
    let host = Host::new();
    let id = host.open("a,b").extras[0].id;
    fs::rename(host.path("b"), host.path("c")).unwrap();
    fs::write(host.path("c/node.json"), "{").unwrap();
    let opened = host.open("new,c,a");
    assert_eq!((opened.metadata, opened.extras[1].id), (host.path("a"), id));
}

#[test]
fn new_directories_get_the_current_format_version() {
    let host = Host::new();
    for list in ["a", "a,b", "a"] {
        host.open(list);
        let text = fs::read_to_string(host.path("a/node.json")).unwrap();
        assert!(text.contains("\"version\": 2"), "{list}: {text}");
    }
}

#[test]
fn unsafe_directory_lists_are_rejected_before_anything_is_formatted() {
    let host = Host::new();
    host.open("a,b");
    host.open("x,y");
    std::os::unix::fs::symlink(host.path("b"), host.path("link")).unwrap();
    for (dir, file) in [("copy", "node.json"), ("kafka", "meta.properties")] {
        fs::create_dir(host.path(dir)).unwrap();
        fs::copy(host.path("b/node.json"), host.path(dir).join(file)).unwrap();
    }
    for (list, expected) in [
        ("new,new/", "the same directory"),
        ("a,b,link", "the same directory"),
        ("a,b,link/new", "nested"),
        ("a,b,copy", "one is a copy"),
        ("new,a,x", "a different broker"),
        ("new,a,y", "another broker"),
        ("new,b", "metadata directory is missing"),
        ("b", "metadata directory is missing"),
        ("new,kafka", "Apache Kafka"),
        ("a,new,kafka", "Apache Kafka"),
    ] {
        let error = host.try_open(list, None).unwrap_err();
        assert!(error.contains(expected), "{list}: {error}");
        assert!(!host.path("new/node.json").exists(), "{list}");
    }
}

#[test]
fn a_previously_used_directory_may_fail_and_its_replacement_gets_a_new_id() {
    let host = Host::new();
    let id = host.open("a,b").extras[0].id;
    fs::remove_dir_all(host.path("b")).unwrap();
    fs::write(host.path("b"), "").unwrap();
    for _ in 0..2 {
        assert_eq!(host.open("a,b").extras[0].cores, 0);
    }
    fs::remove_file(host.path("b")).unwrap();
    let replaced = host.open("a,b").extras.remove(0);
    assert!(replaced.cores == 1 && replaced.id != id);
}

#[test]
fn an_unmounted_directory_is_offline_and_is_not_created() {
    let host = Host::new();
    host.open("a,mnt/b");
    let mut known = roster::read(&host.path("a"));
    known[0].mount_point = host.path("mnt");
    roster::write(&host.path("a"), &known).unwrap();
    fs::remove_dir_all(host.path("mnt/b")).unwrap();
    let opened = host.open("a,mnt/b");
    assert!(opened.extras[0].status.lost_reason().unwrap().contains("no disk is mounted"));
    assert!(!host.path("mnt/b").exists());
}

#[test]
fn metadata_log_dir_applies_only_to_a_new_broker() {
    let host = Host::new();
    host.open("old");
    for (list, wanted, actual, is_metadata_only) in [
        ("a,b", "b", "b", false),
        ("c", "m", "m", true),
        ("c", "m", "m", true),
        ("old", "old/m", "old", false),
    ] {
        let opened = host.try_open(list, Some(wanted)).unwrap();
        assert_eq!((opened.metadata, opened.is_metadata_only), (host.path(actual), is_metadata_only));
    }
}

#[test]
fn a_data_directory_keeps_its_id_when_the_metadata_directory_is_replaced_or_restored() {
    let mut host = Host::new();
    let flags = [
        ("interbroker.listen", "127.0.0.1:9192"),
        ("interbroker.secret", "a secret that is long enough to pass"),
    ];
    let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    host.1 = Config::load(&ConfigSources { flags, ..ConfigSources::default() }).unwrap().broker.peers;
    let id = host.open("a,b").extras[0].id;
    let owner = |name| node_file::replica_key(&host.path(name)).unwrap().directory.to_string();
    for list in ["b,new", "b,newer", "a,b"] {
        assert_eq!(host.open(list).extras[0].id, id, "{list}");
    }
    assert_ne!(owner("a"), owner("new"));
    host.open("x,y");
    for list in ["b", "empty,b,y", "new,y"] {
        assert!(host.try_open(list, None).is_err(), "{list}");
    }
}
