//! Prints output lines as text or JSON, from a single definition of each line.

use std::io::{self, BufWriter, Write};

use serde_json::{Map, Value};
use text::printable::{printable, printable_json};

/// A writer of text or JSON lines.
pub(super) struct LinePrinter<W: Write> {
    to: BufWriter<W>,
    json: bool,
}

impl<W: Write> LinePrinter<W> {
    /// Creates a printer that writes `name: value` pairs, or one JSON object per line if `json` is set.
    pub(super) fn new(to: W, json: bool) -> LinePrinter<W> {
        LinePrinter { to: BufWriter::new(to), json }
    }

    /// Writes one line. JSON output includes `kind`, while text output starts with `lead`.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) fn line(&mut self, kind: &str, lead: &str, fields: &[(&str, Value)]) -> io::Result<()> {
        if self.json {
            let mut object = Map::new();
            object.insert("kind".to_owned(), kind.into());
            object.extend(fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
            write!(self.to, "{}", printable_json(&Value::Object(object)))?;
        } else {
            write!(self.to, "{lead}")?;
            for (i, (name, value)) in fields.iter().enumerate() {
                let gap = if i == 0 && lead.is_empty() { "" } else { " " };
                match value {
                    Value::String(text) => write!(self.to, "{gap}{name}: {}", printable(text))?,
                    value => write!(self.to, "{gap}{name}: {}", printable_json(value))?,
                }
            }
        }
        writeln!(self.to)
    }

    /// Writes a line that reports corruption.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) fn damage(&mut self, file: &str, position: Option<u64>, what: &str) -> io::Result<()> {
        let mut fields = vec![("file", Value::from(file))];
        fields.extend(position.map(|p| ("position", Value::from(p))));
        fields.push(("what", what.into()));
        self.line("damage", "DAMAGE", &fields)
    }

    /// Flushes the buffered output.
    ///
    /// # Errors
    /// If the write fails.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Returns the bytes as a string if they are printable UTF-8, and as hex digits otherwise.
pub(super) fn text_or_hex(bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(char::is_control) => text.into(),
        _ => bytes.iter().map(|b| format!("{b:02x}")).collect::<String>().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(json: bool) -> String {
        let mut bytes = Vec::new();
        let mut out = LinePrinter::new(&mut bytes, json);
        out.line("entry", "", &[("offset", 5.into()), ("key", "a b".into())]).expect("memory");
        out.damage("x.log", Some(7), "bad").expect("memory");
        out.finish().expect("memory");
        String::from_utf8(bytes).expect("text")
    }

    #[test]
    fn text_and_json_output_have_the_same_fields() {
        assert_eq!(shown(false), "offset: 5 key: a b\nDAMAGE file: x.log position: 7 what: bad\n");
        let first: Value = serde_json::from_str(shown(true).lines().next().expect("a line")).expect("JSON");
        assert_eq!(first, serde_json::json!({"kind": "entry", "offset": 5, "key": "a b"}));
    }

    #[test]
    fn non_text_bytes_are_printed_as_hex() {
        assert_eq!(text_or_hex(None), Value::Null);
        assert_eq!(text_or_hex(Some(b"caf\xC3\xA9")), Value::from("café"));
        assert_eq!(text_or_hex(Some(b"\x00\xFF")), Value::from("00ff"));
    }
}
