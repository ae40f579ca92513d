//! Network faults between machines, and counters of their occurrences.

/// The probabilities of network faults, in parts per million per connection attempt or send. All are 0 by default.
#[derive(Clone, Debug, Default)]
pub struct NetFaults {
    /// The probability that a connection attempt is refused.
    pub refused_ppm: u32,
    /// The probability that a connection attempt gets no response.
    pub dial_timeout_ppm: u32,
    /// The probability that a frame is delayed by up to 300 ms, which also delays the frames after it.
    pub slow_ppm: u32,
    /// The probability that one direction of a connection stalls for up to 5 s.
    pub stalled_ppm: u32,
    /// The probability that a connection breaks and loses in-flight frames. Each end may or may not be notified.
    pub cut_ppm: u32,
}

/// Counts the network faults that were injected.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NetFaultCounts {
    /// Connections that were refused.
    pub refused: u64,
    /// Connection attempts that got no response.
    pub unheard: u64,
    /// The number of delayed frames.
    pub slow: u64,
    /// Stalls of one direction of a connection.
    pub stalled: u64,
    /// Connections that broke.
    pub cut: u64,
    /// Frames that never arrived.
    pub lost: u64,
    /// Connections opened while an older one between the same machines still had frames in flight.
    pub overtaken: u64,
}

impl NetFaultCounts {
    /// Returns the fault types that never occurred, which indicates insufficient coverage.
    #[must_use]
    pub fn missing(&self) -> Vec<&'static str> {
        let all = [
            ("refused", self.refused),
            ("unheard", self.unheard),
            ("slow", self.slow),
            ("stalled", self.stalled),
            ("cut", self.cut),
            ("lost", self.lost),
            ("overtaken", self.overtaken),
        ];
        all.into_iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect()
    }
}
