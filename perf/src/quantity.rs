//! Parses human-readable durations, byte counts and size ranges, such as `30s`, `16KiB` and `100..2000`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use base::record::Codec;
use load::plan::{Acks, Sizes, Stage, TransactionSize, WeightedSize};
use serde::de::{Deserialize, Deserializer, Visitor};

/// A duration such as `30s`, `500ms`, `1.5h` or `1m30s`. A bare number means seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DurationArg(pub Duration);

/// A number of bytes: `1024`, `16KiB`, `1MB`, `2GiB`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bytes(pub u64);

/// One size or a uniform range: `1KiB` or `100..2000`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizeRange {
    /// The smallest size.
    pub min: u64,
    /// The largest size.
    pub max: u64,
}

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

/// A codec by its Kafka name: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CodecArg(pub Codec);

/// When a producer commits: after a record count such as `1000`, or a time such as `10ms`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionSizeArg(pub TransactionSize);

/// A fraction, written as `50%` or `0.5`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Fraction(pub f64);

/// A sequence of rates with their durations, such as `5000 for 10s, 40000 for 500ms`.
#[derive(Clone, PartialEq, Debug)]
pub struct RatePlan(pub Vec<Stage>);

/// A setting: `name=value`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingArg {
    /// The setting name.
    pub name: String,
    /// The setting's value.
    pub value: String,
}

const ACKS: [(&str, Acks); 4] =
    [("all", Acks::All), ("1", Acks::Leader), ("0", Acks::None), ("-1", Acks::All)];

const CODECS: [(&str, Codec); 5] = [
    ("none", Codec::None),
    ("gzip", Codec::Gzip),
    ("snappy", Codec::Snappy),
    ("lz4", Codec::Lz4),
    ("zstd", Codec::Zstd),
];

const BYTE_UNITS: [(&str, u64); 11] = [
    ("gib", 1 << 30),
    ("mib", 1 << 20),
    ("kib", 1 << 10),
    ("gb", 1_000_000_000),
    ("mb", 1_000_000),
    ("kb", 1_000),
    ("g", 1 << 30),
    ("m", 1 << 20),
    ("k", 1 << 10),
    ("b", 1),
    ("", 1),
];

/// Splits `12.5MiB` into its number and its unit in lower case.
fn split(text: &str) -> Option<(f64, String)> {
    let text = text.trim();
    let at = text.find(|c: char| !(c.is_ascii_digit() || c == '.' || c == '_')).unwrap_or(text.len());
    let number: f64 = text[..at].replace('_', "").parse().ok()?;
    Some((number, text[at..].trim().to_ascii_lowercase()))
}

/// Returns `number` times a unit of time, which defaults to seconds. Unlike humantime, this rounds to nanoseconds,
/// because scripts compute values such as `0.30000000000000004s`.
fn scaled(number: f64, unit: &str) -> Option<Duration> {
    let unit = if unit.is_empty() { "s" } else { unit };
    let one = humantime::parse_duration(&format!("1{unit}")).ok()?;
    Duration::try_from_secs_f64(number * one.as_secs_f64()).ok()
}

impl FromStr for DurationArg {
    type Err = String;

    fn from_str(text: &str) -> Result<DurationArg, String> {
        // Units are read in lower case, because humantime would read `5M` as five months.
        let duration = match split(text) {
            Some((number, unit)) if unit.chars().all(char::is_alphabetic) => scaled(number, &unit),
            _ => humantime::parse_duration(&text.to_ascii_lowercase()).ok(),
        };
        duration.map(DurationArg).ok_or_else(|| format!("{text:?} is not a time; write 30s, 500ms or 1m30s"))
    }
}

impl FromStr for Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Bytes, String> {
        let parsed = split(text).and_then(|(number, unit)| {
            let (_, factor) = BYTE_UNITS.iter().find(|(name, _)| *name == unit)?;
            let bytes = number * *factor as f64;
            (bytes < 2f64.powi(63)).then_some(bytes as u64)
        });
        parsed.map(Bytes).ok_or_else(|| format!("{text:?} is not a size; write 1024, 16KiB or 2GB"))
    }
}

impl FromStr for SizeRange {
    type Err = String;

    fn from_str(text: &str) -> Result<SizeRange, String> {
        match text.split_once("..") {
            Some((min, max)) => Ok(SizeRange {
                min: min.parse::<Bytes>()?.0,
                max: max.trim_start_matches('=').parse::<Bytes>()?.0,
            }),
            None => {
                let Bytes(n) = text.parse()?;
                Ok(SizeRange { min: n, max: n })
            }
        }
    }
}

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
        let known = ACKS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        known.map(|(_, acks)| AcksArg(*acks)).ok_or_else(|| format!("{text:?} is not all, 1 or 0"))
    }
}

impl FromStr for CodecArg {
    type Err = String;

    fn from_str(text: &str) -> Result<CodecArg, String> {
        // Also accept `uncompressed`, the name that the topic setting uses.
        let text = if text.eq_ignore_ascii_case("uncompressed") { "none" } else { text };
        let known = CODECS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        known
            .map(|(_, codec)| CodecArg(*codec))
            .ok_or_else(|| format!("{text:?} is not none, gzip, snappy, lz4 or zstd"))
    }
}

impl FromStr for Fraction {
    type Err = String;

