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
        // A JVM must compile its code for large fetches too, which one late pass would not achieve.
        if load.plan.drains_backlog() {
            flags = flags::merged(&flags, &texts(["--catch-up-after=0s", "--catch-up-once=false"]));
        }

        let rate = REHEARSAL_RECORDS_PER_S.min(REHEARSAL_BYTES_PER_S / load.plan.record_bytes_mean()).ceil();
        // A broker that flushes each batch may not hold the higher rate.
        if matches!(load.plan.pace, Pace::Open { records_per_s, .. } if records_per_s < rate && load.document.flushed == Some(false))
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
