//! Turns `--fault` and `--at` into the steps of one measurement, and refuses those that cannot work.

use std::time::Duration;

use load::plan::Plan;
use report::traffic::faults::{FaultAction, RECOVERY_TIME};
use text::exit::UsageError;
use text::quantity::DurationArg;

use super::command::ScheduledCommand;
use super::list::{FaultList, Victim};

/// The least time that a rolling restart needs for each broker to stop, start and rejoin the ISRs. A JVM needs most of
/// its time to load its classes.
const TURN_MIN: Duration = Duration::from_secs(3);
const JVM_TURN_MIN: Duration = Duration::from_secs(10);

/// The maximum number of steps in one run. It is limited because each step needs two sets of histograms.
const STEPS_MAX: usize = 64;

/// The longest time for which all brokers may be down. The rest of the load's patience is for a broker's start.
const FULL_OUTAGE_MAX: Duration = load::SILENCE_MAX.saturating_sub(Duration::from_secs(10));

const MIN_ISR: &str = "min.insync.replicas";

/// Something that happens during the measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) at: Duration,
    pub(super) kind: StepKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepKind {
    /// Runs a shell command of `--at`.
    Command(String),
    /// Kills, stops or freezes a broker.
    Fault(FaultAction, Victim),
    /// Restarts or resumes the victim of the `nth` [`StepKind::Fault`].
    Repair { action: FaultAction, nth: usize },
    /// Restarts one broker of a rolling restart. `turn` counts its brokers from 0.
    RollingRestart { turn: usize },
}

/// The faults and commands of a load.
#[derive(Clone, Debug, Default)]
pub struct FaultSchedule {
    pub(crate) list: FaultList,
    pub(crate) commands: Vec<ScheduledCommand>,
    /// The number of brokers that the benchmark starts.
    pub(crate) brokers: usize,
}

