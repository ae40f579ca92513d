//! Builds a report from a load's outcome. Final, interim and merged reports are all built here.

use load::Outcome;
use load::plan::Plan;
use report::Run;
use report::judge::LimitVerdict;
use report::run::cause::InvalidCause;
use report::run::data::{BrokerFacts, DurabilityMode, MachineFingerprint, SCHEMA_VERSION, Verdict};
use report::run::document::{RunReport, Validity};

use super::resolve::{ResolvedLoad, load_settings};
use super::slo::{self, Slo};
use super::target::Target;
use super::{BenchArgs, cluster, describe, named_rows, outcome, tail};

/// Creates a report that describes the load, the broker and the machine. [`measured`] adds the results.
pub(super) fn description(
    args: &BenchArgs,
    resolved_load: &ResolvedLoad,
    machine: &MachineFingerprint,
    target: &Target,
    outcome: &Outcome,
) -> RunReport {
    let plan = &resolved_load.plan;
    let broker = &target.facts;
    let acks = plan.acks;
    let durability =
        if args.broker_flushes { DurabilityMode::Flushed { acks } } else { DurabilityMode::Unknown { acks } };

    RunReport {
        schema_version: SCHEMA_VERSION,
        run_id: String::new(),
        tool_version: text::version::build().to_string(),
        workload: resolved_load.name.clone(),
        builtin_workload: super::workload_origin::unedited_builtin(
            &resolved_load.name,
            &resolved_load.settings,
        )
        .map(str::to_string),
        duration_s: plan.duration.as_secs_f64(),
        command_line: describe::command_line(resolved_load, args),
        settings: describe::settings(resolved_load, args),
        load: load_settings(plan),
        machine: machine.clone(),
        durability: durability.into(),
        broker: BrokerFacts {
            placement: super::placement::with_generator(&broker.placement, &plan.cpus),
            ..broker.clone()
        },
        cluster: cluster::facts(resolved_load, broker, machine.cores),
        setup: outcome.setup,
        check: outcome::data_check(outcome),
        started_unix_ms: 0,
        warm_up_s: 0.0,
        warm_up: None,
        partial: false,
        partial_reasons: Vec::new(),
        verdict: Verdict::Valid,
        throughput: Default::default(),
        throughput_read: None,
        catch_up: None,
        drain: None,
        slo: Vec::new(),
        produce: Default::default(),
        end_to_end_us: None,
        fetch_us: None,
        per_broker: Vec::new(),
        per_group: Vec::new(),
        per_topic: Vec::new(),
        slowest_partitions: Vec::new(),
        consumer_lag: None,
        replicas: None,
        events: Vec::new(),
        validity: Default::default(),
        faults: None,
        failover: None,
        transactions: None,
        consumer_groups: None,
        fetch_sessions: None,
        throttling: None,
        compression_ratio: None,
        share_groups: None,
        generator: Default::default(),
        remote: target.remote.clone(),
        topic: Default::default(),
        brokers: Vec::new(),
        hosts: Vec::new(),
        monitoring_notes: Vec::new(),
        limited_by: None,
        labels: args.labels.iter().cloned().collect(),
        workload_approximations: resolved_load.approximations.clone(),
        attribution: None,
        floors: None,
        share_of_floor: Vec::new(),
        profile: None,
        disk: None,
        intervals: Vec::new(),
    }
}

/// Replaces the load's results in `base` with those of `outcome`. The report's description of the run and its
/// observations of the broker are kept.
pub(super) fn measured(base: RunReport, plan: &Plan, outcome: &Outcome) -> Run {
    let steal = base.validity.steal_share.map(|share| {
        let host = base.broker_hosts().find(|host| host.mean.steal_share >= share);
        outcome::StealTime { share, host: host.map(|host| host.host.as_str()) }
    });
    let validity =
        Validity { others_share: base.validity.others_share, ..outcome::validity(outcome, plan, steal) };
    let mut document = RunReport {
        started_unix_ms: u64::try_from(outcome.started_unix_ms).unwrap_or(0),
        warm_up_s: outcome.warm_up.as_ref().map_or(plan.warm_up, |warm_up| warm_up.length).as_secs_f64(),
        warm_up: outcome::warm_up(outcome, plan),
        partial: outcome.interrupted || outcome.failure.is_some(),
        partial_reasons: Vec::new(),
        throughput: outcome::produced(outcome),
        throughput_read: outcome::consumed(outcome, plan),
        catch_up: outcome::caught_up(outcome, plan),
        drain: outcome::drain(outcome, plan),
        setup: outcome.setup,
        check: outcome::data_check(outcome),
        validity,
        failover: outcome::failover(outcome),
        transactions: outcome::transactions(outcome, plan),
        disk: base.disk.map(|disk| disk.beside(outcome.measured.counts.bytes_in)),
        ..base
    };
    document.load.max_records_per_s = outcome.max_records_per_s;
    outcome::fill(&mut document, outcome, plan);
    tail::fill(&mut document, outcome, plan);
    named_rows::fill(&mut document, outcome, plan);
    Run { document, latency: outcome.measured.latency.clone(), intervals: outcome.measured.intervals.clone() }
}

/// Computes the run's percentiles and verdict, and checks the results against the `slos`.
pub(super) fn judged(run: Run, outcome: &Outcome, slos: &[Slo]) -> Run {
    let mut run = run.with_derived_fields();
    run.document.slo = slo::judge(slos, &run, outcome);

    // A delay that is too small to invalidate the run still does so if it alone leaves the SLOs open.
    let facts = run.document.facts();
    let is_doubtful = facts.noise.late_share > 0.0
        && facts.noise.stalled_share == 0.0
        && !run.document.partial
        && run.document.slos_verdict() == LimitVerdict::Open;
    let validity = &mut run.document.validity;
    if let Some(delay) = validity.send_delay.as_mut().filter(|delay| is_doubtful && !delay.material) {
        delay.material = true;
        let reason = "the generator was far enough behind schedule to explain the violated SLO";
        validity.add(InvalidCause::LateSends, reason);
        return run.with_derived_fields();
    }
    run
}
