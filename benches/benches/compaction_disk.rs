//! Measures one core's compaction throughput on a real disk through the store, including both read passes, writing
//! the retained records and swapping the files. It uses 1 GiB of 1 KiB records with each fast codec, first over
//! 100,000 keys and then with unique keys, so that nothing is removed. All sizes are before compression.

use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use base::record::{BatchBuilder, Codec};
use base::{CoreId, LeaderEpoch, Now, PartitionKey, TopicId, WallMs};
use benches::{SeededRng, real_dir};
use futures_util::future::{join4, select};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use runtime::executor::{ExecutorSettings, sleep, start};
use runtime::{DiskSettings, RingDisk};
use sim_machine::recover;
use storage::partition::HostedPartition;
use storage::shard::{AppendError, Shard, ShardSettings};

/// Use the same allocator as the broker.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const LOG_BYTES: u64 = 1 << 30;
const BATCH_RECORDS: u64 = 60;
const VALUE_BYTES: usize = 1_000;
const TICK: Duration = Duration::from_millis(50);

fn now() -> Now {
    let wall = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    Now { wall: WallMs(wall.as_millis() as i64), mono: server::runtime::clock::monotonic() }
}

async fn run(dir: PathBuf, codec: Codec, keys: u64) {
    let disk = RingDisk::open(dir, DiskSettings::default()).await.expect("the directory");
    let key = PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index: 0 };
    let settings = TopicSettings {
        cleanup: Cleanup::Compact,
        segment_bytes: 64 << 20,
        min_cleanable_dirty_ppm: 0,
        ..TopicSettings::default()
    };
    let hosted = HostedPartition {
        topic_name: "test".to_owned(),
        key,
        core: CoreId(0),
        leader_epoch: LeaderEpoch(0),
        settings,
    };
    let mut recovered = recover(&disk, &[hosted], 1, now()).await.expect("recovered");
    let shard = recovered.cores.remove(0).open(ShardSettings::default(), now()).await.expect("open");
    let cleaner = |enabled| {
        let backoff = Duration::from_secs(1);
        shard.cleaner().set_cleaner(CleanerSettings { enabled, backoff, ..CleanerSettings::default() });
    };
    cleaner(false);
    let (commits, writer, clean, clock) = (shard.clone(), shard.clone(), shard.clone(), shard.clone());
    let ticks = async {
        loop {
            sleep(TICK).await;
            clock.tick(now());
        }
    };
    let jobs =
        join4(commits.committer().run_commits(), writer.run_writer(), clean.cleaner().run_cleaner(), ticks);
    select(pin!(jobs), pin!(measure(&shard, key, codec, keys, &cleaner))).await;
}

async fn measure(
    shard: &Shard<RingDisk>,
    key: PartitionKey,
    codec: Codec,
    keys: u64,
    cleaner: &impl Fn(bool),
) {
    let (mut chance, mut value) = (SeededRng::new(1), vec![0; VALUE_BYTES]);
    let (mut ticket, mut plain) = (None, 0);
    while plain < LOG_BYTES {
        let mut builder = BatchBuilder::new(codec);
        for _ in 0..BATCH_RECORDS {
            chance.fill(&mut value);
            builder.push(now().wall.0, Some(&chance.below(keys).to_be_bytes()), Some(&value), &[]);
        }
        plain += builder.bytes() as u64;
        let batch = builder.finish();
        loop {
            match shard.append(now(), key, &batch) {
                Ok(appended) => break ticket = Some(appended.ticket),
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(error) => panic!("{error}"),
            }
        }
    }
    shard.until_durable(ticket.expect("something was written")).await.expect("durable");
    let before = shard.table().log_bytes(key).expect("hosted");
    cleaner(true);
    let (began, busy) = (Instant::now(), cpu());
    while shard.stats().compactions == 0 {
        sleep(Duration::from_millis(5)).await;
    }
    let (took, busy) = (began.elapsed().as_secs_f64(), cpu() - busy);
    let stats = shard.stats();
    let mb = |bytes: u64| bytes as f64 / 1e6;
    // Compaction skips the active segment and reads every other segment twice. Half of the bytes read is therefore
    // the amount that was compacted.
    let share = stats.compaction_bytes_read as f64 / 2.0 / before as f64;
    let compacted = mb(plain) * share;
    println!(
        "{:<6}{keys:>14} keys: {compacted:.0} MB in {took:.2} s, {:.0} MB/s, {:.0} MB per CPU second; {:.0} MB on disk, \
         read {:.0} MB, wrote {:.0} MB, {} records dropped, {:.0} MB left",
        format!("{codec:?}"),
        compacted / took,
        compacted / busy,
        mb(before),
        mb(stats.compaction_bytes_read),
        mb(stats.compaction_bytes_written),
        stats.compaction_records_dropped,
        mb(shard.table().log_bytes(key).expect("hosted")),
    );
    shard.close(now()).await.expect("closed");
}

/// Returns this thread's CPU time in seconds.
fn cpu() -> f64 {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    spent.tv_sec as f64 + spent.tv_nsec as f64 / 1e9
}

fn main() {
    let runs = [
        (Codec::None, 100_000),
        (Codec::Lz4, 100_000),
        (Codec::Zstd, 100_000),
        (Codec::None, 1 << 40),
        (Codec::Lz4, 1 << 40),
        (Codec::Zstd, 1 << 40),
    ];
    for (codec, keys) in runs {
        let dir = real_dir();
        let path = dir.path().to_owned();
        start(ExecutorSettings::default(), move || run(path, codec, keys))
            .expect("io_uring")
            .join()
            .expect("it ends");
    }
}