impl FaultSchedule {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_built_in() && self.commands.is_empty()
    }

    /// Returns whether the benchmark itself takes brokers down.
    pub(crate) fn has_built_in(&self) -> bool {
        !self.list.0.is_empty()
    }

    /// Returns the broker that is down throughout.
    pub(crate) fn down(&self) -> Option<Victim> {
        self.list.0.iter().find(|fault| fault.action == FaultAction::Down).map(|fault| fault.victim())
    }

    /// Returns whether a fault or command is scheduled during the measurement.
    pub(crate) fn has_steps(&self) -> bool {
        self.list.has_timed() || !self.commands.is_empty()
    }

    /// Returns the number of brokers that are still down at the end.
    fn left_down(&self) -> usize {
        let faults = &self.list.0;
        let repairs = faults.iter().filter(|fault| fault.repairs.is_some()).count();
        faults.iter().filter(|fault| fault.action.takes_broker_down()).count() - repairs
    }

    /// Returns the length of a measurement that ends [`RECOVERY_TIME`] after its last step, if it has steps. Producers
    /// leave a broker that stays frozen only after `request_timeout`, so its recovery begins that much later.
    pub(crate) fn default_duration(&self, request_timeout: Duration) -> Option<Duration> {
        let faults = &self.list.0;
        let timed = faults.iter().enumerate().filter(|(_, fault)| fault.action != FaultAction::Down);
        let ends = timed.map(|(index, fault)| {
            let turns = if fault.action == FaultAction::RollingRestart { self.brokers } else { 1 };
            let mut length = RECOVERY_TIME.saturating_mul(u32::try_from(turns).unwrap_or(u32::MAX));
            if fault.action == FaultAction::Freeze && faults.iter().all(|other| other.repairs != Some(index))
            {
                length = length.saturating_add(request_timeout);
            }

            // A fault without a time is halfway through.
            fault.at.unwrap_or(length).saturating_add(length)
        });
        ends.chain(self.commands.iter().map(|command| command.at.saturating_add(RECOVERY_TIME))).max()
    }

    /// Returns the steps of a measurement of `duration`, in order of time.
    pub(super) fn steps(&self, duration: Duration) -> Vec<Step> {
        let faults = &self.list.0;
        let is_fault = |action: FaultAction| action.takes_broker_down() && action != FaultAction::Down;

        let mut steps = Vec::new();
        for (index, fault) in faults.iter().enumerate() {
            let at = fault.at.unwrap_or(duration / 2);
            let action = fault.action;

            if let Some(repaired) = fault.repairs {
                let nth = faults[..repaired].iter().filter(|earlier| is_fault(earlier.action)).count();
                steps.push(Step { at, kind: StepKind::Repair { action, nth } });
            } else if action == FaultAction::RollingRestart {
                // Fixed times give every system the same fault, however fast it restarts.
                let end = self.rolling_restart_end(index, duration);
                let gap = RECOVERY_TIME.min(end.saturating_sub(at) / self.brokers.max(1) as u32);
                let step =
                    |turn| Step { at: at + gap * turn as u32, kind: StepKind::RollingRestart { turn } };
                steps.extend((0..self.brokers).map(step));
            } else if is_fault(action) {
                steps.push(Step { at, kind: StepKind::Fault(action, fault.victim()) });
            }
        }

        for ScheduledCommand { at, line } in &self.commands {
            steps.push(Step { at: *at, kind: StepKind::Command(line.clone()) });
        }
        steps.sort_by_key(|step| step.at);
        steps
    }

    /// Returns when the rolling restart at `index` of the list must be over: at the next fault, or else at the end.
    fn rolling_restart_end(&self, index: usize, duration: Duration) -> Duration {
        self.list.0.get(index + 1).and_then(|next| next.at).unwrap_or(duration)
    }

    /// Refuses steps that could not run or be measured. `settings` are those of the brokers, which are `None` unless
    /// the benchmark starts them.
    pub(crate) fn check(&self, plan: &Plan, settings: Option<&[String]>) -> Result<(), UsageError> {
        self.check_times(plan)?;
        if !self.has_built_in() {
            return Ok(());
        }

        let Some(settings) = settings else {
            return Err(UsageError::new(
                "--fault affects only brokers that the benchmark starts; use --nodes or --broker-hosts, or run your \
                 own command against an existing cluster with --at",
            ));
        };
        if self.list.has_timed() && !plan.mode.produces() {
            return Err(UsageError::new(
                "--fault measures the effect on producers; use --mode both or produce",
            ));
        }
        for fault in &self.list.0 {
            if matches!(fault.victim(), Victim::Broker(id) if id as usize > self.brokers) {
                let reason = format!("--fault {fault}: the broker IDs are 1 to {}", self.brokers);
                return Err(UsageError::new(reason));
            }
        }
        self.check_full_outages()?;
        self.check_lasting_outage(plan, settings)
    }

    fn check_times(&self, plan: &Plan) -> Result<(), UsageError> {
        let allowed = plan.interval..=plan.duration.saturating_sub(plan.interval);
        let faults = self.list.0.iter().filter_map(|fault| Some((format!("--fault {fault}"), fault.at?)));
        let commands = self.commands.iter().map(|it| (format!("--at {}", DurationArg(it.at)), it.at));
        if let Some((name, _)) = faults.chain(commands).find(|(_, at)| !allowed.contains(at)) {
            return Err(UsageError::new(format!(
                "{name} must leave {} before and after it in the measurement of {}; change the time or --duration",
                DurationArg(plan.interval),
                DurationArg(plan.duration),
            )));
        }

        let count = self.steps(plan.duration).len();
        if count > STEPS_MAX {
            let reason = format!("--fault and --at have {count} steps; the limit is {STEPS_MAX}");
            return Err(UsageError::new(reason));
        }
        Ok(())
    }

    /// Refuses a rolling restart that could not finish before the next fault or within `duration`, even with a light load.
    pub(crate) fn check_rolling_restarts(&self, duration: Duration, is_jvm: bool) -> Result<(), UsageError> {
        let turn = if is_jvm { JVM_TURN_MIN } else { TURN_MIN };
        let length = turn * self.brokers as u32;

        for (index, fault) in self.list.0.iter().enumerate() {
            // A fault without a time is halfway through.
            let needed = fault.at.unwrap_or(length).saturating_add(length);
            if fault.action != FaultAction::RollingRestart
                || needed <= self.rolling_restart_end(index, duration)
            {
                continue;
            }

            let turn = DurationArg(turn);
            let needed = DurationArg(needed);
            return Err(UsageError::new(match self.list.0.get(index + 1) {
                Some(next) => format!(
                    "--fault {fault} cannot finish before {next}, because each broker needs at least {turn}; move \
                     that fault to {needed} or later"
                ),
                None => format!(
                    "--fault {fault} cannot finish in the measurement of {}, because each broker needs at least \
                     {turn}; use a --duration of {needed} or more, or omit it",
                    DurationArg(duration),
                ),
            }));
        }
        Ok(())
    }

    /// Returns the reason if the report cannot have the figure at `path`.
    pub(super) fn check_figure(&self, path: &str) -> Result<(), String> {
        let Some(figure) = path.strip_prefix("faults.") else { return Ok(()) };

        if self.is_empty() {
            return Err(
                "the figure needs --fault, or in a single run --at, which a report's repeat command omits"
                    .to_owned(),
            );
        }
        if !self.has_steps() && !figure.starts_with("degraded.") {
            return Err(
                "the figure needs a fault during the measurement, such as --fault kill@30s, whereas `down` \
                        precedes it; use p99 or max for the latency with a broker down"
                    .to_owned(),
            );
        }
        if figure == "isr_recovery_s" && self.left_down() > 0 {
            return Err(format!(
                "the figure needs every broker to return, but --fault {} leaves a broker down; repair each fault, as \
                 in kill@30s,restart@60s",
                self.list
            ));
        }
        Ok(())
    }

    /// The load ends with an error if no broker responds for too long.
    fn check_full_outages(&self) -> Result<(), UsageError> {
        let mut down = 0;
        let mut all_down_since: Option<Duration> = None;
        for fault in &self.list.0 {
            down += usize::from(fault.action.takes_broker_down());
            down -= usize::from(fault.repairs.is_some());
            if down > self.brokers {
                return Err(UsageError::new(format!(
                    "--fault {fault}: every broker is already down by then"
                )));
            }

            let at = fault.at.unwrap_or_default();
            if let Some(since) = all_down_since
                && at.saturating_sub(since) > FULL_OUTAGE_MAX
            {
                return Err(UsageError::new(format!(
                    "--fault {} leaves no broker running for {}, and the limit is {}; use --nodes 3 and keep one \
                     running, or repair a broker sooner",
                    self.list,
                    DurationArg(at - since),
                    DurationArg(FULL_OUTAGE_MAX),
                )));
            }
            all_down_since = (down == self.brokers).then_some(at);
        }
        Ok(())
    }

    /// An outage that is repaired may stop all writes. One that lasts would leave records that cannot be checked.
    fn check_lasting_outage(&self, plan: &Plan, settings: &[String]) -> Result<(), UsageError> {
        let down = self.left_down();
        if down == 0 {
            return Ok(());
        }

        // Both Ringlog and Kafka cap the minimum at the replication factor.
        let replicas = usize::try_from(plan.replication).unwrap_or(self.brokers.min(3));
        let min_isr = min_isr(plan, settings).min(replicas).max(1);
        let reason = if self.brokers <= 2 * down {
            let needed = 2 * down + 1;
            format!("it needs at least {needed} brokers; use --nodes or --broker-hosts")
        } else if replicas < min_isr + down {
            let needed = min_isr + down;
            format!("with {MIN_ISR}={min_isr}, it needs a replication factor of at least {needed}")
        } else {
            return Ok(());
        };
        Err(UsageError::new(format!(
            "--fault {} leaves {down} of {} brokers down, and the cluster could not then accept writes: {reason}",
            self.list, self.brokers
        )))
    }
}

