//! A process that has become quiet gives back what its heap held. It needs the allocator of the binary, and nobody beside it.

use std::fs;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// As much as readers that stop may make a core hold.
const HELD_BYTES: usize = 128 << 20;

fn resident_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
    kib.unwrap().parse::<usize>().unwrap() * 1024
}

#[test]
fn a_quiet_process_gives_back_what_was_freed_and_at_once_if_told_to() {
    runtime::heap::keep_lean().unwrap();
    let before = resident_bytes();
    for answer_bytes in [1 << 20, 28 << 20] {
        let answers: Vec<Vec<u8>> = (0..HELD_BYTES / answer_bytes).map(|_| vec![7; answer_bytes]).collect();
        assert!(resident_bytes() > before + HELD_BYTES / 2);
        drop(answers);
        // Nothing is allocated from here on but what reading the figure takes.
        let deadline = Instant::now() + Duration::from_secs(60);
        while resident_bytes() > before + HELD_BYTES / 8 {
            assert!(Instant::now() < deadline, "{} MiB stay resident", resident_bytes() >> 20);
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    // There is no way back from this, so it comes last.
    runtime::heap::give_back_at_once();
    let answer = vec![7_u8; HELD_BYTES];
    assert!(resident_bytes() > before + HELD_BYTES / 2);
    drop(answer);
    assert!(resident_bytes() < before + HELD_BYTES / 4, "{} MiB stay resident", resident_bytes() >> 20);
}
