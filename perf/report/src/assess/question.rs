//! What the user wanted to learn from a run. It chooses the first sentence and the first chart.

use crate::RunReport;
use crate::judge::{LoadShape, Reason};

/// The question that a run answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// How long did clients wait during a fault, and when did the cluster recover?
    Fault,
    /// How fast is a backlog read, and what does that cost the producers?
    Drain,
    /// How much can the brokers handle?
    Throughput,
    /// How long do requests take?
    Latency,
}

impl RunReport {
    /// Returns the run's question. It follows from what the user asked for, never from how the run went.
    pub fn question(&self) -> Question {
        let has_kill = self.failover.as_ref().is_some_and(|failover| failover.killed.is_some());
        if self.faults.is_some() || has_kill {
            return Question::Fault;
        }
        if self.drain.is_some() && self.catch_up.is_some() {
            return Question::Drain;
        }

        let facts = self.facts();
        match facts.load {
            LoadShape::ReadOnly => Question::Throughput,
            // The latency of a closed loop measures only its own queue, unless each connection has one request.
            LoadShape::ClosedLoop if facts.has(Reason::OwnRate) => Question::Throughput,
            LoadShape::ClosedLoop | LoadShape::FixedRate | LoadShape::ShareOfMax => Question::Latency,
        }
    }
}
