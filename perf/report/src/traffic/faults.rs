//! The faults of `--fault` and the commands of `--at`, and the load before, during and after each of them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use text::units;

use super::events::{EventKind, TimelineEvent};
use crate::latency::figures::{Percentiles, Rates};
use crate::run::data::Interval;

/// How long a run continues after its last fault by default, and the longest gap in a rolling restart.
pub const RECOVERY_TIME: Duration = Duration::from_secs(30);

/// The `faults` section of a report.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Faults {
    /// The results before the first command.
    pub before: Option<FaultPeriod>,
    /// The latency and throughput limits within which the load counts as recovered. `None` if no load preceded the
    /// first command.
    pub normal: Option<NormalRange>,
    /// The longest recovery; `None` unless the load recovered from every command.
    pub recovery_s: Option<f64>,
    /// The longest wait for an acknowledgement since the first command.
    pub pause_ms: Option<f64>,
    /// The intervals in which a command ran, the load had not recovered from one, or an ISR was not full.
    pub degraded: Option<FaultPeriod>,
    /// The longest time from a command until the ISRs were full; `None` unless they were full at the end.
    pub isr_recovery_s: Option<f64>,
    /// The settings of the brokers and producers that decide how long a failover takes, as `NAME=VALUE`.
    #[serde(default)]
    pub timeouts: Vec<String>,
    /// The built-in faults and the user's commands, in chronological order.
    pub commands: Vec<FaultCommand>,
}

/// A built-in fault or repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultAction {
    /// SIGKILL.
    Kill,
    /// A graceful shutdown.
    Stop,
    /// SIGSTOP, which leaves the broker's connections open.
    Freeze,
    /// Starts a killed or stopped broker with its data.
    Restart,
    /// Lets a frozen broker continue.
    Resume,
    /// Stops and starts each broker in turn. A report has one for each broker.
    RollingRestart,
    /// Stops a broker before the load starts.
    Down,
}

/// The broker that a built-in fault affected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffectedBroker {
    /// The node ID.
    pub id: i32,
    /// The number of the load's partitions that it led.
    pub led: u32,
    /// Whether it was the active controller.
    pub was_controller: bool,
}

impl FaultAction {
    /// Every action.
    pub const ALL: [FaultAction; 7] =
        [Self::Kill, Self::Stop, Self::Freeze, Self::Restart, Self::Resume, Self::RollingRestart, Self::Down];

    /// Returns the name in `--fault`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Freeze => "freeze",
            Self::Restart => "restart",
            Self::Resume => "resume",
            Self::RollingRestart => "rolling-restart",
            Self::Down => "down",
        }
    }

    /// Whether the broker stays unavailable until a repair.
    pub fn takes_broker_down(self) -> bool {
        matches!(self, Self::Kill | Self::Stop | Self::Freeze | Self::Down)
    }

    /// Whether the action brings back the broker of an earlier fault.
    pub fn is_repair(self) -> bool {
        matches!(self, Self::Restart | Self::Resume)
    }

    /// Describes the action on `broker`, such as `kill broker 2 (leader of 3 partitions)`.
    pub fn applied_to(self, broker: AffectedBroker) -> String {
        let id = broker.id;
        let action = match self {
            Self::RollingRestart => format!("stop and restart broker {id}"),
            Self::Down => format!("keep broker {id} down"),
            _ => format!("{} broker {id}", self.name()),
        };

        let leader =
            (broker.led > 0).then(|| format!("leader of {}", units::counted(broker.led.into(), "partition")));
        let controller = broker.was_controller.then(|| "active controller".to_owned());
        let roles: Vec<String> = leader.into_iter().chain(controller).collect();
        if roles.is_empty() { action } else { format!("{action} ({})", roles.join(", ")) }
    }
}

/// The latency and throughput limits within which an interval counts as normal.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct NormalRange {
    /// The highest p99 of response time.
    pub response_p99_us: f64,
    /// The highest p99 of end-to-end latency.
    pub end_to_end_p99_us: f64,
    /// The lowest rate of acknowledged records.
    pub records_per_s: f64,
    /// The lowest rate of consumed records.
    pub records_read_per_s: f64,
}

