//! Event counters of the current thread's executor and its sockets.

use std::cell::Cell;

macro_rules! counters {
    ($($variant:ident, $name:literal: $doc:literal,)*) => {
        /// An event that each executor counts.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum IoCounter {
            $(#[doc = $doc] $variant,)*
        }

        const ALL: &[(IoCounter, &str, &str)] = &[$((IoCounter::$variant, $name, $doc),)*];
    };
}

counters! {
    Wakeups, "core_wakeups": "Times the shard resumed after waiting on its ring. Not counted on glommio's rings.",
    RemoteWakeups, "core_remote_wakeups": "Wake-up signals that the shard received from other threads.",
    SocketPolls, "socket_polls": "Times the shard asked the kernel to watch a socket. Not counted on glommio's rings.",
    SocketBytesCopied, "socket_copied_bytes": "Bytes copied into client and inter-broker sockets by plain sends.",
    ZeroCopyBytes, "zero_copy_bytes": "Bytes passed to sockets by zero-copy sends.",
    ZeroCopyBytesCopied, "zero_copy_copied_bytes": "Bytes of zero-copy sends that the kernel copied anyway, as it does on loopback.",
    ZeroCopyBytesSpliced, "zero_copy_spliced_bytes": "Bytes of zero-copy sends that were spliced from the record cache.",
    SpliceLimitHits, "splice_limit_hits": "Send attempts that skipped splicing because the connection, or all connections together, held too much of the record cache.",
    SlabRenewals, "cache_slab_renewals": "Slabs of the record cache that got new pages because they had been spliced.",
    ZeroCopyLimitHits, "zero_copy_limit_hits": "Send attempts that skipped zero-copy because the connection or shard had pinned too much memory.",
    ZeroCopyMemoryErrors, "zero_copy_memory_errors": "Zero-copy sends that fell back to copying for lack of locked or socket memory.",
    ZeroCopyUnsupported, "zero_copy_unsupported": "Connections that fell back to copying because the kernel rejected zero-copy sends.",
}

thread_local! {
    static VALUES: [Cell<u64>; ALL.len()] = const { [const { Cell::new(0) }; ALL.len()] };
}

impl IoCounter {
    /// Adds `n` to this thread's value.
    pub fn add(self, n: usize) {
        VALUES.with(|values| values[self as usize].update(|value| value.wrapping_add(n as u64)));
    }

    /// Returns this thread's value.
    #[must_use]
    pub fn get(self) -> u64 {
        VALUES.with(|values| values[self as usize].get())
    }

    /// Returns the metric name, description and value of every counter on this thread.
    pub fn all() -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        ALL.iter().map(|&(counter, name, doc)| (name, doc, counter.get()))
    }
}
