//! Chooses CPUs for the load generator and local brokers, avoiding CPUs that another benchmark uses.
//!
//! A benchmark reserves (*claims*) a CPU by locking an empty file. The kernel releases the lock even if the process
//! is killed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{File, Permissions, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use load::cpus::{listed, usable_cpus};
use rustix::fs::{Mode, OFlags};

use super::BenchArgs;

/// The directory of the lock files. It is not `$TMPDIR`, because all users and network namespaces of a machine must
/// see the same files.
const LOCK_DIR: &str = "/tmp";

/// The CPUs of one run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CpuPlacement {
    /// Up to one CPU for each generator thread.
    pub(super) generator: Vec<usize>,
    /// Up to one CPU for each local broker. Empty if the user chose the brokers' CPUs, or if no CPU is free.
    pub(super) brokers: Vec<usize>,
}

#[derive(Debug)]
enum CpuClaim {
    /// This process has reserved the CPU. `_lock` is `None` if the CPU's lock file could not be opened.
    Held {
        _lock: Option<File>,
    },
    Busy,
}

/// The CPUs that one benchmark command has tried to reserve. Each CPU is tried only once, so all runs of the command
/// use the same CPUs.
#[derive(Debug)]
pub(super) struct CpuClaims {
    dir: PathBuf,
    usable: Vec<usize>,
    tried: RefCell<BTreeMap<usize, CpuClaim>>,
}

impl CpuClaims {
    pub(super) fn new() -> CpuClaims {
        CpuClaims { dir: LOCK_DIR.into(), usable: usable_cpus(), tried: RefCell::default() }
    }

    /// Chooses CPUs for `threads` load generator threads and, unless `--brokers` is given, for `nodes` local brokers.
    pub(super) fn place(&self, args: &BenchArgs, nodes: usize, threads: usize) -> CpuPlacement {
        if args.unpinned {
            return CpuPlacement::default();
        }
        let chosen = listed(args.broker_cores.as_deref().unwrap_or_default());
        let (chosen, mut candidates): (Vec<usize>, Vec<usize>) = self
            .usable
            .iter()
            .partition(|&&cpu| args.load_core == Some(cpu) || chosen.contains(&(cpu as u32)));
        // CPUs that the user chose are used even if they are busy. Reserve them, so that later benchmarks avoid them.
        for cpu in chosen {
            self.claim(cpu);
        }
        let nodes = if args.brokers.is_empty() && args.broker_cores.is_none() { nodes } else { 0 };
        let mut brokers = self.take(&mut candidates, nodes.min(1));
        // Use the first CPU only as a last resort, because it handles most interrupts and a broker on this machine
        // probably runs on it.
        let first = args.load_core.or(self.usable.first().copied());
        candidates.sort_by_key(|&cpu| Some(cpu) <= first);
        let mut generator = Vec::from_iter(args.load_core);
        generator.extend(self.take(&mut candidates, threads.saturating_sub(generator.len())));
        brokers.extend(self.take(&mut candidates, nodes.saturating_sub(1)));
        CpuPlacement { generator, brokers }
    }

    /// Returns the thread count for `--threads auto`, which is the number of free CPUs that local brokers do not
    /// need, but at most `useful`.
    pub(super) fn auto_threads(&self, args: &BenchArgs, nodes: usize, useful: usize) -> usize {
        let nodes = if args.brokers.is_empty() && args.broker_cores.is_none() { nodes } else { 0 };
        // Unlike the affinity mask, this respects a container's CPU quota.
        let quota = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = quota.saturating_sub(nodes).min(useful).max(1);
        if args.unpinned {
            return threads;
        }
        let placed = self.place(args, nodes, threads);
        (placed.generator.len() + placed.brokers.len()).saturating_sub(nodes).max(1)
    }

    /// Returns the CPUs that could not be reserved because another benchmark is using them.
    pub(super) fn busy(&self) -> Vec<usize> {
        let tried = self.tried.borrow();
        tried.iter().filter(|(_, claim)| matches!(claim, CpuClaim::Busy)).map(|(cpu, _)| *cpu).collect()
    }

    fn take(&self, candidates: &mut Vec<usize>, count: usize) -> Vec<usize> {
        candidates.extract_if(.., |cpu| self.claim(*cpu)).take(count).collect()
    }

    fn claim(&self, cpu: usize) -> bool {
        let lock = || match open_lock(&self.dir.join(format!(".ringlog-cpu-{cpu}.lock"))) {
            Some(file) if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) => CpuClaim::Busy,
            file => CpuClaim::Held { _lock: file },
        };
        matches!(self.tried.borrow_mut().entry(cpu).or_insert_with(lock), CpuClaim::Held { .. })
    }
}

/// Opens a lock file. It may belong to another user, so it is never written and a symbolic link is not followed.
fn open_lock(path: &Path) -> Option<File> {
    let _ = File::create_new(path).and_then(|file| file.set_permissions(Permissions::from_mode(0o444)));
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).ok().map(File::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(dir: &Path, cpus: usize) -> CpuClaims {
        CpuClaims { dir: dir.into(), usable: (0..cpus).collect(), tried: RefCell::default() }
    }

    fn on(brokers: &[usize], generator: &[usize]) -> CpuPlacement {
        CpuPlacement { brokers: brokers.to_vec(), generator: generator.to_vec() }
    }

    #[test]
    fn concurrent_benchmarks_get_disjoint_cpus() {
        let (dir, local) = (tempfile::tempdir().unwrap(), BenchArgs::default());
        let [first, second, third] = [5; 3].map(|cpus| claims(dir.path(), cpus));
        assert_eq!(first.place(&local, 1, 1), on(&[0], &[1]));
        assert_eq!(second.place(&local, 1, 2), on(&[2], &[3, 4]));
        assert_eq!(third.place(&local, 1, 1), on(&[], &[]));
        assert_eq!((third.auto_threads(&local, 1, 8), second.busy()), (1, vec![0, 1]));
        drop(first);
        assert_eq!(second.place(&local, 1, 2), on(&[2], &[3, 4]), "a series keeps its CPUs");
    }

    #[test]
    fn brokers_and_generator_avoid_each_other() {
        let local = BenchArgs::default;
        let external = || BenchArgs { brokers: vec!["h:1".to_string()], ..local() };
        for (args, nodes, threads, expected) in [
            (local(), 3, 1, on(&[0, 2, 3], &[1])),
            (external(), 1, 4, on(&[], &[1, 2, 3, 0])),
            (BenchArgs { load_core: Some(2), ..local() }, 1, 2, on(&[0], &[2, 3])),
            (BenchArgs { broker_cores: Some("0-1".to_string()), ..local() }, 1, 1, on(&[], &[2])),
            (BenchArgs { unpinned: true, ..local() }, 1, 1, on(&[], &[])),
        ] {
            assert_eq!(claims(tempfile::tempdir().unwrap().path(), 4).place(&args, nodes, threads), expected);
        }
    }
}
