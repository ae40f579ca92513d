//! Parses input lines into records.

use std::rc::Rc;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use load::clock::wall_ms;
use serde::Deserialize;
use serde_json::Value;
use text::exit::UsageError;

use super::{InputFormat, ProduceArgs};

/// Record headers as names and nullable values.
pub(super) type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// A record that has not been sent yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Record {
    /// The 1-based number of the record's input line.
    pub(super) line: u64,
    /// The partition given in the input line, or `None` to partition by key.
    pub(super) partition: Option<i32>,
    /// The timestamp in milliseconds since the Unix epoch.
    pub(super) timestamp: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Rc<Headers>,
}

impl Record {
    /// Estimates the record's size in a batch, assuming that each length field has its maximum size.
    pub(super) fn bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len) + 5;
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + 5 + length(value)).sum();
        length(&self.key) + length(&self.value) + headers + 22
    }

    /// Returns the size of the key, value and headers, which is a lower bound for the size in a batch.
    pub(super) fn payload_bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + length(value)).sum();
        length(&self.key) + length(&self.value) + headers
    }
}

/// Parses input lines according to the command's options.
pub(super) struct RecordParser<'a> {
    args: &'a ProduceArgs,
    headers: Rc<Headers>,
    lines: u64,
    /// The number of lines that contained the key delimiter.
    split: u64,
}

/// A record in the format that `consume -f json` prints.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord {
    // The source topic and offset are accepted but ignored.
    #[serde(rename = "topic")]
    _topic: Option<String>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
    #[serde(rename = "delivery_count")]
    _delivery_count: Option<i16>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    #[serde(default)]
    key: Value,
    key_base64: Option<String>,
    /// The record's value. A missing field gives `None` and is an error, whereas an explicit null is a tombstone.
    #[serde(default, deserialize_with = "present")]
    value: Option<Value>,
    value_base64: Option<String>,
    #[serde(default)]
    headers: Vec<JsonHeader>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader {
    #[serde(default)]
    key: String,
    key_base64: Option<String>,
    #[serde(default)]
    value: Value,
    value_base64: Option<String>,
}

fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

