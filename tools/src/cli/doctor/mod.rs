//! `ringlog doctor`, which checks this machine against the broker's requirements and suggests fixes.

mod limits;
mod owners;
mod refusals;
mod shards;
mod splice;

use std::fs;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use bucket::{BucketHazards, BucketLocation, ProbeStep};
use clap::Args;
use commands::output::{OutputArgs, print_json};
use commands::table::{folded, painted_table, terminal_columns};
use metadata::config::exposure::exposures;
use runtime::file_system::{Mount, lacks_fallocate};
use rustix::fs::{FlockOperation, Mode, OFlags, flock, open, statvfs, unlink};
use serde_json::json;
use storage::shard::DISCREPANCY_REMEDY;
use text::color::{VerdictStyle, paint};
use text::exit;
use text::units;

/// The arguments of `ringlog doctor`.
#[derive(Args, Clone, Debug)]
pub struct DoctorArgs {
    /// Data directories to check, comma-separated [default: those of --config, or the one that `ringlog bench` uses]
    #[arg(long, value_name = "DIR", value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// Broker configuration file whose resource needs, ports and data directories to check
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// The severity of a failed check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Severity {
    /// The broker cannot start.
    Fatal,
    /// The broker runs, but with lower performance or reliability.
    Warning,
    /// The finding is informational.
    Note,
}

