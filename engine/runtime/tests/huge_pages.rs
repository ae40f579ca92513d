//! Tests that the buffer pool uses huge pages, while they stay disabled for the rest of the process.

use runtime::executor::{ExecutorSettings, RingKind, start};
use runtime::huge_pages::filled_bytes;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// The tolerance for the partial huge pages at the start and end of a region.
const CUT: usize = 2 * 2 * 1024 * 1024;

#[test]
fn pool_uses_huge_pages_while_they_stay_disabled_for_the_process() {
    disable_transparent_huge_pages(true).unwrap();
    for ring in RingKind::available() {
        let settings = ExecutorSettings { ring, ..ExecutorSettings::default() };
        let (pool_bytes, before) = (settings.pool_bytes, filled_bytes());
        let filled = start(settings, || async { filled_bytes() }).unwrap().join().unwrap() - before;
        assert!(
            (pool_bytes - CUT..=pool_bytes + CUT).contains(&filled),
            "{ring:?}: {filled} of {pool_bytes} bytes"
        );
    }
    assert!(transparent_huge_pages_are_disabled().unwrap(), "it is forbidden again");
}