/// One command or built-in fault. Times count from the start of the measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultCommand {
    /// The command's text, for display only.
    pub command: String,
    /// The built-in fault; `None` for a command of the user.
    pub action: Option<FaultAction>,
    /// The broker that the built-in fault affected.
    pub broker: Option<AffectedBroker>,
    /// The scheduled start.
    pub at_s: f64,
    /// The actual start; `None` if it was not run.
    pub started_s: Option<f64>,
    /// How long the command ran; `None` until it exits.
    pub took_s: Option<f64>,
    /// The exit code as a shell reports it; `None` until the command exits, and for a built-in fault.
    pub exit_code: Option<i32>,
    /// The command's effect on the load.
    #[serde(flatten)]
    pub effect: FaultEffect,
}

/// The load's results from the start of one command to the start of the next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultEffect {
    /// The period up to the end of the disturbance; `None` if there was no disturbance.
    pub during: Option<FaultPeriod>,
    /// The period after the disturbance; `None` if the disturbance did not end.
    pub after: Option<FaultPeriod>,
    /// From the command's start until the load was normal again.
    pub recovery_s: Option<f64>,
    /// From the command's start until the disturbance began; `None` if there was no disturbance.
    pub onset_s: Option<f64>,
    /// How much of the time until the recovery was abnormal.
    pub disturbed_s: Option<f64>,
    /// How much of `after` was abnormal. These spikes came too late to be attributed to the command.
    pub unattributed_s: Option<f64>,
}

/// Consecutive intervals, merged.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct FaultPeriod {
    /// The period's start, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The length of the period in seconds.
    pub length_s: f64,
    /// Acknowledged records.
    pub records_per_s: f64,
    /// Consumed records.
    pub records_read_per_s: f64,
    /// Response times of the records that were acknowledged in the period.
    pub response_us: Option<Percentiles>,
    /// End-to-end latency of the records that were consumed in the period.
    pub end_to_end_us: Option<Percentiles>,
}

impl From<&Interval> for FaultPeriod {
    fn from(interval: &Interval) -> Self {
        let per_s = |records| Rates::of(records, 0, interval.length).records_per_s;
        FaultPeriod {
            start_s: interval.start.as_secs_f64(),
            length_s: interval.length.as_secs_f64(),
            records_per_s: per_s(interval.counts.records_in),
            records_read_per_s: per_s(interval.counts.records_out),
            response_us: Percentiles::of(interval.latency.produce_response.as_ref()),
            end_to_end_us: Percentiles::of(interval.latency.end_to_end.as_ref()),
        }
    }
}

impl FaultPeriod {
    /// Formats the period's time range, such as `60–63 s`.
    pub fn span(&self) -> String {
        format!("{:.0}–{:.0} s", self.start_s, self.start_s + self.length_s)
    }
}

impl Faults {
    /// The commands and faults during the measurement, which are all but `down`.
    pub fn timed(&self) -> impl Iterator<Item = &FaultCommand> {
        self.commands.iter().filter(|command| command.action != Some(FaultAction::Down))
    }

    /// The number of brokers that built-in faults took down and did not repair.
    pub fn brokers_left_down(&self) -> usize {
        self.brokers_down_at(f64::INFINITY)
    }

    /// The number of brokers that built-in faults had taken down and not yet repaired at `at_s`.
    pub fn brokers_down_at(&self, at_s: f64) -> usize {
        let has_started = |step: &&FaultCommand| step.started_s.is_some_and(|started_s| started_s <= at_s);
        let actions = self.commands.iter().filter(has_started).filter_map(|step| step.action);

        let faults = actions.clone().filter(|action| action.takes_broker_down()).count();
        faults.saturating_sub(actions.filter(|action| action.is_repair()).count())
    }

    /// Whether a built-in fault affected broker `id`.
    pub fn has_affected(&self, id: i32) -> bool {
        self.commands.iter().any(|step| step.broker.is_some_and(|broker| broker.id == id))
    }

    /// The end of the last built-in fault or repair that ran, or its start if it did not finish.
    pub fn last_built_in_s(&self) -> Option<f64> {
        let last = self.commands.iter().rfind(|step| step.action.is_some() && step.started_s.is_some())?;
        Some(last.started_s? + last.took_s.unwrap_or(0.0))
    }

    /// If the load was still disturbed at the end, a lower bound of the time to recover.
    pub fn unrecovered_s(&self) -> Option<f64> {
        let first = self.timed().find(|command| command.effect.recovery_s.is_none())?;
        let last =
            first.effect.during.and(self.commands.iter().rev().find_map(|command| command.effect.during))?;
        Some(last.start_s + last.length_s - first.started_s?)
    }

