//! Tells tests whether this machine lets them splice.

use runtime::send::{SpliceUnavailable, probe_splice};

/// Returns whether sends can be spliced, and otherwise reports that the test checks less.
///
/// # Panics
/// If the machine's settings do not explain why they cannot.
pub(crate) fn can_check_splicing() -> bool {
    let Err(obstacle) = probe_splice() else { return true };

    let setting = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    let has_huge_pages =
        setting.is_ok_and(|text| !text.contains("[never]")) && rustix::param::page_size() == 4096;
    assert!(
        !has_huge_pages || matches!(obstacle, SpliceUnavailable::Denied(_)),
        "cannot splice: {obstacle:?}"
    );

    let test = std::thread::current();
    let line = format!("NOT CHECKED ({obstacle:?}): splicing in {}\n", test.name().unwrap_or_default());
    // The test runner would hide the output of `eprintln!`.
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("stderr is writable");
    false
}
