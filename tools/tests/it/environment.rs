//! Tests that faults of the environment are named as such: file owners, thread limits and a failing log sink.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::brokers::ringlog;
use crate::process::{Process, serve};
use crate::serve::is_refused;

const SETTINGS: &[&str] = &["journal.first_file_bytes=1048576", "ringlog.disk.ballast.bytes=0"];

/// An unprivileged user with a data directory and its own copy of the binary.
struct Service {
    home: tempfile::TempDir,
    data: PathBuf,
    user: u32,
}

impl Service {
    /// Returns `None` unless the test runs as root. `number` gives each test its own user, and so its own thread limit.
    fn new(number: u32) -> Option<Service> {
        if !rustix::process::geteuid().is_root() {
            eprintln!("skipped: changing users needs root");
            return None;
        }

        let home = tempfile::tempdir_in("/var/tmp").unwrap();
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let (from, to) = (env!("CARGO_BIN_EXE_ringlog"), home.path().join("ringlog"));
        if fs::hard_link(from, &to).is_err() {
            // Another test's fork would inherit a descriptor of this process, and make the copy busy.
            assert!(Command::new("cp").arg(from).arg(&to).status().unwrap().success());
        }

        let (data, user) = (home.path().join("data"), 50_000 + std::process::id() % 1000 * 10 + number);
        fs::create_dir(&data).unwrap();
        chown(&data, Some(user), Some(user)).unwrap();
        Some(Service { home, data, user })
    }

    /// Returns the binary as run by the space-separated `wrapper`.
    fn under(&self, wrapper: &str) -> Command {
        let mut command = Command::new("env");
        command.args(wrapper.split_whitespace()).arg(self.home.path().join("ringlog"));
        command
    }

    fn as_user(&self) -> String {
        format!("setpriv --reuid={0} --regid={0} --clear-groups", self.user)
    }

    fn start(&self, wrapper: &str) -> Process {
        Process::run(self.under(wrapper).args(serve(&self.data, "0", SETTINGS))).unwrap()
    }

    fn run(&self, wrapper: &str, words: &str) -> Output {
        self.under(wrapper).args(words.split(' ')).arg(&self.data).output().unwrap()
    }

    /// Returns whether a check of `doctor` passed, and its severity and current value.
    fn doctor(&self, wrapper: &str, condition: &str) -> (bool, String) {
        let output = self.run(wrapper, "doctor --json --data");
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let row =
            json["findings"].as_array().unwrap().iter().find(|row| row["condition"] == condition).unwrap();
        (row["passed"] == true, format!("{} {}", row["severity"], row["current"]))
    }

