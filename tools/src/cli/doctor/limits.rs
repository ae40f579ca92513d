//! Checks memory, locked memory, open files and threads with the broker's own calculations, and predicts its I/O backend.

use runtime::executor::{IoUringUnavailable, RingKind, RingPlan, probe_io_uring};
use rustix::process::{Resource, getrlimit};
use server::{Config, Preflight, StartError, ThreadBudget};
use text::units;

use super::{Finding, Severity, splice};

/// The recommended file descriptor limit for connections and segments.
const NOFILE_WANTED: u64 = 65_536;

pub(super) fn findings(config: &Config, preflight: &Result<Preflight, StartError>) -> Vec<Finding> {
    let without_io_uring = if config.is_ring_auto { Severity::Warning } else { Severity::Fatal };
    let (mut all, mut backend) = (Vec::new(), config.ring);
    if config.is_ring_auto || config.ring != RingKind::Epoll {
        let error = probe_io_uring().err();
        all.push(io_uring(error, without_io_uring));
        if let Ok(Preflight { rings, .. }) = preflight
            && error.is_none_or(IoUringUnavailable::is_memory_short)
        {
            let rings_fit = error.is_none() && rings.smallest().rings_fit();
            all.extend(memlock(*rings, rings_fit, without_io_uring));
            if !rings_fit && config.is_ring_auto {
                backend = RingKind::Epoll;
            }
        }
    }

    let memory_plan = preflight.as_ref().ok().map(|preflight| &preflight.memory);
    let shard_cache_bytes = memory_plan.map(|plan| plan.per_shard(plan.cache.bytes_max()) as u64);
    let files_error = preflight.as_ref().ok().and_then(|preflight| preflight.open_files_error.as_ref());
    // The broker raises its soft limit to the hard limit.
    all.extend([
        io_backend(backend),
        splice::check(config.zero_copy, backend, shard_cache_bytes),
        memory(preflight),
        nofile(getrlimit(Resource::Nofile).maximum, files_error),
    ]);
    all.extend(preflight.iter().map(|preflight| threads(preflight.threads)));
    all
}

fn threads(budget: ThreadBudget) -> Finding {
    Finding {
        condition: "threads",
        required: format!("{} ({} to start)", budget.wanted, budget.needed),
        current: budget.limit.map_or("unlimited".to_string(), |limit| limit.to_string()),
        severity: if budget.allows(budget.needed) { Severity::Warning } else { Severity::Fatal },
        passed: budget.allows(budget.wanted),
        fix: ThreadBudget::REMEDY,
    }
}

fn io_uring(error: Option<IoUringUnavailable>, severity: Severity) -> Finding {
    Finding {
        condition: "io_uring",
        required: "allowed".to_string(),
        current: error.map_or("allowed".to_string(), |error| format!("refused (errno {})", error.errno)),
        severity,
        passed: error.is_none(),
        fix: error.map_or("", IoUringUnavailable::fix),
    }
}

fn io_backend(ring: RingKind) -> Finding {
    Finding {
        condition: "I/O backend",
        required: "io_uring or epoll".to_string(),
        current: ring.name().to_string(),
        severity: Severity::Note,
        passed: true,
        fix: "",
    }
}

fn memlock(rings: RingPlan, rings_fit: bool, severity: Severity) -> [Finding; 2] {
    let current = rings.limit.map_or("unlimited".to_string(), units::bytes);
    // Rings can fit into less, because not every kernel charges them.
    let needed = rings.bytes_needed().min(rings.limit.filter(|_| rings_fit).unwrap_or(u64::MAX));
    [
        Finding {
            condition: "memlock",
            required: units::bytes(needed),
            current: current.clone(),
            severity,
            passed: rings_fit,
            fix: "ulimit -l unlimited (systemd: LimitMEMLOCK=infinity); all processes of a user share the limit, \
                  including running brokers",
        },
        Finding {
            condition: "memlock for registered buffers",
            required: units::bytes(rings.bytes_wanted()),
            current,
            severity: Severity::Note,
            passed: rings.registers_pools,
            fix: "ulimit -l unlimited (systemd: LimitMEMLOCK=infinity); optional, because the broker also runs \
                  with unregistered buffers",
        },
    ]
}

fn memory(preflight: &Result<Preflight, StartError>) -> Finding {
    let (required, current) = match preflight {
        Ok(Preflight { memory_limit: limit, memory, .. }) => (
            format!("enough for {}", units::counted(memory.shards, "shard")),
            format!("{} ({})", units::bytes(limit.bytes), limit.source),
        ),
        Err(error) => ("enough for the settings".to_owned(), error.to_string()),
    };
    Finding {
        condition: "memory limit",
        required,
        current,
        severity: Severity::Fatal,
        passed: preflight.is_ok(),
        fix: "give the broker more memory, or lower server.shards or memory.pool_bytes",
    }
}

pub(super) fn nofile(limit: Option<u64>, startup_error: Option<&StartError>) -> Finding {
    let current = limit.map_or("unlimited".to_string(), |n| n.to_string());
    Finding {
        condition: "open files",
        required: NOFILE_WANTED.to_string(),
        current: startup_error.map_or(current, StartError::to_string),
        severity: if startup_error.is_some() { Severity::Fatal } else { Severity::Warning },
        passed: startup_error.is_none() && limit.is_none_or(|n| n >= NOFILE_WANTED),
        fix: "ulimit -n 65536 (systemd: LimitNOFILE=65536)",
    }
}