fn min_isr(plan: &Plan, settings: &[String]) -> usize {
    let of_topics = plan.topic_configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let of_brokers = settings.iter().filter_map(|setting| setting.split_once('='));
    let found = of_brokers.chain(of_topics).rfind(|(name, _)| name.trim() == MIN_ISR);
    found.and_then(|(_, value)| value.trim().parse().ok()).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Bench;
    use crate::bench::faults::check_figures;
    use crate::bench::resolve::{ResolvedLoad, resolve_load};
    use crate::bench::workload::parse;

    fn resolved(flags: &str, workload: &str) -> ResolvedLoad {
        let args = Bench::parse(format!("bench {flags}").split_whitespace()).unwrap().args;
        resolve_load(&args.load_options, &parse(workload).unwrap(), String::new())
    }

    #[test]
    fn a_run_lasts_until_30_s_after_its_last_fault_unless_its_duration_is_given() {
        for (flags, workload, duration_s, times_s) in [
            ("--fault kill@30s,restart@60s", "", 90, &[30, 60][..]),
            ("--fault kill@30s", "duration = '10s'", 60, &[30]),
            ("--fault kill@30s", "duration = '5m'", 300, &[30]),
            ("", "fault = 'kill@5s'\nduration = '10s'", 10, &[5]),
            ("", "fault = 'kill@5s'", 35, &[5]),
            ("--fault none", "fault = 'kill@5s'", 30, &[]),
            ("--fault down", "", 30, &[]),
            ("--fault freeze@30s", "", 90, &[30]),
            ("--fault freeze@30s --request-timeout 5s", "", 65, &[30]),
            ("--fault freeze@30s,resume@35s", "", 65, &[30, 35]),
            ("--kill-one", "fault = 'stop@1s'", 60, &[30]),
            ("--duration 8s", "kill-one = true", 8, &[4]),
            ("--kill-one false", "kill-one = true", 30, &[]),
            ("--fault rolling-restart@30s", "", 120, &[30, 60, 90]),
            ("--fault rolling-restart@3s --duration 9s", "", 9, &[3, 5, 7]),
            ("--fault rolling-restart@3s,kill@33s", "", 93, &[3, 13, 23, 33]),
        ] {
            let load = resolved(&format!("--nodes 3 {flags}"), workload);
            let times: Vec<_> =
                load.faults.steps(load.plan.duration).iter().map(|step| step.at.as_secs()).collect();
            assert_eq!(
                (load.plan.duration.as_secs(), &times[..]),
                (duration_s, times_s),
                "{flags} {workload}"
            );
        }
    }

    #[test]
    fn commands_and_faults_share_one_schedule() {
        let mut faults = resolved("--nodes 5 --fault down,freeze@1s,kill:2@2s,restart@4s", "").faults;
        faults.commands = vec!["3s=true".parse().unwrap(), "9s=false".parse().unwrap()];

        let kinds: Vec<_> = faults.steps(Duration::MAX).into_iter().map(|step| step.kind).collect();
        let expected = [
            StepKind::Fault(FaultAction::Freeze, Victim::Leader),
            StepKind::Fault(FaultAction::Kill, Victim::Broker(2)),
            StepKind::Command("true".to_owned()),
            StepKind::Repair { action: FaultAction::Restart, nth: 1 },
            StepKind::Command("false".to_owned()),
        ];
        assert_eq!(kinds, expected);
        assert_eq!(faults.default_duration(Duration::from_secs(5)), Some(Duration::from_secs(39)));
    }

    #[test]
    fn a_schedule_that_cannot_work_is_refused() {
        let check = |flags: &str, settings: Option<&[String]>| {
            let load = resolved(flags, "");
            load.faults.check(&load.plan, settings).map_err(|error| error.to_string())
        };

        for flags in [
            "--nodes 3 --fault down --topic-config min.insync.replicas=2",
            "--nodes 3 --fault down --mode fetch-hot",
            "--nodes 3 --fault kill@1s,kill@2s,restart@3s",
            "--fault kill@1s,restart@2s",
            "--fault rolling-restart",
            "--nodes 3 --fault kill@30s,restart@60s",
        ] {
            assert_eq!(check(flags, Some(&[])), Ok(()), "{flags}");
        }

        for (flags, reason) in [
            ("--nodes 3 --fault kill@40s --duration 30s", "kill@40s must leave 1s"),
            ("--nodes 3 --fault kill@0s", "must leave 1s"),
            ("--nodes 3 --fault kill:4@3s", "1 to 3"),
            ("--nodes 3 --kill-one --mode fetch-hot", "--mode both"),
            ("--fault down", "at least 3 brokers"),
            ("--kill-one", "at least 3 brokers"),
            ("--fault kill@30s,restart@60s", "use --nodes 3"),
            ("--fault kill@1s,kill@2s,restart@3s,restart@4s", "already down"),
            ("--nodes 3 --fault down,kill@3s", "at least 5 brokers"),
            ("--nodes 3 --fault down --replication-factor 1", "factor of at least 2"),
            ("--nodes 3 --fault down --topic-config min.insync.replicas=3", "factor of at least 4"),
        ] {
            assert!(check(flags, Some(&[])).is_err_and(|error| error.contains(reason)), "{flags}");
        }

        assert!(check("--nodes 3 --fault down", Some(&["min.insync.replicas=3".to_owned()])).is_err());
        assert!(check("--fault kill@1s,restart@2s", None).is_err_and(|error| error.contains("--at")));
    }

    #[test]
    fn every_load_with_a_timed_fault_gets_keys_unless_they_are_given() {
        for (flags, workload, keys) in [
            ("--kill-one --rate 100 --batch-records 10", "", 10_000),
            ("--kill-one", "[[topic-profile]]\nweight = 1", 10_000),
            ("--kill-one --keys 0", "", 0),
            ("--fault down", "", 0),
        ] {
            assert_eq!(resolved(&format!("--nodes 3 {flags}"), workload).plan.keys, keys, "{flags}");
        }
    }

    #[test]
    fn a_rolling_restart_needs_time_for_each_broker() {
        for (flags, is_jvm, needed) in [
            ("rolling-restart@3s --duration 12s", false, None),
            ("rolling-restart@3s --duration 11s", false, Some("of 12s or more")),
            ("rolling-restart@3s --duration 12s", true, Some("of 33s or more")),
            ("rolling-restart --duration 12s", false, Some("of 18s or more")),
            ("rolling-restart", true, None),
        ] {
            let load = resolved(&format!("--nodes 3 --fault {flags}"), "");
            let refusal = load.faults.check_rolling_restarts(load.plan.duration, is_jvm).err();

            assert_eq!(refusal.is_some(), needed.is_some(), "{flags}");
            assert!(
                refusal.zip(needed).is_none_or(|(error, needed)| error.to_string().contains(needed)),
                "{flags}"
            );
        }
    }

    #[test]
    fn a_figure_that_the_faults_cannot_give_is_refused_as_a_limit_and_as_a_metric() {
        for (fault, metric, is_accepted) in [
            ("none", "pause", false),
            ("none", "degraded_p99", false),
            ("none", "p99", true),
            ("down", "pause", false),
            ("kill@3s", "pause", true),
            ("down", "recovery_time", false),
            ("down", "degraded_p99", true),
            ("kill@3s", "recovery_time", true),
            ("kill@3s", "isr_recovery_time", false),
            ("kill@3s,restart@5s", "isr_recovery_time", true),
        ] {
            let load = resolved(&format!("--nodes 3 --fault {fault} --slo {metric}<5s"), "");
            assert_eq!(check_figures(&load, &[]).is_ok(), is_accepted, "{fault} {metric}");

            let load = ResolvedLoad { slos: Vec::new(), ..load };
            assert_eq!(check_figures(&load, &[metric.to_owned()]).is_ok(), is_accepted, "{fault} {metric}");
        }
    }
}
