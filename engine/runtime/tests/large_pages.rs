//! The memory that transfers use lies on large pages, and nothing else does.

use runtime::executor::{ExecutorSettings, RingKind, start};
use runtime::large_pages::filled_bytes;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// The first and the last of a region may be cut.
const CUT: usize = 2 * 2 * 1024 * 1024;

#[test]
fn a_pool_is_filled_with_large_pages_that_the_rest_of_the_process_may_not_have() {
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
