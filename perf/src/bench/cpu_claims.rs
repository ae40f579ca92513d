//! Chooses CPUs for the load generator and local brokers, avoiding CPUs that another benchmark uses. Each process
//! gets physical cores of its own if there are enough.
//!
//! A benchmark reserves (*claims*) a CPU by locking an empty file. The kernel releases the lock even if the process
//! is killed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{File, Permissions, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use deploy::topology::{CpuTopology, parse_cpus};
use load::cpus::usable_cpus;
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
    topology: CpuTopology,
    tried: RefCell<BTreeMap<usize, CpuClaim>>,
}

impl CpuClaims {
    pub(super) fn new() -> CpuClaims {
        CpuClaims {
            dir: LOCK_DIR.into(),
            usable: usable_cpus(),
            topology: CpuTopology::read(),
            tried: RefCell::default(),
        }
    }

    /// Chooses CPUs for `threads` load generator threads and, unless `--brokers` is given, for `nodes` local brokers.
    pub(super) fn place(&self, args: &BenchArgs, nodes: usize, threads: usize) -> CpuPlacement {
        if args.unpinned {
            return CpuPlacement::default();
        }
        // The CPUs of brokers and of other benchmarks.
        let mut occupied = parse_cpus(args.broker_cores.as_deref().unwrap_or_default());
        let (chosen, mut candidates): (Vec<usize>, Vec<usize>) =
            self.usable.iter().partition(|&&cpu| args.load_core == Some(cpu) || occupied.contains(&cpu));
        // CPUs that the user chose are used even if they are busy. Reserve them, so that later benchmarks avoid them.
        for cpu in chosen {
            self.claim(cpu);
        }
        let nodes = if args.is_local() && args.broker_cores.is_none() { nodes } else { 0 };
        let topology = &self.topology;
        // The generator uses the first core only as a last resort, because it handles most interrupts and a broker on
        // this machine probably runs on it. The same applies to all cores before `--load-core`.
        let first_core = self.usable.first().map_or(0, |cpu| topology.core(*cpu));
        let preferred_from = args.load_core.map_or(first_core + 1, |cpu| topology.core(cpu));
        let (mut generator, mut brokers) = (Vec::from_iter(args.load_core), Vec::new());
        while brokers.len() < nodes || generator.len() < threads {
            // Every process gets a core before the generator gets a second one.
            let for_broker =
                brokers.len() < nodes && (brokers.is_empty() || generator.len() >= threads.min(1));
            let cost = |cpu: &usize| {
                let (others, own) = (topology.sharing(*cpu, &occupied), topology.sharing(*cpu, &generator));
                if for_broker {
                    (others + own, false, own)
                } else {
                    (others, topology.core(*cpu) < preferred_from, own)
                }
            };
            let Some(cpu) = candidates.iter().copied().min_by_key(cost) else { break };
            candidates.retain(|other| *other != cpu);
            if !self.claim(cpu) {
                occupied.push(cpu);
            } else if for_broker {
                occupied.push(cpu);
                brokers.push(cpu);
            } else {
                generator.push(cpu);
            }
        }
        // With too few CPUs, brokers share one so that the generator can keep its schedule.
        while generator.len() < threads && brokers.len() > 1 {
            generator.extend(brokers.pop());
        }
        CpuPlacement { generator, brokers }
    }

    /// Returns the thread count for `--threads auto`, which is the number of free CPUs outside the physical cores
    /// of local brokers, but at most `useful`.
    pub(super) fn auto_threads(&self, args: &BenchArgs, nodes: usize, useful: usize) -> usize {
        let nodes = if args.is_local() && args.broker_cores.is_none() { nodes } else { 0 };
        // Unlike the affinity mask, this respects a container's CPU quota.
        let quota = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = quota.saturating_sub(nodes).min(useful).max(1);
        if args.unpinned {
            return threads;
        }
        let placed = self.place(args, nodes, threads);
        let brokers = args.broker_cores.as_deref().map_or_else(|| placed.brokers.clone(), parse_cpus);
        let separate = placed.generator.iter().filter(|cpu| self.topology.sharing(**cpu, &brokers) == 0);
        (separate.count() + placed.brokers.len()).saturating_sub(nodes).max(1)
    }

    /// Returns the CPUs that could not be reserved because another benchmark is using them.
    pub(super) fn busy(&self) -> Vec<usize> {
        let tried = self.tried.borrow();
        tried.iter().filter(|(_, claim)| matches!(claim, CpuClaim::Busy)).map(|(cpu, _)| *cpu).collect()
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
        CpuClaims {
            dir: dir.into(),
            usable: (0..cpus).collect(),
            topology: CpuTopology::default(),
            tried: RefCell::default(),
        }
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
    fn each_process_gets_its_own_physical_core_if_there_are_enough() {
        let (dir, local) = (tempfile::tempdir().unwrap(), BenchArgs::default());
        let smt = |dir: &Path, cores: &[usize]| CpuClaims {
            topology: CpuTopology(cores.iter().copied().enumerate().collect()),
            ..claims(dir, cores.len())
        };
        let (adjacent, split) = ([0, 0, 2, 2, 4, 4, 6, 6], [0, 1, 2, 3, 0, 1, 2, 3]);
        let [first, second] = [adjacent; 2].map(|cores| smt(dir.path(), &cores));
        assert_eq!(first.place(&local, 1, 1), on(&[0], &[2]));
        assert_eq!(second.place(&local, 1, 1), on(&[4], &[6]));
        let chosen = BenchArgs { broker_cores: Some("0,2".to_string()), ..BenchArgs::default() };
        for (cores, args, nodes, expected) in [
            (&adjacent[..], &local, 3, on(&[0, 4, 6], &[2, 3])),
            (&split[..], &local, 3, on(&[0, 2, 3], &[1, 5])),
            (&adjacent[..], &chosen, 1, on(&[], &[4, 6])),
            (&adjacent[..2], &local, 1, on(&[0], &[1])),
        ] {
            assert_eq!(smt(tempfile::tempdir().unwrap().path(), cores).place(args, nodes, 2), expected);
        }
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
