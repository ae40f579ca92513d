//! The result of a *sweep*: one system under several rates, from `bench search` or `bench curve`.
//! `docs/reference/report-schema.md` describes each key.
//!
//! | File | Purpose |
//! |---|---|
//! | `document` | `curve.json` and its highest sustainable rate |
//! | `point` | The figures and the status of one rate |
//! | `trials` | Combines repeated trials, and derives the capacity range |
//! | `assessment` | Decides whether a run's rate is sustainable |
//! | `consumers` | Decides whether the consumers kept up |
//! | `files` | Reads a sweep |

mod assessment;
mod consumers;
mod document;
mod files;
mod point;
#[cfg(test)]
mod tests;
mod trials;

pub use assessment::assess;
pub use consumers::ConsumerProgress;
pub use document::{
    CURVE_SCHEMA_VERSION, CurveDocument, CurveKind, CurveLimit, POINTS_MAX, SearchResult, bracket, is_futile,
};
pub use files::{read, read_run};
pub use point::{CurvePoint, LimitingFactor, PointLatency, RateStatus, rate_text};
pub use trials::CapacityRange;
