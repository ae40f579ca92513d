//! The output formats of `consume`: a template with `%` verbs, or one JSON object per record. The hex, base64 and
//! JSON formats are lossless, and `produce` can read them back.

use std::borrow::Cow;
use std::io::{self, Write};
use std::str::{Chars, FromStr};

use base::record::Record;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::escape::escaped;

/// A record with its topic and partition.
pub(crate) struct ConsumedRecord<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) record: &'a Record<'a>,
    /// The delivery count, which is known only in a share group.
    pub(crate) delivery_count: Option<i16>,
}

/// The encoding in which key and value bytes are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ByteEncoding {
    /// The raw bytes.
    Bytes,
    Hex,
    Base64,
}

impl ByteEncoding {
    /// The suffixes that select an encoding after a `%` placeholder, as in rpk's `%v{hex}`.
    const NAMED: [(&str, ByteEncoding); 2] =
        [("{hex}", ByteEncoding::Hex), ("{base64}", ByteEncoding::Base64)];

    fn write(self, bytes: &[u8], out: &mut impl Write) -> io::Result<()> {
        match self {
            ByteEncoding::Bytes => out.write_all(bytes),
            ByteEncoding::Hex => bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}")),
            ByteEncoding::Base64 => out.write_all(STANDARD.encode(bytes).as_bytes()),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TemplatePart {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Time,
    Key(ByteEncoding),
    KeyBytes,
    Value(ByteEncoding),
    ValueBytes,
    Headers,
    DeliveryCount,
}

/// A parsed output format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Format {
    /// One JSON object per line.
    Json,
    /// A template of literal text and `%` verbs.
    Parts(Vec<TemplatePart>),
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        let whole =
            |coding| Ok(Format::Parts(vec![TemplatePart::Value(coding), TemplatePart::Text(b"\n".to_vec())]));
        match text.to_ascii_lowercase().as_str() {
            "json" => return Ok(Format::Json),
            "text" => return whole(ByteEncoding::Bytes),
            "hex" => return whole(ByteEncoding::Hex),
            "base64" => return whole(ByteEncoding::Base64),
            // A plain word would be printed literally for every record, so it is probably a mistyped format name.
            word if word.len() > 2 && word.bytes().all(|b| b.is_ascii_alphabetic()) => {
                return Err(format!(
                    "unknown format {text}: use json, text, hex, base64, or a template such as %k=%v\\n"
                ));
            }
            _ => {}
        }
        let (mut parts, mut plain) = (Vec::new(), Vec::new());
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            let part = match c {
                '\\' => Err(escaped(&mut chars)?),
                '%' => match chars.next() {
                    Some('%') => Err(b'%'),
                    Some('t') => Ok(TemplatePart::Topic),
                    Some('p') => Ok(TemplatePart::Partition),
                    Some('o') => Ok(TemplatePart::Offset),
                    Some('T') => Ok(TemplatePart::Time),
                    Some('k') => Ok(TemplatePart::Key(coding(&mut chars))),
                    Some('K') => Ok(TemplatePart::KeyBytes),
                    Some('v' | 's') => Ok(TemplatePart::Value(coding(&mut chars))),
                    Some('V' | 'S') => Ok(TemplatePart::ValueBytes),
                    Some('h') => Ok(TemplatePart::Headers),
                    Some('D') => Ok(TemplatePart::DeliveryCount),
                    Some(verb) => return Err(format!("unknown placeholder %{verb}; see --help")),
                    None => return Err("trailing %: use %% for a literal percent sign".to_owned()),
                },
                c => {
                    plain.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            match part {
                Err(byte) => plain.push(byte),
                Ok(part) => {
                    if !plain.is_empty() {
                        parts.push(TemplatePart::Text(std::mem::take(&mut plain)));
                    }
                    parts.push(part);
                }
            }
        }
        if !plain.is_empty() {
            parts.push(TemplatePart::Text(plain));
        }
        Ok(Format::Parts(parts))
    }
}

/// Parses an optional encoding suffix after a `%` placeholder. Anything else is left as literal text.
fn coding(rest: &mut Chars<'_>) -> ByteEncoding {
    let found = ByteEncoding::NAMED.iter().find(|(name, _)| rest.as_str().starts_with(name));
    let Some((name, coding)) = found else { return ByteEncoding::Bytes };
    *rest = rest.as_str()[name.len()..].chars();
    *coding
}

impl Format {
    pub(super) fn write(&self, envelope: &ConsumedRecord<'_>, out: &mut impl Write) -> io::Result<()> {
        let record = envelope.record;
        let parts = match self {
            Format::Json => return envelope.json(out),
            Format::Parts(parts) => parts,
        };
        // As in kcat, the size of a null is -1.
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |b| b.len() as i64);
        for part in parts {
            match part {
                TemplatePart::Text(text) => out.write_all(text)?,
                TemplatePart::Topic => out.write_all(envelope.topic.as_bytes())?,
                TemplatePart::Partition => write!(out, "{}", envelope.partition)?,
                TemplatePart::Offset => write!(out, "{}", record.offset)?,
                TemplatePart::Time => write!(out, "{}", record.timestamp)?,
                TemplatePart::Key(coding) => coding.write(record.key.unwrap_or_default(), out)?,
                TemplatePart::KeyBytes => write!(out, "{}", size(record.key))?,
                TemplatePart::Value(coding) => coding.write(record.value.unwrap_or_default(), out)?,
                TemplatePart::ValueBytes => write!(out, "{}", size(record.value))?,
                TemplatePart::DeliveryCount => write!(out, "{}", envelope.delivery_count.unwrap_or(-1))?,
                TemplatePart::Headers => {
                    for (i, header) in record.headers.enumerate() {
                        out.write_all(if i > 0 { b"," } else { b"" })?;
                        out.write_all(header.key)?;
                        out.write_all(b"=")?;
                        out.write_all(header.value.unwrap_or(b"NULL"))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Inserts `bytes` as a string field. If they are not valid UTF-8, the string is lossy and the exact bytes are added
/// as `NAME_base64`.
fn insert(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    let text = bytes.map(String::from_utf8_lossy);
    let is_whole = matches!(text, None | Some(Cow::Borrowed(_)));
    object.insert(name.to_owned(), text.map(Cow::into_owned).into());
    if let (false, Some(bytes)) = (is_whole, bytes) {
        object.insert(format!("{name}_base64"), STANDARD.encode(bytes).into());
    }
}

impl ConsumedRecord<'_> {
    /// Writes the record as one line of JSON.
    pub(crate) fn json(&self, out: &mut impl Write) -> io::Result<()> {
        let mut object = Map::new();
        object.insert("topic".to_string(), self.topic.into());
        object.insert("partition".to_string(), self.partition.into());
        object.insert("offset".to_string(), self.record.offset.0.into());
        object.insert("timestamp".to_string(), self.record.timestamp.into());
        object.extend(self.delivery_count.map(|count| ("delivery_count".to_string(), count.into())));
        insert(&mut object, "key", self.record.key);
        insert(&mut object, "value", self.record.value);
        let header = |h: base::record::Header<'_>| {
            let mut object = Map::new();
            insert(&mut object, "key", Some(h.key));
            insert(&mut object, "value", h.value);
            Value::Object(object)
        };
        let headers: Vec<Value> = self.record.headers.map(header).collect();
        object.insert("headers".to_string(), headers.into());
        serde_json::to_writer(&mut *out, &object)?;
        out.write_all(b"\n")
    }
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, BatchHeader, Codec, Records, payload};
    use serde_json::json;

    use super::*;

    /// Formats a sample record with `format`, or as JSON if it is `None`.
    fn printed(format: Option<&str>) -> String {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1_700, Some(b"k"), Some(b"value"), &[(b"h", Some(b"1")), (b"n", None)]);
        let batch = builder.finish();
        let records = payload(&batch, 1_000).expect("plain");
        let record = Records::of(BatchHeader::peek(&batch).expect("a header"), &records).next();
        let record = record.expect("one").expect("sound");
        let envelope =
            ConsumedRecord { topic: "orders", partition: 3, record: &record, delivery_count: None };
        let mut out = Vec::new();
        match format {
            Some(format) => format.parse::<Format>().expect("a format").write(&envelope, &mut out),
            None => envelope.json(&mut out),
        }
        .expect("memory");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn template_verbs_expand_to_record_fields() {
        assert_eq!(
            printed(Some("%t/%p@%o %T %k=%v (%K,%V) %h%%\\n")),
            "orders/3@0 1700 k=value (1,5) h=1,n=NULL%\n"
        );
    }

    #[test]
    fn bytes_can_be_printed_as_hex_or_base64() {
        assert_eq!(printed(Some(r"%k{hex}=%v{base64}\x21")), "6b=dmFsdWU=!");
        assert_eq!(
            (printed(Some("hex")), printed(Some("base64"))),
            ("76616c7565\n".into(), "dmFsdWU=\n".into())
        );
        assert_eq!(printed(Some("{%v}%v{other}")), "{value}value{other}");
    }

    #[test]
    fn named_formats_json_and_text_are_recognized() {
        assert_eq!(printed(Some("json")), printed(None));
        assert_eq!(printed(Some("JSON")), printed(None));
        assert_eq!(printed(Some("text")), "value\n");
    }

    #[test]
    fn non_utf8_bytes_get_an_extra_base64_field() {
        let mut object = Map::new();
        insert(&mut object, "value", Some(&[b'a', 0xFF]));
        insert(&mut object, "key", Some("ü".as_bytes()));
        assert_eq!(Value::Object(object), json!({"value": "a\u{fffd}", "value_base64": "Yf8=", "key": "ü"}));
    }

    #[test]
    fn json_format_prints_one_line_per_record() {
        let line = printed(None);
        let value: Value = serde_json::from_str(&line).expect("json");
        assert_eq!(
            (line.matches('\n').count(), &value["value"], &value["headers"][1]["value"]),
            (1, &json!("value"), &Value::Null)
        );
    }

    #[test]
    fn unknown_verbs_and_format_names_are_rejected() {
        assert!(
            "%q".parse::<Format>().is_err()
                && "yaml".parse::<Format>().is_err()
                && "%".parse::<Format>().is_err()
        );
    }
}
