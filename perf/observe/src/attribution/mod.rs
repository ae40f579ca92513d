//! Attributes the worst intervals of a run to a stage of a Ringlog broker, and reports container limits.
//!
//! | File | Purpose |
//! |---|---|
//! | `monitor` | One polling thread per broker, and the handle that a run uses |
//! | `reading` | The admin endpoint's `/stages` page, and the change between two readings |
//! | `activity` | What a broker did in a span of time |
//! | `history` | A broker's activity over the run, in bounded memory |
//! | `window` | Which activity can belong to a peak |
//! | `diagnosis` | The rules that choose a cause |
//!
//! Invariants:
//! - Only `monitor` does I/O or reads a clock. The load never waits for it.
//! - Times are Unix seconds on the generator's clock, so the brokers' clocks need not agree.
//! - Missing metrics are never taken as evidence that a broker was healthy.

mod activity;
mod diagnosis;
mod history;
mod monitor;
mod reading;
#[cfg(test)]
mod tests;
mod window;

pub(crate) use monitor::StageMonitor;