    /// The abnormal time that no recovery time includes; `None` if there was none.
    pub(crate) fn unattributed_s(&self) -> Option<f64> {
        let seconds: f64 = self.commands.iter().filter_map(|command| command.effect.unattributed_s).sum();
        (seconds > 0.0).then_some(seconds)
    }

    /// Every period with its name, in order of time.
    pub fn periods(&self) -> impl Iterator<Item = (String, FaultPeriod)> {
        let later = (1..).zip(&self.commands).flat_map(|(number, FaultCommand { effect, .. })| {
            [(format!("during {number}"), effect.during), (format!("after {number}"), effect.after)]
        });
        let all = std::iter::once(("before".to_string(), self.before)).chain(later);
        all.filter_map(|(name, period)| Some((name, period?)))
    }
}

impl NormalRange {
    /// The limits that apply to a load like `before`, in words.
    pub fn sentence(&self, before: &FaultPeriod) -> String {
        let latency = |name, us: f64| format!("{name} p99 up to {}", units::latency((us * 1e3) as u64));
        let rate = |name, per_s: f64| {
            (per_s >= 1.0).then(|| format!("about {} records/s or more {name}", units::grouped(per_s as u64)))
        };
        let limits = [
            before.response_us.map(|_| latency("response", self.response_p99_us)),
            before.end_to_end_us.map(|_| latency("end-to-end", self.end_to_end_p99_us)),
            rate("acknowledged", self.records_per_s),
            rate("read", self.records_read_per_s),
        ];
        limits.into_iter().flatten().collect::<Vec<_>>().join(" · ")
    }
}

impl FaultCommand {
    /// Whether this is a command or a built-in fault.
    pub fn kind(&self) -> EventKind {
        if self.action.is_some() { EventKind::Fault } else { EventKind::Command }
    }

    /// Whether this gave a broker a new process.
    pub fn has_restarted_broker(&self) -> bool {
        self.started_s.is_some()
            && matches!(self.action, Some(FaultAction::Restart | FaultAction::RollingRestart))
    }

    /// Returns the command's mark on the timeline, if it was run.
    pub fn event(&self) -> Option<TimelineEvent> {
        let (start_s, length_s) = (self.started_s?, self.took_s.unwrap_or(0.0));
        Some(TimelineEvent { kind: self.kind(), start_s, length_s, label: self.command.clone() })
    }

    /// When the command ran and how it ended.
    pub fn status(&self) -> String {
        match (self.started_s, self.took_s, self.exit_code) {
            _ if self.action == Some(FaultAction::Down) => "before the load".to_string(),
            (None, ..) => format!("at {:.1} s · not run", self.at_s),
            (Some(at), None, _) => format!("at {at:.1} s · did not finish"),
            (Some(at), Some(took), None) => format!("at {at:.1} s · took {took:.1} s"),
            (Some(at), Some(took), Some(code)) => {
                format!("at {at:.1} s · exit code {code} after {took:.1} s")
            }
        }
    }

    /// Describes the command's effect on the load.
    pub fn recovery(&self) -> String {
        let FaultEffect { during, after, recovery_s, onset_s, disturbed_s, unattributed_s } = self.effect;
        let outcome = match (during, after, recovery_s) {
            _ if self.action == Some(FaultAction::Down) => "degraded throughout".to_string(),
            (None, None, _) => "not assessed".to_string(),
            (None, Some(_), _) if unattributed_s > Some(0.0) => "no immediate effect".to_string(),
            (None, Some(_), _) => "no measurable effect".to_string(),
            (Some(_), _, None) => "did not recover".to_string(),
            (Some(_), Some(_), Some(seconds)) => format!("recovered in {seconds:.1} s"),
            (Some(_), None, Some(seconds)) => format!("recovered in {seconds:.1} s, after a later step"),
        };
        let disturbed = onset_s
            .zip(disturbed_s)
            .map(|(onset, disturbed)| format!("onset after {onset:.1} s · abnormal for {disturbed:.1} s"));
        let later = unattributed_s
            .filter(|seconds| *seconds > 0.0)
            .map(|seconds| format!("{seconds:.1} s of later spikes not counted"));
        [Some(outcome), disturbed, later].into_iter().flatten().collect::<Vec<_>>().join(" · ")
    }
}