impl<'a> RecordParser<'a> {
    pub(super) fn of(args: &'a ProduceArgs) -> anyhow::Result<RecordParser<'a>> {
        // kcat and Kafka's tools use `NAME=VALUE`, while rpk uses `NAME:VALUE`.
        let split = |h: &String| {
            h.split_once('=').or_else(|| h.split_once(':')).map(|(k, v)| (k.into(), Some(v.into())))
        };
        let headers: Option<Headers> = args.header.iter().map(split).collect();
        let headers = headers.ok_or_else(|| UsageError::new("--header must be NAME=VALUE"))?;
        Ok(RecordParser { args, headers: Rc::new(headers), lines: 0, split: 0 })
    }

    /// Parses one line into a record. Returns `None` for a blank line in JSON input.
    pub(super) fn record(&mut self, number: u64, line: &[u8]) -> anyhow::Result<Option<Record>> {
        self.lines += 1;
        if self.args.format == InputFormat::Json {
            if line.trim_ascii().is_empty() {
                return Ok(None);
            }
            return self.enveloped(number, line).with_context(|| format!("line {number}")).map(Some);
        }
        let delimiter = self.args.key_delimiter.as_ref().map(|d| d.0.as_slice()).filter(|d| !d.is_empty());
        let found = delimiter.and_then(|d| Some((line.windows(d.len()).position(|w| w == d)?, d.len())));
        let decoded = |bytes: &[u8]| {
            decoded(self.args.format, bytes).map_err(|says| UsageError::new(format!("line {number}: {says}")))
        };
        let (key, value) = match found {
            Some((at, length)) => (Some(decoded(&line[..at])?), decoded(&line[at + length..])?),
            None => (self.args.key.as_ref().map(|key| key.clone().into_bytes()), decoded(line)?),
        };
        self.split += u64::from(found.is_some());
        Ok(Some(Record {
            line: number,
            partition: None,
            timestamp: wall_ms(),
            key,
            value: Some(value).filter(|value| !value.is_empty() || !self.args.null),
            headers: Rc::clone(&self.headers),
        }))
    }

    fn enveloped(&self, number: u64, line: &[u8]) -> anyhow::Result<Record> {
        let envelope: JsonRecord = serde_json::from_slice(line).map_err(|e| {
            let reason = e.to_string();
            // Drop serde's line and column, which are relative to this one input line.
            let reason = reason.split(" at line ").next().unwrap_or_default();
            let way_out = match line.trim_ascii_start().first() {
                Some(b'[') => "split an array into one object per line with `jq -c '.[]'`",
                _ if e.is_eof() => "expected one complete object per line, as printed by `jq -c`",
                _ => "expected the output of `consume -f json`; omit --format to send JSON as the value",
            };
            UsageError::new(format!("{reason}; --format json: {way_out}"))
        })?;
        let value = match (envelope.value, envelope.value_base64) {
            (_, Some(exact)) => Some(from_base64(exact.as_bytes()).map_err(UsageError::new)?),
            (Some(value), None) => bytes_of(value),
            (None, None) => {
                return Err(UsageError::new("no \"value\" field; use null for a tombstone").into());
            }
        };
        let key = match envelope.key_base64 {
            Some(exact) => Some(from_base64(exact.as_bytes()).map_err(UsageError::new)?),
            None => bytes_of(envelope.key),
        };
        let mut headers: Headers = Vec::with_capacity(envelope.headers.len() + self.headers.len());
        for header in envelope.headers {
            let name = match header.key_base64 {
                Some(exact) => from_base64(exact.as_bytes()).map_err(UsageError::new)?,
                None => header.key.into_bytes(),
            };
            let value = match header.value_base64 {
                Some(exact) => Some(from_base64(exact.as_bytes()).map_err(UsageError::new)?),
                None => bytes_of(header.value),
            };
            headers.push((name, value));
        }
        headers.extend(self.headers.iter().cloned());
        Ok(Record {
            line: number,
            partition: envelope.partition,
            // A timestamp of -1 means that the record has none.
            timestamp: envelope.timestamp.filter(|ms| *ms >= 0).unwrap_or_else(wall_ms),
            key: key.or_else(|| self.args.key.as_ref().map(|key| key.clone().into_bytes())),
            value: value.filter(|value| !value.is_empty() || !self.args.null),
            headers: Rc::new(headers),
        })
    }

    /// Prints a note if no line contained the key delimiter, which is usually a mistake.
    pub(super) fn tell_if_no_key(&self) {
        if let Some(delimiter) = &self.args.key_delimiter
            && self.lines > 0
            && self.split == 0
            && self.args.format != InputFormat::Json
        {
            eprintln!("note: no line has the key delimiter {:?}", String::from_utf8_lossy(&delimiter.0));
        }
    }
}

/// Converts a JSON value to bytes. A string gives its contents, null gives `None`, and any other value gives its JSON
/// text.
fn bytes_of(value: Value) -> Option<Vec<u8>> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.into_bytes()),
        other => Some(other.to_string().into_bytes()),
    }
}

fn decoded(form: InputFormat, bytes: &[u8]) -> Result<Vec<u8>, String> {
    match form {
        InputFormat::Hex => from_hex(bytes),
        InputFormat::Base64 => from_base64(bytes),
        _ => Ok(bytes.to_vec()),
    }
}

/// Decodes hex digits as written by `xxd -p`, `hexdump` and other programs, such as `6869`, `68 69` or `0x6869`.
fn from_hex(text: &[u8]) -> Result<Vec<u8>, String> {
    let text: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let digits = text.strip_prefix(b"0x").unwrap_or(&text);
    let digit = |byte: u8| (byte as char).to_digit(16).map(|digit| digit as u8);
    let (pairs, rest) = digits.as_chunks::<2>();
    let bytes: Option<Vec<u8>> =
        pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect();
    bytes
        .filter(|_| rest.is_empty())
        .ok_or_else(|| "invalid hexadecimal: expected two hex digits per byte".to_owned())
}