    fn find(&self, test: &str) -> String {
        let output = Command::new("find").arg(&self.data).args(test.split(' ')).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

fn write_a_record(broker: Process) {
    let addr = broker.addr.to_string();
    ringlog(&addr, "topic create t", "");
    // The checkpoint holds the last block of a segment, so a small record could be read without its file.
    ringlog(&addr, "produce -t t", &format!("{}\n", "intact".repeat(5000)));
    broker.stop();
}

#[test]
fn root_gives_new_files_to_the_owner_and_refuses_only_if_it_cannot() {
    let Some(service) = Service::new(0) else { return };
    let init = service.run("", "cluster init --add-scram SCRAM-SHA-256=[name=a,password=b] --data");
    assert!(init.status.success(), "{init:?}");
    write_a_record(service.start(""));
    for words in ["log seal", "log salvage"] {
        fs::remove_file(service.data.join("lock")).unwrap();
        let output = service.run("", words);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(service.find(&format!("! -uid {0} -o ! -gid {0}", service.user)), "");
    assert!(service.doctor(&service.as_user(), "file owner").0);

    let restricted = "setpriv --bounding-set=-setuid";
    is_refused(&service.run(restricted, "log seal"), "run the command as that user");
    assert!(service.run(restricted, "log verify").status.success());
}

#[test]
fn root_creates_no_file_where_the_owner_could_not() {
    let Some(service) = Service::new(3) else { return };
    write_a_record(service.start(&service.as_user()));

    let (lock, outside) = (service.data.join("lock"), service.home.path().join("outside"));
    fs::remove_file(&lock).unwrap();
    std::os::unix::fs::symlink(&outside, &lock).unwrap();
    let output = service.run("", "log seal");
    assert!(!outside.exists() && !output.status.success(), "{output:?}");
}

#[test]
fn a_first_start_needs_no_listing_of_parent_directories() {
    let Some(mut service) = Service::new(9) else { return };
    fs::set_permissions(service.home.path(), fs::Permissions::from_mode(0o711)).unwrap();

    let parent = service.data.clone();
    for (name, mode) in [("listed", 0o700), ("unlisted", 0o300)] {
        fs::set_permissions(&parent, fs::Permissions::from_mode(mode)).unwrap();
        service.data = parent.join(name);
        service.start(&service.as_user()).stop();
    }
}

#[test]
fn no_file_of_the_broker_or_of_an_offline_command_is_open_to_other_accounts() {
    let Some(service) = Service::new(8) else { return };
    fs::set_permissions(&service.data, fs::Permissions::from_mode(0o755)).unwrap();

    write_a_record(service.start(&service.as_user()));
    assert_eq!(service.find("-perm /007"), "");

    // The modes of a directory that an earlier release wrote.
    for words in ["log seal", "log salvage"] {
        assert!(Command::new("chmod").args(["-R", "o+rX"]).arg(&service.data).status().unwrap().success());
        assert!(service.run("", words).status.success());
        assert_eq!(service.find("-maxdepth 1 -perm /007"), "", "{words}");
    }
}

#[test]
fn a_file_of_another_user_is_named_and_not_called_corrupt() {
    let Some(service) = Service::new(1) else { return };
    write_a_record(service.start(&service.as_user()));
    let segments = service.find("-path */topics/* -name *.log -size +0");
    let segment = Path::new(segments.lines().next().unwrap());
    chown(segment, Some(0), Some(0)).unwrap();

    for (wrapper, severity) in [(service.as_user(), "fatal"), (String::new(), "warning")] {
        let (passed, said) = service.doctor(&wrapper, "file owner");
        assert!(!passed && said.contains(severity) && said.contains(segment.to_str().unwrap()), "{said}");
    }

    let broker = service.start(&service.as_user());
    let mut consume = service.under("");
    consume.args(["consume", "-t", "t", "-n", "1", "--brokers", &broker.addr.to_string()]);
    let consumer = consume.stdout(Stdio::piped()).spawn().unwrap();
    crate::harness::until("the error", || broker.said().contains("errno 13"));
    chown(segment, Some(service.user), None).unwrap();

    let read = consumer.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&read.stdout).contains("intact"), "{:?}", read.status);
    let said = broker.said();
    assert!(said.contains("permission denied") && !said.contains("corrupt"), "{said}");
    broker.stop();
}

#[test]
fn a_thread_limit_is_named_by_serve_and_doctor() {
    let Some(service) = Service::new(2) else { return };
    let limited = |threads: u32| format!("prlimit --nproc={threads} {}", service.as_user());

    for threads in [2, 5, 11] {
        let output = service.run(&limited(threads), "serve --listen 127.0.0.1:0 --cores 0 --data");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(3) && said.contains("thread limit"), "{threads}: {output:?}");
    }
    for (threads, severity) in [(11, "fatal"), (100, "warning")] {
        let (passed, said) = service.doctor(&limited(threads), "threads");
        assert!(!passed && said.contains(severity) && said.contains("ulimit -u"), "{said}");
    }

    let broker = service.start(&limited(100));
    assert!(broker.said().contains("the thread limit is 100 (ulimit -u)"), "{}", broker.said());
    write_a_record(broker);
}

#[test]
fn a_broker_serves_while_its_log_cannot_be_written() {
    let closed_pipe = Stdio::from(std::io::pipe().unwrap().1);
    let full_disk = Stdio::from(fs::File::options().write(true).open("/dev/full").unwrap());

    for sink in [closed_pipe, full_disk] {
        let dir = crate::harness::directory();
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(serve(dir.path(), "0", SETTINGS)).arg("--stop-at-eof");
        let mut broker = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(sink).spawn().unwrap();

        let mut ready = String::new();
        BufReader::new(broker.stdout.take().unwrap()).read_line(&mut ready).unwrap();
        let addr = ready.split([' ', '=']).nth(2).expect("a ready line");
        ringlog(addr, "topic create t", "");

        // Waiting closes standard input, which stops the broker.
        assert!(broker.wait().unwrap().success());
    }
}