    fn from_str(text: &str) -> Result<Fraction, String> {
        let (number, unit) = match text.trim().strip_suffix('%') {
            Some(number) => (number, 0.01),
            None => (text, 1.0),
        };
        let share = number.trim().parse::<f64>().ok().map(|n| n * unit).filter(|s| (0.0..=1.0).contains(s));
        share
            .map(Fraction)
            .ok_or_else(|| format!("{text:?} is not a fraction between 0 and 1; write 50% or 0.5"))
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

impl FromStr for SettingArg {
    type Err = String;

    fn from_str(text: &str) -> Result<SettingArg, String> {
        let (name, value) =
            text.split_once('=').ok_or_else(|| format!("{text:?} is not a setting; write name=value"))?;
        Ok(SettingArg { name: name.trim().to_string(), value: value.trim().to_string() })
    }
}

impl fmt::Display for Fraction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0 * 100.0)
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

impl fmt::Display for SettingArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value)
    }
}

impl fmt::Display for AcksArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.word())
    }
}

impl fmt::Display for CodecArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = CODECS.iter().find(|(_, codec)| *codec == self.0).expect("every codec has a name").0;
        f.write_str(word)
    }
}

impl fmt::Display for DurationArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Format zero and sub-millisecond times by hand, because `Debug` uses other units for them and the text must
        // be parseable again.
        match self.0.as_nanos() {
            0 => f.write_str("0s"),
            nanos @ 1..1_000_000 => write!(f, "{}us", nanos as f64 / 1e3),
            _ => write!(f, "{:?}", self.0),
        }
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (unit, factor) in [("GiB", 1u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)] {
            if self.0 >= factor && self.0.is_multiple_of(factor) {
                return write!(f, "{}{unit}", self.0 / factor);
            }
        }
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for SizeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max { Bytes(self.min).fmt(f) } else { write!(f, "{}..{}", self.min, self.max) }
    }
}

/// Deserializes a quantity from a workload file, where it is a string or a bare number.
fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err = String>>(deserializer: D) -> Result<T, D::Error> {
    struct Text<T>(std::marker::PhantomData<T>);
    impl<T: FromStr<Err = String>> Visitor<'_> for Text<T> {
        type Value = T;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number or a string with a unit")
        }
        fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
            text.parse().map_err(E::custom)
        }
        fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<T, E> {
            self.visit_str(&number.to_string())
        }
        fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<T, E> {
            self.visit_str(&number.to_string())
        }
        fn visit_f64<E: serde::de::Error>(self, number: f64) -> Result<T, E> {
            self.visit_str(&number.to_string())
        }
    }
    deserializer.deserialize_any(Text(std::marker::PhantomData))
}

macro_rules! deserialize_as_text {
    ($($quantity:ty),*) => {
        $(
            impl<'de> Deserialize<'de> for $quantity {
                fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$quantity, D::Error> {
                    deserialize(deserializer)
                }
            }
        )*
    };
}

deserialize_as_text!(
    DurationArg,
    Bytes,
    RecordSizes,
    ThreadsArg,
    AcksArg,
    CodecArg,
    Fraction,
    RatePlan,
    TransactionSizeArg
);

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
    fn durations_with_units_are_parsed() {
        let cases = [
            ("30s", 30_000),
            ("500ms", 500),
            ("2m", 120_000),
            ("1.5s", 1_500),
            ("7", 7_000),
            ("0.25", 250),
            (".5s", 500),
            ("1.5h", 5_400_000),
            ("2_000us", 2),
            ("10 S", 10_000),
            ("5M", 300_000),
            ("0.30000000000000004s", 300),
            ("1m30s", 90_000),
            ("2M30S", 150_000),
            ("1d 12h", 129_600_000),
        ];
        for (text, ms) in cases {
            assert_eq!(text.parse::<DurationArg>().map(|s| s.0.as_millis()), Ok(ms), "{text}");
        }
        for bad in ["", "s", "-3s", "-3", "3 fortnights", "1e400s", "inf", "nan", "1m30", "1,5s"] {
            assert!(bad.parse::<DurationArg>().is_err(), "{bad}");
        }
    }

    #[test]
    fn sizes_with_units_are_parsed() {
        let cases =
            [("1024", 1024), ("16KiB", 16_384), ("16k", 16_384), ("1MB", 1_000_000), ("0.5 GiB", 1 << 29)];
        for (text, bytes) in cases {
            assert_eq!(text.parse(), Ok(Bytes(bytes)), "{text}");
        }
        assert_eq!("100..2KiB".parse(), Ok(SizeRange { min: 100, max: 2048 }));
        assert!("100..".parse::<SizeRange>().is_err());
        assert!("99999999999GiB".parse::<Bytes>().is_err());
        assert_eq!(Bytes(16_384).to_string(), "16KiB");
    }

    #[test]
    fn fractions_rate_plans_and_settings_are_parsed_and_printed() {
        assert_eq!("50%".parse(), Ok(Fraction(0.5)));
        for (text, codec) in [("LZ4", Codec::Lz4), ("uncompressed", Codec::None), ("none", Codec::None)] {
            assert_eq!(text.parse(), Ok(CodecArg(codec)), "{text}");
        }
        assert_eq!("0.25".parse::<Fraction>().map(|s| s.to_string()), Ok("25%".to_string()));
        assert!("101%".parse::<Fraction>().is_err() && "half".parse::<Fraction>().is_err());
        let plan: RatePlan = "5_000 for 10s, 0 for 1.5s,40000 for 500ms".parse().expect("a plan");
        assert_eq!(plan.to_string(), "5000 for 10s, 0 for 1.5s, 40000 for 500ms");
        assert!("5000".parse::<RatePlan>().is_err() && "".parse::<RatePlan>().is_err());
        assert_eq!("a.b = c=d".parse::<SettingArg>().map(|p| p.to_string()), Ok("a.b=c=d".to_string()));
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
