//! What goes wrong between machines, and how often it did.

/// The faults of a network. Everything is off by default; each is looked at when somebody dials or sends, so many times in a
/// million.
#[derive(Clone, Debug, Default)]
pub struct NetFaults {
    /// A connection is refused.
    pub refused_ppm: u32,
    /// What dials hears nothing.
    pub unheard_ppm: u32,
    /// A frame takes up to 300 ms, and those behind it with it.
    pub slow_ppm: u32,
    /// One direction of a connection stands still for up to 5 s.
    pub stalled_ppm: u32,
    /// A connection breaks with what was under way. Each end is told by itself, or not.
    pub cut_ppm: u32,
}

/// How often what happened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NetFaultCounts {
    /// Connections that were refused.
    pub refused: u64,
    /// Dials that nobody heard.
    pub unheard: u64,
    /// Slow frames.
    pub slow: u64,
    /// Directions that stood still.
    pub stalled: u64,
    /// Connections that broke.
    pub cut: u64,
    /// Frames that never arrived.
    pub lost: u64,
    /// Connections that began while an older one between the same machines still had frames to deliver.
    pub overtaken: u64,
}

impl NetFaultCounts {
    /// Kinds of trouble that never were: a run that has some has tested little.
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
