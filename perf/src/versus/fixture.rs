//! Test fixtures: a minimal suite, and run results for it.

use std::collections::BTreeMap;

use report::compare::metric::MetricSpec;
use report::compare::threshold::Thresholds;
use report::versus::document::{ResultDocument, Side, SlotDocument};

use super::suite::Suite;

/// Returns the result of a valid, undisturbed run.
pub(super) fn slot(pair: u32, side: Side, value: f64) -> SlotDocument {
    SlotDocument {
        pair,
        side,
        folder: String::new(),
        tries: 1,
        verdict: "valid".to_string(),
        notes: Vec::new(),
        disturbed: Some(false),
        conditions: Default::default(),
        warm_up: None,
        quiet: None,
        time: Default::default(),
        bytes_max: 0,
        values: BTreeMap::from([("p99".to_string(), Some(value)), ("share".to_string(), Some(value))]),
    }
}

/// Returns a suite with two metrics: the plain metric `p99`, and `share`, a ratio to a hardware limit from the same
/// run.
pub(super) fn suite() -> Suite {
    let text = "[rule]\nwindow = '5s'\ntolerance = 0.05\nwarm-max = '1s'\nquiet-max = '1s'\ndirty-max = '1MiB'\n\
                slot-bytes = '1GiB'\n[figure.p99]\nlabel = 'p99'\nunit = 'us'\nbetter = 'lower'\npath = 'fetch_us.p99'\n\
                [figure.share]\nlabel = 's'\nunit = '×'\nbetter = 'lower'\npath = 'share_of_floor[figure=p].ratio'\n\
                [[row]]\nname = 'r'\ntitle = 'R'\nworkload = 'w'\ntheirs = 'flushed'\nfigures = ['p99', 'share']\n";
    toml::from_str(text).expect("a suite")
}

/// Compares one metric with the default thresholds.
pub(super) fn result(name: &str, spec: &MetricSpec, slots: &[SlotDocument]) -> ResultDocument {
    report::versus::result::result(name, spec, slots, &Thresholds::default())
}
