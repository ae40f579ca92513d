//! Parses human-readable durations, byte counts and size ranges, such as `30s`, `16KiB` and `100..2000`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use base::record::Codec;
use serde::de::{Deserializer, Visitor};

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

/// A codec by its Kafka name: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CodecArg(pub Codec);

/// A fraction, written as `50%` or `0.5`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Fraction(pub f64);

/// A setting: `name=value`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingArg {
    /// The setting name.
    pub name: String,
    /// The setting's value.
    pub value: String,
}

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

impl fmt::Display for SettingArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value)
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
pub fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err = String>>(
    deserializer: D,
) -> Result<T, D::Error> {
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

/// Implements `Deserialize` for types that are parsed from a string or a bare number.
#[macro_export]
macro_rules! deserialize_as_text {
    ($($quantity:ty),*) => {
        $(
            impl<'de> serde::Deserialize<'de> for $quantity {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<$quantity, D::Error> {
                    $crate::quantity::deserialize(deserializer)
                }
            }
        )*
    };
}

deserialize_as_text!(DurationArg, Bytes, CodecArg, Fraction);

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
    fn fractions_codecs_and_settings_are_parsed_and_printed() {
        assert_eq!("50%".parse(), Ok(Fraction(0.5)));
        for (text, codec) in [("LZ4", Codec::Lz4), ("uncompressed", Codec::None), ("none", Codec::None)] {
            assert_eq!(text.parse(), Ok(CodecArg(codec)), "{text}");
        }
        assert_eq!("0.25".parse::<Fraction>().map(|s| s.to_string()), Ok("25%".to_string()));
        assert!("101%".parse::<Fraction>().is_err() && "half".parse::<Fraction>().is_err());
        assert_eq!("a.b = c=d".parse::<SettingArg>().map(|p| p.to_string()), Ok("a.b=c=d".to_string()));
    }
}