impl Severity {
    fn word(self) -> &'static str {
        match self {
            Severity::Fatal => "fatal",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

/// The result of one check, shown as a table row.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Finding {
    condition: &'static str,
    required: String,
    current: String,
    severity: Severity,
    passed: bool,
    fix: &'static str,
}

/// The oldest kernel whose io_uring supports everything that the runtime uses.
const KERNEL_MIN: (u32, u32) = (5, 8);

/// The minimum free disk space for a useful broker.
const DISK_BYTES_MIN: u64 = 4 << 30;

/// Runs `ringlog doctor`. Returns exit code 3 if a broker would not start.
pub fn run(args: &DoctorArgs) -> anyhow::Result<u8> {
    let sources = server::ConfigSources { file: args.config.clone(), ..server::ConfigSources::default() };
    // In a container, the environment names the bucket and holds the keys, or the file refers to it for them.
    let env: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let has_tiering_env = env.iter().any(|(name, _)| name.starts_with("RINGLOG_TIERING_"));
    let misspelled = refusals::variable_names(&env);
    let with_env = server::Config::load(&server::ConfigSources { env, ..sources.clone() });
    let config = server::Config::load(&sources)
        .or_else(|error| with_env.clone().map_err(|_| error))
        .map_err(server::StartError::from)?;
    let served = with_data(args, with_env.as_ref().unwrap_or(&config));

    let mut findings = findings(args, &config, &served);
    findings.extend(misspelled);
    findings.extend(refusals::findings(&served, &directories(args, &served)));
    match &with_env {
        Err(error) if has_tiering_env => findings.push(Finding {
            condition: "bucket",
            required: "valid settings".to_owned(),
            current: format!("not checked: {error}"),
            severity: Severity::Warning,
            passed: false,
            fix: "correct the settings in the environment",
        }),
        _ => findings.extend(bucket(&served)),
    }
    findings.extend(exposures(&config.broker).into_iter().map(|found| Finding {
        condition: "open port",
        required: found.lacks.to_owned(),
        current: found.port,
        severity: Severity::Warning,
        passed: false,
        fix: found.advice,
    }));
    if args.output.look().is_json() {
        let one = |f: &Finding| {
            json!({"condition": f.condition, "required": f.required, "current": f.current,
                "severity": f.severity.word(), "passed": f.passed, "fix": f.fix})
        };
        let all: Vec<_> = findings.iter().map(one).collect();
        print_json([("findings", all.into())]);
    } else {
        print!("{}", text(&findings));
    }
    let fatal = findings.iter().any(|f| !f.passed && f.severity == Severity::Fatal);
    Ok(if fatal { exit::PRECONDITION } else { 0 })
}

fn directories(args: &DoctorArgs, config: &server::Config) -> Vec<PathBuf> {
    let (mut all, broker) = (args.data.clone(), &config.broker);
    if broker.given("log.dirs").is_some_and(|given| given.origin != metadata::config::Origin::Default) {
        for dir in broker.log_dirs.iter().chain(&broker.metadata_dir).map(PathBuf::from) {
            if !all.contains(&dir) {
                all.push(dir);
            }
        }
    }
    if all.is_empty() { vec![text::default_dirs::data()] } else { all }
}

fn text(findings: &[Finding]) -> String {
    let row = |f: &Finding| {
        let passed = match (f.passed, f.severity) {
            (true, _) => paint(VerdictStyle::Good, "yes"),
            (false, Severity::Fatal) => paint(VerdictStyle::Bad, "NO"),
            (false, _) => paint(VerdictStyle::Doubtful, "NO"),
        };
        vec![
            f.condition.to_string(),
            f.required.clone(),
            f.current.clone(),
            f.severity.word().to_string(),
            passed,
        ]
    };
    let rows: Vec<Vec<String>> = findings.iter().map(row).collect();
    let mut out =
        painted_table(terminal_columns(), &["CONDITION", "REQUIRED", "CURRENT", "SEVERITY", "PASSED"], &rows);
    for failed in findings.iter().filter(|f| !f.passed && !f.fix.is_empty()) {
        let fix = format!("{}: {}", failed.condition, failed.fix);
        out.push_str(&format!("\n{}", folded(&fix, terminal_columns())));
    }
    if findings.iter().any(|f| !f.passed && !f.fix.is_empty()) {
        out.push('\n');
    }
    out
}

/// Returns the configuration that `ringlog serve` would have with the same `--data`.
fn with_data(args: &DoctorArgs, config: &server::Config) -> server::Config {
    let mut config = config.clone();
    if !args.data.is_empty() {
        config.broker.log_dirs = args.data.iter().map(|dir| dir.to_string_lossy().into_owned()).collect();
    }
    config
}

/// Checks the machine. `with_env` also has `--data` and the settings from the environment, as in `ringlog serve`.
fn findings(args: &DoctorArgs, config: &server::Config, with_env: &server::Config) -> Vec<Finding> {
    let line = |path: &str| fs::read_to_string(path).unwrap_or_default().trim().to_string();
    let uname = rustix::system::uname();
    let mut all = vec![kernel(&uname.release().to_string_lossy())];

    // Only in directories that the user named would a running broker be noticed, and be spared the probe.
    let may_probe = !args.data.is_empty() || args.config.is_some();
    let preflight = server::Preflight::run(with_env, may_probe);
    all.extend(limits::findings(with_env, &preflight));
    all.extend(preflight.iter().flat_map(|planned| shards::findings(&planned.shards, with_env.disk_limit)));
    for dir in directories(args, config) {
        // Do not require write access to the directories from `--config`, because they often belong to another user.
        all.extend(disk(&dir, args.config.is_none() || args.data.contains(&dir)));
        all.extend(owners::finding(&dir));
    }
    all.extend(stored_files(directories(args, config)));
    all.push(clocksource(&line("/sys/devices/system/clocksource/clocksource0/current_clocksource")));
    let governor = line("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor");
    if !governor.is_empty() {
        all.push(Finding {
            condition: "CPU governor",
            required: "performance".to_string(),
            passed: governor == "performance",
            current: governor,
            severity: Severity::Warning,
            fix: "cpupower frequency-set -g performance",
        });
    }
    all.push(Finding {
        condition: "fs.aio-max-nr",
        required: "not used".to_string(),
        current: line("/proc/sys/fs/aio-max-nr"),
        severity: Severity::Note,
        passed: true,
        fix: "",
    });
    all
}

/// Checks for missing or stale data files, as broker startup does. Returns `None` if no broker has used the
/// directories yet.
fn stored_files(mut dirs: Vec<PathBuf>) -> Option<Finding> {
    dirs.retain(|dir| crate::log::is_data_dir(dir));
    if dirs.is_empty() {
        return None;
    }
    let is_locked = |dir: &PathBuf| {
        fs::File::open(dir.join("lock"))
            .is_ok_and(|lock| flock(lock, FlockOperation::NonBlockingLockShared).is_err())
    };
    let checked = if dirs.iter().any(is_locked) {
        Err(anyhow::anyhow!("the broker is running"))
    } else {
        let list: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
        crate::log::missing_files(Path::new(&list.join(",")))
    };
    let (current, severity, fix) = match checked.as_deref() {
        Ok([]) => ("complete".to_owned(), Severity::Fatal, ""),
        Ok([only]) => (only.clone(), Severity::Fatal, DISCREPANCY_REMEDY),
        Ok([first, rest @ ..]) => {
            (format!("{first}, and {} more", rest.len()), Severity::Fatal, DISCREPANCY_REMEDY)
        }
        Err(error) => (format!("not checked: {error}"), Severity::Note, ""),
    };
    let passed = checked.is_ok_and(|found| found.is_empty());
    Some(Finding {
        condition: "stored files",
        required: "complete".to_owned(),
        current,
        severity,
        passed,
        fix,
    })
}

fn bucket_hazards(hazards: BucketHazards) -> Vec<Finding> {
    let mut all = Vec::new();
    all.extend(hazards.expiration.map(|rule| Finding {
        condition: "bucket lifecycle",
        required: "objects do not expire".to_owned(),
        current: rule,
        severity: Severity::Warning,
        passed: false,
        fix: "this lifecycle rule deletes the only copy of uploaded records; remove it, and set retention.ms instead",
    }));
    all.extend(hazards.is_versioned.then(|| Finding {
        condition: "bucket versioning",
        required: "disabled".to_owned(),
        current: "enabled".to_owned(),
        severity: Severity::Warning,
        passed: false,
        fix: "retention frees no space; suspend versioning, or make sure that a lifecycle rule removes noncurrent \
              versions and expired delete markers",
    }));
    all.extend(hazards.ignores_checksums.then(|| Finding {
        condition: "bucket checksums",
        required: "verified".to_owned(),
        current: "a wrong Content-MD5 was not detected".to_owned(),
        severity: Severity::Note,
        passed: false,
        fix: "the broker reads every upload back in full; a store that verifies checksums saves that traffic",
    }));
    all
}

/// Checks the bucket of tiered storage with a probe object. A broker starts without its bucket, so only invalid settings
/// are fatal.
fn bucket(config: &server::Config) -> Vec<Finding> {
    let finding = |current: String, severity, fix: &'static str| Finding {
        condition: "bucket",
        required: "write, read, list and delete".to_owned(),
        current,
        severity,
        passed: fix.is_empty(),
        fix,
    };
    let client = match server::open_bucket(config, 1) {
        Ok(Some(client)) => client,
        Ok(None) => return Vec::new(),
        Err(error) => {
            return vec![finding(error.to_string(), Severity::Fatal, "correct the tiering settings")];
        }
    };
    let is_directory = matches!(client.location(), BucketLocation::Directory(_));
    let probed = client.probe();
    let (current, fix) = match &probed {
        Ok(_) => (config.broker.tiering.url.clone().unwrap_or_default(), ""),
        Err(failure) => {
            let (action, fix) = match failure.step {
                ProbeStep::Write => (
                    "write",
                    "unless the error names a remedy, check tiering.url, tiering.endpoint and the credentials; some \
                     stores need AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true",
                ),
                ProbeStep::RangedRead => (
                    "read",
                    "unless the error names a remedy, allow s3:GetObject; the store must support range requests",
                ),
                ProbeStep::List => ("list", "allow s3:ListBucket; listings must include new objects at once"),
                ProbeStep::Delete => ("delete", "allow s3:DeleteObject and s3:ListBucket"),
            };
            let for_directory =
                "create or mount the directory of tiering.url, and let the broker's user write to it";
            (format!("cannot {action}: {}", failure.reason), if is_directory { for_directory } else { fix })
        }
    };
    let mut all = vec![finding(current, Severity::Warning, fix)];
    all.extend(bucket_hazards(probed.unwrap_or_default()));
    all.extend(server::ephemeral_bucket_place(client.location()).map(|place| Finding {
        condition: "bucket directory",
        required: "permanent".to_owned(),
        current: place,
        severity: Severity::Warning,
        passed: false,
        fix: "a reboot, or stopping the service or container, can delete the only copy of uploaded records; use an \
              s3:// URL or a permanent directory",
    }));
    all.extend((is_directory && config.broker.peers.is_some()).then(|| Finding {
        condition: "bucket in a cluster",
        required: "shared by all brokers".to_owned(),
        current: "a directory".to_owned(),
        severity: Severity::Warning,
        passed: false,
        fix: "use an s3:// URL, unless every broker mounts the same file system at this path",
    }));
    all
}

