//! The loads that warm up a broker after its start.

use std::time::Duration;

use deploy::BrokerDefinition;
use load::plan::{Mode, Pace};
use text::quantity::{Bytes, DurationArg};

use crate::bench::distributed::LoadSpec;
use crate::bench::load_options::LoadOptions;
use crate::bench::resolve::ResolvedLoad;
use crate::quantity::ThreadsArg;

/// A slow load is sped up to the lower of these rates, or it would make too few calls for a JVM to compile them.
const REHEARSAL_RECORDS_PER_S: f64 = 5_000.0;
const REHEARSAL_BYTES_PER_S: f64 = 5e6;

const PRELOAD_BYTES_MAX: u64 = 64 << 20;

/// Returns a steady version of the `measured` load on a topic of its own, so that the broker creates its files and a
/// JVM sees the code paths that the measurement will use.
pub(super) fn rehearsal(measured: &ResolvedLoad, is_jvm: bool) -> anyhow::Result<LoadOptions> {
    let plan = &measured.plan;
    let mut options = LoadOptions {
        warmup_tolerance: None,
        preload: Some(Bytes(plan.preload_bytes.min(PRELOAD_BYTES_MAX))),
        preload_remote: None,
        // A JVM must compile its code for large fetches too, which one late pass would not achieve.
        catch_up_after: None,
        catch_up_once: None,
        // Slow consumers would take hours to drain the records of an unlimited rate.
        processing_time: None,
        bytes: None,
        topic: None,
        threads: Some(ThreadsArg::Count(plan.threads)),
        ..LoadSpec::of(measured).options()?.unpaced()
    };

    let Pace::Open { mut records_per_s, .. } = plan.pace else {
        // These options need a fixed rate.
        return Ok(LoadOptions { rate: Some(0.0), batch_records: None, key_spread: None, ..options });
    };

    // A broker that flushes each batch may not hold the higher rate.
    let flushes = plan.topic_configs.iter().any(|(name, value)| name == "flush.messages" && value == "1");
    if is_jvm && !flushes {
        let enough = REHEARSAL_RECORDS_PER_S.min(REHEARSAL_BYTES_PER_S / plan.record_bytes_mean());
        records_per_s = records_per_s.max(enough.ceil());
    }
    options.rate = Some(records_per_s);
    Ok(options)
}

/// Returns a closed loop of small requests for `workers` hosts, with replication and consumers if `loads` have them.
pub(super) fn saturating(
    definition: &BrokerDefinition,
    loads: &[ResolvedLoad],
    workers: usize,
) -> LoadOptions {
    let plans = || loads.iter().map(|load| &load.plan);
    let mut options = LoadOptions {
        mode: Some(Mode::Produce),
        rate: Some(0.0),
        batch_size: Some(Bytes(4 << 10)),
        producers: Some(workers.max(8)),
        partitions: Some(workers.max(16)),
        replication_factor: plans().map(|plan| plan.replication).max(),
        idempotence: Some(plans().any(|plan| plan.idempotence)),
        ..LoadOptions::default()
    };

    if plans().any(|plan| plan.mode != Mode::Produce) {
        options.mode = Some(Mode::Both);
        options.consumers = Some(workers.max(2));
        options.fetch_sessions = Some(plans().any(|plan| plan.fetch_sessions));
    }

    let fastest = definition.mode("unflushed").or(definition.mode.first());
    for (name, value) in fastest.iter().flat_map(|mode| &mode.topic).chain(&definition.topic) {
        options.default_topic_config(name, value);
    }
    options
}

/// Makes `options` run for `duration`, without a warm-up of their own.
pub(super) fn lasting(options: &LoadOptions, duration: Duration) -> LoadOptions {
    // Workers on other hosts get the duration as text.
    let duration = Duration::from_millis(duration.as_millis() as u64);
    LoadOptions {
        duration: Some(DurationArg(duration)),
        warmup: Some(DurationArg(Duration::ZERO)),
        ..options.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::resolve::resolve_load;
    use crate::bench::{builtin, workload};

    fn resolved(workload: &str) -> ResolvedLoad {
        resolve_load(&LoadOptions::default(), &workload::parse(workload).unwrap(), String::new())
    }

    #[test]
    fn every_workload_has_a_valid_rehearsal_on_its_own_topic() {
        for (name, text) in builtin::workloads() {
            let measured = resolved(&format!("topic = 'mine'\n{text}"));
            let options = lasting(&rehearsal(&measured, true).expect(name), Duration::from_secs(1));
            let plan = resolve_load(&options, &LoadOptions::default(), "warm".to_owned()).plan;

            assert_eq!(plan.check(), Ok(()), "{name}");
            assert_eq!((plan.topic.as_str(), plan.duration.as_secs()), ("warm", 1), "{name}");
            assert!(plan.preload_bytes <= PRELOAD_BYTES_MAX, "{name}");
        }
    }

    #[test]
    fn a_slow_load_is_sped_up_only_for_a_jvm_that_does_not_flush() {
        let rate = |workload, is_jvm| rehearsal(&resolved(workload), is_jvm).unwrap().rate.unwrap();

        assert_eq!(rate("rate = 10\nrecord-size = 100", true), REHEARSAL_RECORDS_PER_S);
        assert_eq!(rate("rate = 10\npromise = 'durable'", true), 10.0);
        assert_eq!(rate("rate = 10", false), 10.0);
    }
}
