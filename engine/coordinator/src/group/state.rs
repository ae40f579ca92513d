//! The states of a classic group.

/// The state of a classic group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The group has no members, but may have committed offsets.
    Empty,
    /// The group is waiting for its members to rejoin.
    PreparingRebalance,
    /// All members have joined, and the group is waiting for the leader's assignment.
    CompletingRebalance,
    /// The assignment is complete.
    Stable,
}

impl State {
    /// Returns Kafka's name for the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::PreparingRebalance => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }
}
