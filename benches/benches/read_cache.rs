//! What does it cost producers that a reader's pages are kept: in the page cache, or in a pool that grows? A core commits 4 KiB a
//! thousand times a second, beside a reader that takes the same 200 MB/s in each way. All threads share one CPU.

use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use base::io::{BLOCK, Disk, IO_BYTES_MAX};
use benches::on_core::{self, commit, cpu_time, quantile_us, stay_on_one_cpu, written};
use benches::real_dir;
use futures_util::future::{join, join_all};
use runtime::executor::{RingKind, sleep};
use runtime::{Chunk, File, RingDisk};
use rustix::fs::{Advice, fadvise};

/// As the broker has it.
#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

const ROUNDS: usize = 15;
const COMMITS: u32 = 1000;
const COMMIT_PERIOD: Duration = Duration::from_millis(1);

/// A reader asks for so many pages at once, each so long: no multiple of the commits' period.
const ANSWER_PAGES: u32 = 4;
const ANSWER_PERIOD: Duration = Duration::from_micros(5243);
const ANSWERS: u32 = 190;

const SEGMENT_BYTES: u64 = (ANSWERS * ANSWER_PAGES) as u64 * IO_BYTES_MAX as u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Direct,
    FillsPageCache,
    FromPageCache,
    /// Direct reads into new memory, which is kept.
    GrowsPool,
    FromPool,
}

/// Each that reads from a cache follows the one that fills it.
const WAYS: [Way; 5] = [Way::Direct, Way::FillsPageCache, Way::FromPageCache, Way::GrowsPool, Way::FromPool];

struct Core {
    disk: RingDisk,
    journal: File,
    segment: File,
    pool: Vec<Chunk>,
}

/// Waits for the planned time of a step. That time.
async fn planned(first: Instant, period: Duration, step: u32) -> Instant {
    let due = first + period * step;
    sleep(due.saturating_duration_since(Instant::now())).await;
    due
}

impl Core {
    async fn page(&self, way: Way, number: u32) -> Chunk {
        let (disk, at) = (&self.disk, u64::from(number) * IO_BYTES_MAX as u64);
        let read = match way {
            Way::Direct => disk.read(&self.segment, at, IO_BYTES_MAX).await,
            Way::FillsPageCache | Way::FromPageCache => {
                disk.read_cached(&self.segment, at, IO_BYTES_MAX).await
            }
            Way::GrowsPool => disk.read_beside(&self.segment, &[(at, IO_BYTES_MAX)]).await.remove(0),
            Way::FromPool => Ok(self.pool[number as usize].clone()),
        };
        let page = read.expect("read");
        disk.give_way().await;
        std::hint::black_box(crc32c::crc32c(&page));
        page
    }

    /// The commits' p50 and p99 in µs, the core's CPU time in ms, and the reader's MB/s.
    async fn round(&mut self, way: Way) -> [f64; 4] {
        let (first, before) = (Instant::now(), cpu_time());
        let commits = async {
            let mut waits = Vec::new();
            for step in 0..COMMITS {
                let due = planned(first, COMMIT_PERIOD, step).await;
                commit(&self.disk, &self.journal, u64::from(step) * BLOCK as u64, BLOCK).await;
                waits.push(due.elapsed());
            }
            waits
        };
        let reads = async {
            let mut kept = Vec::new();
            for step in 0..ANSWERS {
                planned(first, ANSWER_PERIOD, step).await;
                let pages = (0..ANSWER_PAGES).map(|page| self.page(way, step * ANSWER_PAGES + page));
                kept.extend(join_all(pages).await.into_iter().filter(|_| way == Way::GrowsPool));
            }
            (kept, SEGMENT_BYTES as f64 / 1e6 / first.elapsed().as_secs_f64())
        };
        let (waits, (kept, mb_per_s)) = join(commits, reads).await;
        let cpu_ms = (cpu_time() - before).as_secs_f64() * 1e3;
        self.pool.extend(kept);
        [quantile_us(waits.iter().copied(), 0.5), quantile_us(waits, 0.99), cpu_ms, mb_per_s]
    }

    /// Gives both caches back. The core's time for the pool, in ms; the kernel takes the page cache without asking it.
    fn shrink(&mut self, segment: &Path) -> f64 {
        let file = std::fs::File::open(segment).expect("the segment");
        fadvise(file.as_fd(), 0, None, Advice::DontNeed).expect("clean pages go");
        let before = cpu_time();
        self.pool.clear();
        (cpu_time() - before).as_secs_f64() * 1e3
    }
}

/// The median, and between what the middle half lies.
fn spread(values: impl Iterator<Item = f64>) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let [low, middle, high] = [1, 2, 3].map(|quarters| values[values.len() * quarters / 4]);
    format!("{middle:.2} ({low:.2} to {high:.2})")
}

fn main() {
    // Else the pool would shrink into the allocator, and grow from there.
    runtime::heap::give_back_at_once();
    let (cpu, dir) = (stay_on_one_cpu(), real_dir());
    let path = dir.path().join("segment");
    let rounds = on_core::run(cpu, RingKind::of_kernel(), dir.path(), |disk| async move {
        let journal = written(&disk, "journal", 8 << 20).await;
        let segment = written(&disk, "segment", SEGMENT_BYTES).await;
        let (mut core, mut rounds) = (Core { disk, journal, segment, pool: Vec::new() }, Vec::new());
        for _ in 0..ROUNDS {
            let mut ways = Vec::new();
            for way in WAYS {
                ways.push(core.round(way).await);
            }
            rounds.push((ways, core.shrink(&path)));
        }
        rounds
    });
    println!("medians of {ROUNDS} rounds, with their middle half");
    for (figure, name) in
        ["commits' p50, µs", "commits' p99, µs", "the core's CPU time, ms", "read, MB/s"].iter().enumerate()
    {
        println!("{name}: Direct {}", spread(rounds.iter().map(|(ways, _)| ways[0][figure])));
        for (index, way) in WAYS.iter().enumerate().skip(1) {
            let ratios = rounds.iter().map(|(ways, _)| ways[index][figure] / ways[0][figure]);
            println!("  ratio {way:?} / Direct: {}", spread(ratios));
        }
    }
    println!(
        "the pool shrinks by {} MB in {} ms of the core",
        SEGMENT_BYTES / 1_000_000,
        spread(rounds.iter().map(|(_, ms)| *ms))
    );
}