/// Decodes standard or URL-safe base64, with or without padding. Trying each variant in turn is safe, because no
/// input decodes differently in two of them.
fn from_base64(text: &[u8]) -> Result<Vec<u8>, String> {
    let text = text.trim_ascii();
    let decode = |with: GeneralPurpose| with.decode(text);
    decode(STANDARD)
        .or_else(|e| {
            [STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD].into_iter().find_map(|w| decode(w).ok()).ok_or(e)
        })
        .map_err(|e| format!("invalid base64 ({e})"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ProduceArgs,
    }

    /// Parses `line` with the given command-line options.
    fn read(options: &str, line: &[u8]) -> anyhow::Result<Option<Record>> {
        let words = ["produce", "-t", "orders"].into_iter().chain(options.split_whitespace());
        let args = Line::parse_from(words).args;
        RecordParser::of(&args)?.record(7, line)
    }

    #[track_caller]
    fn pair(options: &str, line: &[u8], key: Option<&[u8]>, value: Option<&[u8]>) {
        let record = read(options, line).expect("a record").expect("one");
        assert_eq!((record.key.as_deref(), record.value.as_deref()), (key, value), "{options}");
    }

    #[test]
    fn line_is_parsed_into_key_and_value() {
        pair("", b"k:v", None, Some(b"k:v"));
        pair("-K :", b"k:v:w", Some(b"k"), Some(b"v:w"));
        pair(r"-K \t", b"k\tv", Some(b"k"), Some(b"v"));
        pair("-K : -k all", b"v", Some(b"all"), Some(b"v"));
        pair("-K : -Z", b"k:", Some(b"k"), None);
        pair("-f hex -K :", b"00ff:7F", Some(&[0, 0xFF]), Some(&[0x7F]));
        pair("-f base64", b"AP8=", None, Some(&[0, 0xFF]));
        pair("-f base64", b"AP8", None, Some(&[0, 0xFF]));
        pair("-f base64", b"-_8=", None, Some(&[0xFB, 0xFF]));
        pair("-f hex", b"0x00 ff", None, Some(&[0, 0xFF]));
        assert!(read("-f hex", b"0").is_err() && read("-f hex", b"0g").is_err());
    }

    #[test]
    fn json_line_sets_all_record_fields() {
        let line = br#"{"topic":"other","partition":3,"offset":17,"delivery_count":2,"timestamp":1700,"key":"k","value":null,
            "headers":[{"key":"h","value":"1"},{"key":"n","value":null},{"key":"b","value":"?","value_base64":"/w=="}]}"#;
        let record = read("-f json", line).expect("a record").expect("one");
        assert_eq!((record.partition, record.timestamp), (Some(3), 1_700));
        assert_eq!((record.key.as_deref(), &record.value), (Some(&b"k"[..]), &None));
        let headers: Headers =
            vec![(b"h".into(), Some(b"1".into())), (b"n".into(), None), (b"b".into(), Some(vec![0xFF]))];
        assert_eq!(*record.headers, headers);
        pair(
            "-f json",
            br#"{"key":"?","key_base64":"/w==","value":{"a":1}}"#,
            Some(&[0xFF]),
            Some(br#"{"a":1}"#),
        );
        assert_eq!(read("-f json", b"  ").expect("nothing"), None);
    }

    #[test]
    fn invalid_json_record_is_rejected_with_its_line_number() {
        for (line, says) in [
            (&br#"{"id":1}"#[..], "id"),
            (br#"{"key":"k"}"#, "no \"value\""),
            (b"{", "jq -c"),
            (br#"[{"value":""}]"#, "jq -c '.[]'"),
        ] {
            let said = format!("{:#}", read("-f json", line).expect_err("no record"));
            assert!(said.starts_with("line 7") && said.contains(says), "{said}");
        }
    }
}