fn kernel(release: &str) -> Finding {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(|n| n.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    Finding {
        condition: "kernel",
        required: format!("{}.{} or later", KERNEL_MIN.0, KERNEL_MIN.1),
        current: release.to_string(),
        severity: Severity::Warning,
        passed: version >= KERNEL_MIN,
        fix: "install a newer kernel",
    }
}

fn disk(data: &Path, must_write: bool) -> Vec<Finding> {
    let dir = data.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
    let direct = probe_direct(dir);
    let free = statvfs(dir).map_or(0, |s| s.f_bavail.saturating_mul(s.f_frsize));
    let is_accessible =
        rustix::fs::access(dir, rustix::fs::Access::WRITE_OK) != Err(rustix::io::Errno::ACCESS);
    let mut all = vec![Finding {
        condition: "data directory",
        required: "write permission".to_string(),
        current: data.display().to_string(),
        severity: Severity::Warning,
        passed: is_accessible,
        fix: "run this command as the broker's user, or change the directory's owner",
    }];
    all.extend(Mount::of(dir).iter().flat_map(mount));
    if !is_accessible && !must_write {
        return all;
    }
    all.extend(direct.is_ok().then(|| fallocate(dir)));
    all.extend([
        Finding {
            condition: "O_DIRECT on the data directory",
            required: "supported".to_string(),
            current: match &direct {
                Ok(()) => "supported".to_string(),
                Err(e) => e.clone(),
            },
            severity: Severity::Fatal,
            passed: direct.is_ok(),
            fix: "choose a directory on ext4 or XFS with --data (not tmpfs, overlayfs or a network file \
             system)",
        },
        Finding {
            condition: "free disk space",
            required: units::bytes(DISK_BYTES_MIN),
            current: units::bytes(free),
            severity: Severity::Warning,
            passed: free >= DISK_BYTES_MIN,
            fix: "free some space, or choose another disk with --data",
        },
    ]);
    all
}

fn mount(mount: &Mount) -> Vec<Finding> {
    let finding = |condition, required: &str, current: &str, problem: Option<&'static str>| Finding {
        condition,
        required: required.to_string(),
        current: current.to_string(),
        severity: Severity::Warning,
        passed: problem.is_none(),
        fix: problem.unwrap_or_default(),
    };
    let options =
        mount.option_problems().map(|(option, fix)| finding("mount option", "not set", option, Some(fix)));
    [finding("file system", "local and durable", &mount.file_system, mount.type_problem())]
        .into_iter()
        .chain(options)
        .collect()
}

