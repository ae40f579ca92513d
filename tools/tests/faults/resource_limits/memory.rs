//! Tests a broker in a 256 MiB memory cgroup (a `MemoryCgroup`), with clients that demand more memory than that.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::harness::directory;
use crate::process::{Process, serve};
use crate::resource_limits::SMALL;

/// Memory limit of the test cgroups, in bytes.
pub(crate) const LIMIT: u64 = 256 << 20;

/// A cgroup that limits memory or CPU time.
pub(crate) struct MemoryCgroup {
    dir: PathBuf,
    is_v2: bool,
}

impl MemoryCgroup {
    pub(crate) fn build(name: &str) -> MemoryCgroup {
        MemoryCgroup::with_limit(name, LIMIT)
    }

    pub(crate) fn with_limit(name: &str, limit: u64) -> MemoryCgroup {
        MemoryCgroup::try_build(name, limit).expect("this test needs root and a writable memory cgroup")
    }

    pub(crate) fn for_cpu(name: &str) -> MemoryCgroup {
        MemoryCgroup::create(name, "cpu").expect("this test needs root and a writable cpu cgroup")
    }

    pub(crate) fn limit_cpu(&self, quota_us: u32, period_us: u32) {
        let write = |file: &str, value: String| fs::write(self.dir.join(file), value).expect(file);
        if self.is_v2 {
            write("cpu.max", format!("{quota_us} {period_us}"));
        } else {
            write("cpu.cfs_period_us", period_us.to_string());
            write("cpu.cfs_quota_us", quota_us.to_string());
        }
    }

    /// Moves a running process into the cgroup.
    pub(crate) fn admit(&self, pid: u64) {
        fs::write(self.dir.join("cgroup.procs"), pid.to_string()).expect("the process is moved");
    }

    fn create(name: &str, controller: &str) -> Result<MemoryCgroup, String> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").map_err(|e| e.to_string())?;
        let of = |is: &dyn Fn(&str) -> bool| {
            let line = mounts.lines().find(|line| line.split_once(" - ").is_some_and(|(_, how)| is(how)))?;
            line.split(' ').nth(4).map(PathBuf::from)
        };
        let v1 = of(&|how| how.starts_with("cgroup ") && how.split(',').any(|option| option == controller));
        let (root, is_v2) = match (v1, of(&|how| how.starts_with("cgroup2 "))) {
            (Some(root), _) => (root, false),
            (None, Some(root)) => (root, true),
            (None, None) => return Err("no cgroup file system is mounted".to_owned()),
        };
        let dir = root.join(format!("ringlog-{name}-{}", std::process::id()));
        if is_v2 {
            fs::write(root.join("cgroup.subtree_control"), format!("+{controller}"))
                .map_err(|e| format!("{}: {e}", root.display()))?;
        }
        fs::create_dir(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        Ok(MemoryCgroup { dir, is_v2 })
    }

    fn try_build(name: &str, limit: u64) -> Result<MemoryCgroup, String> {
        let cage = MemoryCgroup::create(name, "memory")?;
        let is_v2 = cage.is_v2;
        let file = if is_v2 { "memory.max" } else { "memory.limit_in_bytes" };
        fs::write(cage.dir.join(file), limit.to_string()).map_err(|e| format!("{file}: {e}"))?;
        // Disable swap, if the machine has any, so that the limit is strict.
        let swap = if is_v2 { ("memory.swap.max", 0) } else { ("memory.memsw.limit_in_bytes", limit) };
        let _ = fs::write(cage.dir.join(swap.0), swap.1.to_string());
        Ok(cage)
    }

    /// Starts a broker inside the cgroup.
    #[track_caller]
    pub(crate) fn start(&self, data: &Path, set: &[&str]) -> Process {
        let mut command = Command::new("sh");
        let procs = self.dir.join("cgroup.procs");
        command.args(["-c", "echo $$ > \"$1\" && shift && exec \"$@\"", "sh"]).arg(procs);
        command.arg(env!("CARGO_BIN_EXE_ringlog")).args(serve(data, "0,1", set));
        Process::run(&mut command).expect("a broker")
    }

    /// Returns the bytes in use that the kernel cannot reclaim by dropping clean pages.
    pub(crate) fn used(&self) -> u64 {
        let text = fs::read_to_string(self.dir.join("memory.stat")).expect("counts");
        let of = |name: &str| -> u64 {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.map_or(0, |count| count.parse().expect("a number"))
        };
        if self.is_v2 {
            return of("anon") + of("kernel") + of("sock") - of("slab_reclaimable");
        }
        let kernel = fs::read_to_string(self.dir.join("memory.kmem.usage_in_bytes")).unwrap_or_default();
        of("rss") + kernel.trim().parse::<u64>().unwrap_or(0)
    }

    /// Returns the number of OOM kills in this cgroup.
    pub(crate) fn kills(&self) -> u64 {
        let file = if self.is_v2 { "memory.events" } else { "memory.oom_control" };
        let text = fs::read_to_string(self.dir.join(file)).expect("counts");
        let line = text.lines().find_map(|line| line.strip_prefix("oom_kill "));
        line.expect("a count").trim().parse().expect("a number")
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // A cgroup can be removed only after its last process has exited.
        for _ in 0..100 {
            if fs::remove_dir(&self.dir).is_ok() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn memory_is_sized_from_the_cgroup_limit_not_the_machine() {
    let cage = MemoryCgroup::build("sizes");
    let dir = directory();
    let data = dir.path().join("data");
    let process = cage.start(&data, &SMALL);
    let said = process.said();
    assert!(said.contains("the memory limit is 256 MiB"), "{said}");
    process.stop();
    let mut command = Command::new("sh");
    command.args(["-c", "echo $$ > \"$1\" && shift && exec \"$@\"", "sh"]).arg(cage.dir.join("cgroup.procs"));
    command.arg(env!("CARGO_BIN_EXE_ringlog")).args(serve(&data, "0,1", &["memory.pool_bytes=1073741824"]));
    let ended = Process::run(&mut command).err().expect("it does not start");
    assert_eq!(ended.status.code(), Some(3), "{}", ended.said);
    assert!(ended.said.contains("memory.pool_bytes is 1024 MiB"), "{}", ended.said);
}
