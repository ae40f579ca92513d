//! Parses the option values that describe a load, such as weighted record sizes and rate plans.

use std::fmt;
use std::str::FromStr;

use load::plan::{Acks, Sizes, Stage, TransactionSize, WeightedSize};
use serde::de::{Deserialize, Deserializer};
use text::quantity::{DurationArg, SettingArg, SizeRange};

/// One [`SizeRange`], or several with relative weights: `100:90,1KiB..4KiB:10`.
#[derive(Clone, PartialEq, Debug)]
pub struct RecordSizes(Vec<(SizeRange, f64)>);

/// The number of load generator threads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ThreadsArg {
    /// One thread per free CPU.
    Auto,
    /// A fixed number.
    Count(usize),
}

/// A producer's `acks` setting: `all`, `1` or `0`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcksArg(pub Acks);

/// When a producer commits: after a record count such as `1000`, or a time such as `10ms`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionSizeArg(pub TransactionSize);

/// A sequence of rates with their durations, such as `5000 for 10s, 40000 for 500ms`.
#[derive(Clone, PartialEq, Debug)]
pub struct RatePlan(pub Vec<Stage>);

impl RecordSizes {
    /// The smallest and the largest size.
    #[must_use]
    pub fn bounds(&self) -> Sizes {
        let (min, max) = self
            .0
            .iter()
            .fold((u64::MAX, 0), |(min, max), (range, _)| (range.min.min(min), range.max.max(max)));
        Sizes { min: min as usize, max: max as usize }
    }

    /// Returns each size range with its weight. Empty if there is only one size or range.
    #[must_use]
    pub fn weights(&self) -> Vec<WeightedSize> {
        let class = |&(range, weight): &(SizeRange, f64)| WeightedSize {
            sizes: Sizes { min: range.min as usize, max: range.max as usize },
            weight,
        };
        if self.0.len() == 1 { Vec::new() } else { self.0.iter().map(class).collect() }
    }
}

impl From<SizeRange> for RecordSizes {
    fn from(range: SizeRange) -> RecordSizes {
        RecordSizes(vec![(range, 1.0)])
    }
}

impl FromStr for RecordSizes {
    type Err = String;

    fn from_str(text: &str) -> Result<RecordSizes, String> {
        if !text.contains([':', ',']) {
            return text.parse::<SizeRange>().map(RecordSizes::from);
        }
        text.split(',').map(weighted_range).collect::<Result<_, _>>().map(RecordSizes)
    }
}

fn weighted_range(text: &str) -> Result<(SizeRange, f64), String> {
    /// The largest weight. It keeps the weighted sum of all sizes finite.
    const WEIGHT_MAX: f64 = 1e18;
    let (range, weight) = text
        .split_once(':')
        .ok_or_else(|| format!("{text:?} is not SIZE:WEIGHT; write a list such as 100:90,1KiB..4KiB:10"))?;
    let range: SizeRange = range.parse()?;
    if range.min > range.max {
        return Err(format!("invalid range in {text:?}; write the smaller size first"));
    }
    match weight.trim().trim_end_matches('%').parse() {
        Ok(weight) if weight > 0.0 && weight <= WEIGHT_MAX => Ok((range, weight)),
        _ => Err(format!("the weight in {text:?} must be a number above 0 and at most {WEIGHT_MAX:e}")),
    }
}

impl fmt::Display for RecordSizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [(range, _)] = &self.0[..] {
            return range.fmt(f);
        }
        let classes: Vec<String> = self.0.iter().map(|(range, weight)| format!("{range}:{weight}")).collect();
        f.write_str(&classes.join(","))
    }
}

impl FromStr for ThreadsArg {
    type Err = String;

    fn from_str(text: &str) -> Result<ThreadsArg, String> {
        match text.parse() {
            Ok(count) if count > 0 => Ok(ThreadsArg::Count(count)),
            _ if text.eq_ignore_ascii_case("auto") => Ok(ThreadsArg::Auto),
            _ => Err(format!("{text:?} is neither a positive number nor auto")),
        }
    }
}

impl fmt::Display for ThreadsArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ThreadsArg::Auto => f.write_str("auto"),
            ThreadsArg::Count(count) => write!(f, "{count}"),
        }
    }
}

impl FromStr for AcksArg {
    type Err = String;

    fn from_str(text: &str) -> Result<AcksArg, String> {
        text.parse().map(AcksArg)
    }
}

/// A bare number is a record count, and a number with a unit is a duration.
impl FromStr for TransactionSizeArg {
    type Err = String;

    fn from_str(text: &str) -> Result<TransactionSizeArg, String> {
        let size = if text.ends_with(char::is_alphabetic) {
            text.parse().ok().map(|DurationArg(length)| TransactionSize::Time(length))
        } else {
            text.replace('_', "").parse().ok().map(TransactionSize::Records)
        };
        size.map(TransactionSizeArg).ok_or_else(|| {
            format!("{text:?} is neither a number of records, such as 1000, nor a time, such as 10ms")
        })
    }
}

impl fmt::Display for TransactionSizeArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            TransactionSize::Records(records) => write!(f, "{records}"),
            TransactionSize::Time(length) => write!(f, "{}", DurationArg(length)),
        }
    }
}

impl FromStr for RatePlan {
    type Err = String;

    fn from_str(text: &str) -> Result<RatePlan, String> {
        let stage = |part: &str| {
            let (rate, length) = part.split_once(" for ")?;
            let records_per_s = rate.trim().replace('_', "").parse().ok()?;
            Some(Stage { records_per_s, length: length.parse::<DurationArg>().ok()?.0 })
        };
        let stages: Option<Vec<Stage>> = text.split(',').map(stage).collect();
        stages
            .map(RatePlan)
            .ok_or_else(|| format!("{text:?} is not a rate plan; write \"5000 for 10s, 40000 for 500ms\""))
    }
}

impl fmt::Display for RatePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, stage) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            write!(f, "{comma}{} for {}", stage.records_per_s, DurationArg(stage.length))?;
        }
        Ok(())
    }
}

impl fmt::Display for AcksArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.word())
    }
}

text::deserialize_as_text!(RecordSizes, ThreadsArg, AcksArg, RatePlan, TransactionSizeArg);

/// Deserializes a workload file's table of settings, sorted by name.
pub(crate) fn pairs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SettingArg>, D::Error> {
    let table = toml::Table::deserialize(deserializer)?;
    let mut pairs: Vec<SettingArg> = table
        .into_iter()
        .map(|(name, value)| match value {
            toml::Value::String(value) => SettingArg { name, value },
            other => SettingArg { name, value: other.to_string() },
        })
        .collect();
    pairs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_plans_are_parsed_and_printed() {
        let plan: RatePlan = "5_000 for 10s, 0 for 1.5s,40000 for 500ms".parse().expect("a plan");
        assert_eq!(plan.to_string(), "5000 for 10s, 0 for 1.5s, 40000 for 500ms");
        assert!("5000".parse::<RatePlan>().is_err() && "".parse::<RatePlan>().is_err());
    }

    #[test]
    fn weighted_sizes_are_normalized_and_validated() {
        let mix: RecordSizes = "100:75%, 1000..3kB:25%".parse().expect("weighted sizes");
        assert_eq!(mix.to_string(), "100:75,1000..3000:25");
        assert_eq!(mix.bounds(), Sizes { min: 100, max: 3000 });
        for invalid in
            ["1,000", "100:", "100:1,", "100:0", "100:-1,200:2", "100:nan", "100:inf", "90..30:1,50:1"]
        {
            assert!(invalid.parse::<RecordSizes>().is_err(), "{invalid}");
        }
    }
}
