//! Checks whether the broker can splice large fetches from its record cache.

use runtime::executor::{RingKind, ZeroCopyMode};
use runtime::send::{SpliceUnavailable, probe_splice};
use text::units;

use super::{Finding, Severity};

/// A shard's record cache needs at least one slab.
const CACHE_BYTES_MIN: u64 = 2 << 20;

/// Checks the settings, and then the host. `shard_cache_bytes` is `None` if the memory plan failed.
pub(super) fn check(mode: ZeroCopyMode, backend: RingKind, shard_cache_bytes: Option<u64>) -> Finding {
    // Do not probe in this case, because a seccomp filter may kill a process that calls vmsplice.
    if mode == ZeroCopyMode::Never {
        return Finding {
            required: "not used".to_owned(),
            ..finding("disabled by net.zero_copy=never", None)
        };
    }

    if backend == RingKind::Glommio {
        let fix = "this I/O backend copies every response; remove server.ring=glommio, or install Linux 5.12 or later";
        return finding("not supported by the I/O backend", Some(fix));
    }

    if let Some(bytes) = shard_cache_bytes
        && bytes < CACHE_BYTES_MIN
    {
        let fix = "fetches are spliced from the record cache, which needs at least 2 MiB per shard; give the broker \
                   more memory, or raise memory.cache_bytes";
        return finding(&format!("{} of record cache per shard", units::bytes(bytes)), Some(fix));
    }

    probed(probe_splice())
}

fn probed(result: Result<(), SpliceUnavailable>) -> Finding {
    let Err(reason) = result else { return finding("available", None) };

    match reason {
        SpliceUnavailable::Denied(error) => finding(
            &format!("refused: {error}"),
            Some(
                "large fetches use more CPU time; allow vmsplice and splice in the seccomp profile, as Ringlog's \
                 seccomp.json does",
            ),
        ),
        SpliceUnavailable::Copies => finding(
            "this kernel's vmsplice copies",
            Some("large fetches use more CPU time; no setting changes this, only another kernel does"),
        ),
        SpliceUnavailable::NoPipe(error) => finding(
            &format!("cannot create a 256 KiB pipe: {error}"),
            Some(
                "large fetches use more CPU time; each shard needs one such pipe, so raise fs.pipe-max-size, \
                 fs.pipe-user-pages-soft or the limit on open files",
            ),
        ),
        SpliceUnavailable::NoHugePages => finding(
            "no transparent huge pages",
            Some(
                "large fetches use more CPU time; echo madvise > /sys/kernel/mm/transparent_hugepage/enabled if it is \
                 set to never; otherwise memory is fragmented (sysctl vm.compact_memory=1), or the kernel's page size \
                 is not 4 KiB",
            ),
        ),
    }
}

/// The check passes if there is nothing to fix.
fn finding(current: &str, fix: Option<&'static str>) -> Finding {
    Finding {
        condition: "spliced fetches",
        required: "available".to_owned(),
        current: current.to_owned(),
        severity: Severity::Note,
        passed: fix.is_none(),
        fix: fix.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn each_failed_probe_has_its_reason_and_remedy() {
        assert!(probed(Ok(())).passed);

        let error = || io::Error::other("the cause");
        for (reason, current, fix) in [
            (SpliceUnavailable::Denied(error()), "refused: the cause", "seccomp profile"),
            (SpliceUnavailable::Copies, "vmsplice copies", "another kernel"),
            (SpliceUnavailable::NoPipe(error()), "pipe: the cause", "fs.pipe-user-pages-soft"),
            (SpliceUnavailable::NoHugePages, "huge pages", "transparent_hugepage/enabled"),
        ] {
            let found = probed(Err(reason));
            assert!(!found.passed && found.severity == Severity::Note, "{found:?}");
            assert!(found.current.contains(current) && found.fix.contains(fix), "{found:?}");
        }
    }

    #[test]
    fn settings_that_prevent_splicing_are_named() {
        let disabled = check(ZeroCopyMode::Never, RingKind::Own, Some(0));
        assert!(disabled.passed && disabled.current.contains("net.zero_copy=never"), "{disabled:?}");

        let glommio = check(ZeroCopyMode::Auto, RingKind::Glommio, None);
        assert!(!glommio.passed && glommio.fix.contains("server.ring=glommio"), "{glommio:?}");

        let uncached = check(ZeroCopyMode::Auto, RingKind::Epoll, Some(CACHE_BYTES_MIN - 1));
        assert!(!uncached.passed && uncached.fix.contains("memory.cache_bytes"), "{uncached:?}");
    }
}
