//! Measures the overhead of timing the stages of a request. It times one clock read, one recorded sample, and the
//! clock reads and samples for all stages of a produce. The baseline is parsing the smallest Produce request.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use server::runtime::{HistogramSnapshots, Stage, StageClocks, clock};

fn stage_clocks(c: &mut Criterion) {
    let clocks = StageClocks::default();
    let mut group = c.benchmark_group("stage_clocks");
    group.measurement_time(Duration::from_secs(2)).warm_up_time(Duration::from_millis(500));
    group.bench_function("look_at_the_clock", |b| b.iter(|| black_box(clock::monotonic())));
    let mut nanos = 1_000;
    group.bench_function("sample", |b| {
        b.iter(|| {
            // Vary the recorded durations as a real load does, so that the samples do not always hit the same cache
            // line.
            nanos = (nanos * 5 + 77) % 4_000_000;
            clocks.record_many(Stage::ProduceFlush, Duration::from_nanos(nanos), 1);
        });
    });
    group.bench_function("whole_produce_alone_in_its_frame", |b| {
        b.iter(|| {
            let received = clock::monotonic();
            let begun = clock::monotonic();
            clocks.record(Stage::ProduceParse, received, begun);
            let appended = clock::monotonic();
            clocks.record(Stage::ProduceAppend, begun, appended);
            let (sealed, written, durable) = (clock::monotonic(), clock::monotonic(), clock::monotonic());
            clocks.record(Stage::ProduceCommit, appended, sealed);
            clocks.record(Stage::ProduceJournal, sealed, written);
            clocks.record(Stage::ProduceFlush, written, durable);
            clocks.record_flush(4096);
            clocks.record_acks(1);
            let sent = clock::monotonic();
            clocks.record(Stage::ProduceAcknowledge, durable, sent);
            clocks.record(Stage::ProduceTotal, received, sent);
        });
    });
    let mut copy = HistogramSnapshots::default();
    group.bench_function("copy_for_the_admin_endpoint", |b| {
        b.iter(|| {
            for stage in [Stage::ProduceFlush, Stage::ProduceTotal] {
                clocks.record_many(stage, Duration::from_micros(200), 1);
            }
            clocks.with(|histograms| copy.copy_from(histograms));
        });
    });
    group.finish();
}

criterion_group!(benches, stage_clocks);
criterion_main!(benches);