fn fallocate(dir: &Path) -> Finding {
    let passed = !lacks_fallocate(dir);
    Finding {
        condition: "fallocate",
        required: "supported".to_string(),
        current: if passed { "supported" } else { "refused" }.to_string(),
        severity: Severity::Fatal,
        passed,
        fix: "choose a directory on ext4 or XFS",
    }
}

/// Checks that `dir` supports direct I/O, by creating and removing a file.
fn probe_direct(dir: &Path) -> Result<(), String> {
    let path = dir.join(format!(".ringlog-doctor-{}", std::process::id()));
    let flags = OFlags::CREATE | OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
    let opened: Result<OwnedFd, _> = open(&path, flags, Mode::RUSR | Mode::WUSR);
    // The file may have been created even if the open failed.
    let _ = unlink(&path);
    opened.map(drop).map_err(|e| format!("refused ({e})"))
}

fn clocksource(current: &str) -> Finding {
    Finding {
        condition: "clock source",
        required: "tsc, kvm-clock or arch_sys_counter".to_string(),
        passed: matches!(current, "tsc" | "kvm-clock" | "arch_sys_counter" | ""),
        current: current.to_string(),
        severity: Severity::Warning,
        fix: "echo tsc > /sys/devices/system/clocksource/clocksource0/current_clocksource; other clock \
         sources need a system call for every clock read",
    }
}

#[cfg(test)]
mod tests {
    use super::limits::nofile;
    use super::*;

    #[test]
    fn checks_pass_and_fail_on_the_expected_inputs() {
        assert!(kernel("6.18.44-fc x86_64").passed && !kernel("5.4.0").passed && !kernel("").passed);
        assert!(nofile(Some(1 << 20), None).passed && !nofile(Some(1_024), None).passed);
        assert!(clocksource("tsc").passed && !clocksource("hpet").passed);
    }

    #[test]
    fn report_shows_fixes_only_for_failed_checks() {
        let shown = text(&[nofile(Some(1_024), None), kernel("6.1")]);
        assert!(shown.contains("NO") && shown.contains("open files: ulimit -n 65536"), "{shown}");
        assert!(!shown.contains("install a newer kernel"), "{shown}");
    }

    #[test]
    fn the_bucket_is_checked_only_if_one_is_configured() {
        let dir = tempfile::tempdir_in("/tmp").expect("a directory");
        let failed = |set: &[&str]| {
            let set = ["log.dirs=DIR-data"].iter().chain(set);
            let set = set.map(|setting| setting.replace("DIR", &dir.path().to_string_lossy())).collect();
            let config = server::Config::load(&server::ConfigSources { set, ..Default::default() });
            let findings = bucket(&config.expect("valid settings"));
            findings.iter().filter(|f| !f.passed).map(|f| f.condition).collect::<Vec<_>>()
        };
        assert!(failed(&[]).is_empty());
        assert_eq!(failed(&["tiering.url=file://DIR"]), ["bucket directory"]);
        assert_eq!(failed(&["tiering.url=file://DIR/missing"]), ["bucket", "bucket directory"]);
        assert_eq!(failed(&["tiering.url=file://DIR", "log.dirs=/proc/permanent"]), ["bucket"]);
        let cluster = ["controller.quorum.voters=1@a:1,2@b:1,3@c:1", "interbroker.listen=9094"];
        assert_eq!(
            failed(&["tiering.url=file://DIR", cluster[0], cluster[1]]),
            ["bucket directory", "bucket in a cluster"]
        );
        assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 0);
    }

    #[test]
    fn direct_io_probe_leaves_no_file() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("a directory on a disk");
        let _ = probe_direct(dir.path());
        assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 0);
    }
}
