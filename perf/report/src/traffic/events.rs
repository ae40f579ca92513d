//! The events that are marked on a run's timeline.

use serde::{Deserialize, Serialize};

/// The kind of a timeline event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A command of the user ran.
    Command,
    /// A built-in fault or repair was applied.
    Fault,
    /// Partitions moved to another leader.
    LeaderChange,
    /// Partitions lost their leader, and no other broker took over.
    LeaderUnavailable,
    /// Members of consumer groups or share groups got new assignments.
    Rebalance,
    /// Consumers drained a backlog. Only charts use this kind; `report.json` has the period in `drain`.
    Drain,
}

impl EventKind {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Fault => "fault",
            Self::LeaderChange => "leader change",
            Self::LeaderUnavailable => "leader unavailable",
            Self::Rebalance => "rebalance",
            Self::Drain => "drain",
        }
    }
}

/// One mark on the timeline.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TimelineEvent {
    /// The kind of event.
    pub kind: EventKind,
    /// Start time, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The event's duration in seconds, or zero if it has none.
    pub length_s: f64,
    /// Details as plain text.
    pub label: String,
}

impl TimelineEvent {
    /// The few words that mark the event in a chart. For a fault, they are its label without the broker's roles.
    pub fn name(&self) -> &str {
        match self.kind {
            EventKind::Fault => self.label.split_once(" (").map_or(self.label.as_str(), |(action, _)| action),
            kind => kind.name(),
        }
    }

    /// States the kind, time and details of the event.
    pub fn sentence(&self) -> String {
        format!("{} at {:.1} s: {}", self.kind.name(), self.start_s, self.label)
    }
}
