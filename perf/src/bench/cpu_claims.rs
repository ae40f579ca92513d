//! Chooses CPUs for the load generator and local brokers, avoiding those that another benchmark uses.
//!
//! A claim is a lock on an empty file, so the kernel releases it even if the process is killed.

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
    /// Up to one CPU for each local broker. Empty if the user chose them or none is free.
    pub(super) brokers: Vec<usize>,
}

#[derive(Debug)]
enum CpuClaim {
    /// This process has claimed the CPU. There is no lock if the lock file cannot be opened.
    Held {
        _lock: Option<File>,
    },
    Busy,
}

/// The claims of one command. Each CPU is tried only once, so all runs of a series get the same placement.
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

    /// Places `threads` generator threads and, unless `--brokers` is given, `nodes` brokers.
    pub(super) fn place(&self, args: &BenchArgs, nodes: usize, threads: usize) -> CpuPlacement {
        if args.unpinned {
            return CpuPlacement::default();
        }
        let chosen = listed(args.broker_cores.as_deref().unwrap_or_default());
        let (chosen, mut candidates): (Vec<usize>, Vec<usize>) = self
            .usable
            .iter()
            .partition(|&&cpu| args.load_core == Some(cpu) || chosen.contains(&(cpu as u32)));
        // The user's choice applies even if it is busy. The claim keeps later benchmarks away.
        for cpu in chosen {
            self.claim(cpu);
        }
        let nodes = if args.brokers.is_empty() && args.broker_cores.is_none() { nodes } else { 0 };
        let mut brokers = self.take(&mut candidates, nodes.min(1));
        // The first CPU comes last: it handles most interrupts, and a broker on this machine probably uses it.
        let first = args.load_core.or(self.usable.first().copied());
        candidates.sort_by_key(|&cpu| Some(cpu) <= first);
        let mut generator = Vec::from_iter(args.load_core);
        generator.extend(self.take(&mut candidates, threads.saturating_sub(generator.len())));
        brokers.extend(self.take(&mut candidates, nodes.saturating_sub(1)));
        CpuPlacement { generator, brokers }
    }

    /// The thread count of `--threads auto`: the free CPUs that local brokers do not need, up to `useful`.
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

    /// The CPUs that were wanted but belong to another benchmark.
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
