//! Logs at startup why the broker does not use the fastest I/O backend. `ringlog bench` searches the log for the text
//! of this module's two warnings.

use runtime::executor::{Executor, RingKind, probe_io_uring};

use crate::config::Config;

pub(super) fn log<T>(config: &Config, cores: &[Executor<T>]) {
    match cores.first().map(|core| core.started().ring) {
        Some(RingKind::Epoll) => return log_epoll(config),
        Some(RingKind::Plain) => tracing::info!(
            "using io_uring without its newer features (plain rings): Linux is older than 5.19, or server.ring=plain is set"
        ),
        Some(RingKind::Glommio) => tracing::info!(
            "using the slower io_uring fallback (glommio's rings): Linux is older than 5.12, or server.ring=glommio is set"
        ),
        Some(RingKind::Own) | None => {}
    }
    if cores.iter().any(|core| !core.started().registered) {
        tracing::warn!(
            "the limit on locked memory is too low to register the I/O buffers, so disk I/O uses slightly more CPU; \
             raise it with `ulimit -l` to three times memory.pool_bytes"
        );
    }
}

fn log_epoll(config: &Config) {
    // Skip the io_uring probe if `server.ring` is set explicitly, because some seccomp filters kill a process that
    // calls io_uring.
    match config.is_ring_auto.then(probe_io_uring) {
        Some(Err(error)) => {
            tracing::warn!("falling back to epoll, which is slower but equally durable, because {error}")
        }
        _ => tracing::info!("using epoll instead of io_uring: server.ring=epoll is set"),
    }
}
