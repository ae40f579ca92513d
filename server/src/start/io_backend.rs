//! Prepares the executors on the fastest I/O backend that all of them can use, and logs why it is not a faster one.

use engine::memory::MemoryPlan;
use runtime::executor::{self, Cpu, Executor, ExecutorSettings, IdleExecutor, RingKind, RingPlan};

use super::error::StartError;
use crate::config::Config;

type IdleCores = Vec<IdleExecutor<Result<(), String>>>;

pub(super) fn ring_plan(config: &Config, memory: &MemoryPlan) -> RingPlan {
    RingPlan::new(config.ring, memory.shards as usize, memory.per_shard(memory.pool))
}

/// Prepares one executor for each entry of `cpus`. If locked memory runs out, starts over with the smallest rings, and
/// then with epoll. Also returns the warning that was logged for that fallback.
///
/// # Errors
/// If an executor cannot start, and `server.ring` allows no backend that would help.
pub(super) fn prepare(
    config: &Config,
    memory: &MemoryPlan,
    cpus: &[Cpu],
) -> Result<(IdleCores, Option<String>), StartError> {
    let plan = ring_plan(config, memory);
    let attempt = |ring, plan: RingPlan| {
        executor::prepare_all(cpus.iter().enumerate().map(|(id, cpu)| ExecutorSettings {
            name: format!("core-{id}"),
            cpu: *cpu,
            pool_bytes: memory.per_shard(memory.pool),
            busy_poll: config.busy_poll,
            zero_copy: config.zero_copy,
            locked_send_bytes: plan.send_bytes(),
            ring,
            ring_entries: plan.entries,
            registers_pool: plan.registers_pools,
        }))
    };
    // Probe only for `auto`, because some seccomp filters kill a process that calls io_uring.
    let reason = match config.is_ring_auto.then(executor::probe_io_uring) {
        Some(Err(error)) if error.is_memory_short() => shortage(plan, cpus.len()),
        Some(Err(error)) => error.to_string(),
        _ => {
            let prepared = attempt(config.ring, plan).or_else(|error| {
                let can_shrink = error.is_memory_short() && plan != plan.smallest();
                if can_shrink { attempt(config.ring, plan.smallest()) } else { Err(error) }
            });
            match prepared {
                Err(error) if error.is_memory_short() => shortage(plan, cpus.len()),
                prepared => return Ok((prepared?, None)),
            }
        }
    };
    if !config.is_ring_auto {
        return Err(StartError::precondition(format!("{reason}, or set server.ring=epoll")));
    }
    let cores = attempt(RingKind::Epoll, plan)?;
    let warning = format!("falling back to epoll, which is slower but equally durable, because {reason}");
    tracing::warn!("{warning}");
    Ok((cores, Some(warning)))
}

fn shortage(plan: RingPlan, shards: usize) -> String {
    let limit = plan.limit.map(|bytes| format!(" of {} KiB", bytes / 1024)).unwrap_or_default();
    format!(
        "io_uring needs {} KiB of locked memory for {shards} {}, and less is free under the limit{limit} that all \
         processes of this user share: raise it with `ulimit -l` (systemd: LimitMEMLOCK, Docker: --ulimit memlock)",
        plan.bytes_needed() / 1024,
        if shards == 1 { "shard" } else { "shards" },
    )
}

pub(super) fn has_registered_buffers<T>(cores: &[Executor<T>]) -> bool {
    cores.iter().all(|core| core.started().registered)
}

/// Logs the slower modes that the running cores use.
pub(super) fn log<T>(config: &Config, memory: &MemoryPlan, cores: &[Executor<T>]) {
    match cores.first().map(|core| core.started().ring) {
        Some(RingKind::Epoll) if config.is_ring_auto => return,
        Some(RingKind::Epoll) => {
            tracing::info!("using epoll instead of io_uring: server.ring=epoll is set");
            return;
        }
        Some(RingKind::Plain) => tracing::info!(
            "using io_uring without its newer features (plain rings): Linux is older than 5.19, or server.ring=plain is set"
        ),
        Some(RingKind::Glommio) => tracing::info!(
            "using the slower io_uring fallback (glommio's rings): Linux is older than 5.12, or server.ring=glommio is set"
        ),
        Some(RingKind::Own) | None => {}
    }
    if !has_registered_buffers(cores) {
        tracing::warn!(
            "the limit on locked memory is too low to register the I/O buffers, so disk I/O uses slightly more CPU; \
             raise it with `ulimit -l` to {} KiB for each such broker of this user",
            ring_plan(config, memory).bytes_wanted() / 1024
        );
    }
}
