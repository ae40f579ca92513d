//! Chooses the loads that warm up a broker after its start.
//!
//! The measured loads run first, so that a JVM has seen their code paths before it optimises. It compiles a method
//! after a number of calls, so the rest of the time goes to small requests at the maximum rate.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use load::plan::{Mode, Pace};

use super::args::texts;
use super::comparison::ComparisonPlan;
use super::flags;
use super::loads::BrokerLoad;
use crate::bench::experiment::warm_up::STEP_MIN;
use crate::bench::quantity::DurationArg;

/// A slow load is sped up to the lower of these rates, or it would make too few calls for the JVM to compile them.
const REHEARSAL_RECORDS_PER_S: f64 = 5_000.0;
const REHEARSAL_BYTES_PER_S: f64 = 5e6;

const SATURATING_WORKLOAD: &str = "durable-16p";

/// The most that one warm-up run writes, and preloads.
const BYTES_MAX: u64 = 8 << 30;
const PRELOAD_BYTES_MAX: u64 = 64 << 20;

/// The number of steps whose throughput is averaged, because single steps of a warm JVM can differ by a quarter.
pub(super) const WINDOW_STEPS: usize = 3;

/// Returns whether the last window of steps was at most `tolerance` faster than the window before it. Fewer steps
/// prove nothing, because a cold JVM's throughput also pauses. A warm-up of two minutes has enough.
pub(super) fn has_stopped_rising(mb_per_s: &[f64], tolerance: f64) -> bool {
    let mut sums = mb_per_s.rchunks_exact(WINDOW_STEPS).map(|window| window.iter().sum::<f64>());
    let (Some(last), Some(before)) = (sums.next(), sums.next()) else { return false };
    last > 0.0 && last <= (1.0 + tolerance) * before
}

/// Returns shortened copies of the distinct `loads`, as many as fit into `time`.
pub(super) fn rehearsals(loads: &[&BrokerLoad], time: Duration) -> Vec<BrokerLoad> {
    let mut seen = BTreeSet::new();
    let distinct = loads.iter().filter(|load| load.warm && seen.insert(&load.identity));
    let chosen: Vec<_> = distinct.take(time.div_duration_f64(STEP_MIN) as usize).collect();
    let shorten = |load: &BrokerLoad| {
        let mut flags = flags::without(&load.flags, &["warmup-tolerance", "floors", "share-of-limit"]);
        if load.plan.preload_bytes > PRELOAD_BYTES_MAX {
            flags = flags::merged(&flags, &[format!("--preload={PRELOAD_BYTES_MAX}")]);
        }
        let rate = REHEARSAL_RECORDS_PER_S.min(REHEARSAL_BYTES_PER_S / load.plan.record_bytes_mean()).ceil();
        // A broker that flushes each batch may not hold the higher rate.
        if matches!(load.plan.pace, Pace::Open { records_per_s, .. } if records_per_s < rate && !load.document.flushed)
        {
            flags = flags::merged(&flags, &[format!("--rate={rate}")]);
        }
        lasting(BrokerLoad { flags, ..load.clone() }, time / chosen.len() as u32)
    };
    chosen.iter().map(|load| shorten(load)).collect()
}

/// Returns a closed loop for the cluster of `loads`, with replication and consumers if they have them.
pub(super) fn saturating(plan: &ComparisonPlan, loads: &[&BrokerLoad], duration: Duration) -> BrokerLoad {
    let first = loads[0];
    let peer = &plan.systems[&first.cluster.system].definition;
    let mut topic = peer.topic.clone();
    topic
        .extend(peer.mode("unflushed").or(peer.mode.first()).into_iter().flat_map(|mode| mode.topic.clone()));
    let mut flags = texts(topic.iter().map(|(name, value)| format!("--topic-config={name}={value}")));
    let workers = plan.args.ssh.hosts.len().max(1);
    flags.extend([
        "--batch-size=4KiB".to_string(),
        format!("--producers={}", workers.max(8)),
        format!("--partitions={}", workers.max(16)),
        format!("--replication-factor={}", first.plan.replication),
        format!("--idempotence={}", loads.iter().any(|load| load.plan.idempotence)),
    ]);
    if loads.iter().any(|load| load.plan.mode != Mode::Produce) {
        flags.extend([
            "--mode=both".to_string(),
            format!("--consumers={}", workers.max(2)),
            format!("--fetch-sessions={}", loads.iter().any(|load| load.plan.fetch_sessions)),
        ]);
    }
    let in_lab = plan.workloads.join(format!("{SATURATING_WORKLOAD}.toml"));
    let workload = if in_lab.is_file() { in_lab } else { Path::new(SATURATING_WORKLOAD).into() };
    lasting(BrokerLoad { workload, flags, tls: false, fills_disk: true, ..first.clone() }, duration)
}

fn lasting(mut load: BrokerLoad, duration: Duration) -> BrokerLoad {
    let duration = Duration::from_millis(duration.as_millis() as u64);
    load.flags = flags::merged(
        &load.flags,
        &texts(["--warmup", "0s", "--duration", &DurationArg(duration).to_string()]),
    );
    (load.plan.duration, load.plan.warm_rule, load.plan.bytes_max) = (duration, None, BYTES_MAX);
    load
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Bench;

    #[test]
    fn a_broker_is_warm_when_its_mean_throughput_stops_rising() {
        let steps_needed = |steps: &[f64]| (0..=steps.len()).find(|&n| has_stopped_rising(&steps[..n], 0.05));

        // Two starts of Kafka on one CPU: a noisy plateau, and a rise whose last two steps agree.
        assert_eq!(steps_needed(&[4.49, 6.59, 9.33, 9.46, 12.9, 17.7, 19.4, 14.0, 17.9, 20.5]), Some(10));
        assert_eq!(steps_needed(&[4.95, 5.73, 4.71, 8.09, 11.6, 16.2, 14.4, 16.2, 18.4, 18.9]), None);

        assert_eq!(steps_needed(&[100.0; 8]), Some(6));
        assert_eq!(steps_needed(&[0.0; 8]), None);
    }

    #[test]
    fn each_load_is_rehearsed_once_unless_it_measures_first_use() {
        let plan = ComparisonPlan::parse("kafka --row fetch-cold --row first-touch --row depth1").unwrap();
        let loads: Vec<&BrokerLoad> = plan.rows.iter().flat_map(|row| &row.theirs).collect();
        let options = |load: &BrokerLoad| {
            Bench::parse(["bench".to_string()].iter().chain(&load.flags)).unwrap().args.knobs
        };
        let steps = rehearsals(&loads.repeat(2), Duration::from_secs(6));
        assert_eq!(texts(steps.iter().map(|step| &step.document.workload)), ["depth1", "fetch-cold"]);
        let cold = options(&steps[1]);
        assert_eq!((cold.duration.unwrap().0.as_secs(), cold.preload.unwrap().0), (3, PRELOAD_BYTES_MAX));
        assert!(rehearsals(&loads, Duration::ZERO).is_empty());
        assert_eq!(options(&saturating(&plan, &loads, STEP_MIN)).mode, Some(Mode::Both));
    }
}
