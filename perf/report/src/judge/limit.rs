//! Compares a figure with a limit, such as `< 3ms`.

use text::exit;

use super::figure::Figure;
use super::unit::MetricUnit;

/// A limit in its metric's unit.
#[derive(Clone, Copy, PartialEq, Debug)]
#[expect(missing_docs, reason = "the variants are the operators' names")]
pub enum Limit {
    Below(f64),
    AtMost(f64),
    Above(f64),
    AtLeast(f64),
}

impl Limit {
    /// Parses a limit such as `< 3ms` on the metric at `path`.
    ///
    /// # Errors
    /// If the operator is missing, or the value does not fit the metric's unit.
    pub fn parse(path: &str, text: &str) -> Result<Limit, String> {
        // Longer operators come first, because `<` is a prefix of `<=`.
        let operators = [
            ("<=", Limit::AtMost as fn(f64) -> Limit),
            (">=", Limit::AtLeast),
            ("<", Limit::Below),
            (">", Limit::Above),
        ];
        let found = operators.iter().find_map(|(sign, limit)| Some((limit, text.strip_prefix(sign)?)));
        let (limit, value) = found.ok_or_else(|| format!("{text:?} is not a limit; write \"< 3ms\""))?;
        Ok(limit(MetricUnit::of(path).read(value.trim())?))
    }

    /// Whether the limit is an upper one.
    pub fn is_ceiling(self) -> bool {
        matches!(self, Limit::Below(_) | Limit::AtMost(_))
    }

    /// Whether an exact value meets the limit.
    pub fn holds(self, value: f64) -> bool {
        match self {
            Limit::Below(limit) => value < limit,
            Limit::AtMost(limit) => value <= limit,
            Limit::Above(limit) => value > limit,
            Limit::AtLeast(limit) => value >= limit,
        }
    }

    /// Judges a figure by its bounds. A figure without a value meets no limit.
    pub fn judge(self, figure: &Figure) -> LimitVerdict {
        match (self.holds(figure.low), self.holds(figure.high)) {
            (true, true) => LimitVerdict::Met,
            (false, false) => LimitVerdict::Unmet,
            _ => LimitVerdict::Open,
        }
    }
}

/// The result of comparing a figure with a limit. The best comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LimitVerdict {
    /// The limit holds at both bounds.
    Met,
    /// The limit lies between the bounds.
    Open,
    /// The limit holds at neither bound, or its metric was not measured.
    Unmet,
}

impl LimitVerdict {
    /// Returns the verdict of repeated runs, which is the worst that at least half of them reach. An outlier does not
    /// decide.
    pub fn of_runs(runs: impl IntoIterator<Item = LimitVerdict>) -> LimitVerdict {
        let mut runs = Vec::from_iter(runs);
        runs.sort_unstable();
        runs.get(runs.len() / 2).copied().unwrap_or(LimitVerdict::Met)
    }
}

impl LimitVerdict {
    /// Returns the exit code of a command that ends with this verdict.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Met => 0,
            Self::Open => exit::INVALID,
            Self::Unmet => exit::SLO,
        }
    }
}
