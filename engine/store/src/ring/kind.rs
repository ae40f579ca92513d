//! Whose ring a core waits on. It is chosen once, when the core starts.

use io_uring::IoUring;

/// What carries a core's transfers, flushes, sockets and timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingKind {
    /// A ring of its own, with all that the kernel has for one thread alone. Before Linux 5.19 that is a plain one.
    Own,
    /// A ring of its own that asks nothing of the kernel that Linux 5.8 has not.
    Plain,
    /// glommio's rings, by way of its scheduler: more calls of the kernel for each request.
    Glommio,
}

impl RingKind {
    /// All of them.
    pub const ALL: [RingKind; 3] = [RingKind::Own, RingKind::Plain, RingKind::Glommio];

    /// What this kernel gets. Before Linux 5.12 io_uring did its blocking work in another way, and glommio was made for that one.
    /// The kernel is asked and not its version: late releases of 5.10 have the newer io_uring.
    #[must_use]
    pub fn of_kernel() -> RingKind {
        match IoUring::new(1) {
            Ok(ring) if !ring.params().is_feature_native_workers() => RingKind::Glommio,
            // Without any ring the start says why.
            _ => RingKind::Own,
        }
    }
}
