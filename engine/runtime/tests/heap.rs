//! Tests that an idle process returns freed heap memory to the OS. This is a separate binary, because it needs
//! mimalloc as the global allocator and a process without other tests.

use std::fs;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The amount of memory that stalled consumers can make one core hold.
const HELD_BYTES: usize = 128 << 20;

fn resident_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
    kib.unwrap().parse::<usize>().unwrap() * 1024
}

#[test]
fn idle_process_returns_freed_memory_to_the_os_periodically_or_immediately() {
    runtime::heap::start_purge_thread().unwrap();
    let before = resident_bytes();
    for answer_bytes in [1 << 20, 28 << 20] {
        let answers: Vec<Vec<u8>> = (0..HELD_BYTES / answer_bytes).map(|_| vec![7; answer_bytes]).collect();
        assert!(resident_bytes() > before + HELD_BYTES / 2);
        drop(answers);
        // From here on, the only allocations come from reading the resident size.
        let deadline = Instant::now() + Duration::from_secs(60);
        while resident_bytes() > before + HELD_BYTES / 8 {
            assert!(Instant::now() < deadline, "{} MiB stay resident", resident_bytes() >> 20);
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    // This setting cannot be undone, so it is tested last.
    runtime::heap::purge_immediately();
    let answer = vec![7_u8; HELD_BYTES];
    assert!(resident_bytes() > before + HELD_BYTES / 2);
    drop(answer);
    assert!(resident_bytes() < before + HELD_BYTES / 4, "{} MiB stay resident", resident_bytes() >> 20);
}
