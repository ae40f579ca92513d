//! Reads properties, JAAS and secret files for the broker and the tools.
//!
//! Every error message begins with the file's path. No message quotes the file's contents, which may hold secrets.

use std::borrow::Cow;
use std::io::Read;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, mem::decode_latin1};
use java_properties::PropertiesIter;

/// The maximum file size, which is far above that of any real configuration. It keeps a mistaken path, such as a log
/// segment's, from filling memory.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a text file in UTF-8, UTF-16 with a byte-order mark, or Latin-1.
///
/// # Errors
/// The file is unreadable, too large or in another encoding.
pub fn read_text(path: &Path) -> Result<String, String> {
    let (shown, mut bytes) = (path.display(), Vec::new());
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|e| format!("{shown} cannot be read: {e}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("{shown} is larger than {FILE_BYTES_MAX} bytes"));
    }
    decode(&bytes).map(Cow::into_owned).map_err(|problem| format!("{shown} {problem}: save it as UTF-8"))
}

/// Reads a file that holds one value, without the trailing line break.
///
/// # Errors
/// As [`read_text`].
pub fn read_value(path: &Path) -> Result<String, String> {
    Ok(read_text(path)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// Reads the last value of `key` in a properties file.
///
/// # Errors
/// As [`read_properties`], or the key is missing.
pub fn read_property(path: &Path, key: &str) -> Result<String, String> {
    let found = read_properties(path)?.into_iter().rfind(|(name, _)| name == key);
    found.map(|(_, value)| value).ok_or_else(|| format!("{} has no property {key}", path.display()))
}

/// Reads the entries of a properties file, in order.
///
/// # Errors
/// As [`read_text`] and [`parse_properties`].
pub fn read_properties(path: &Path) -> Result<Vec<(String, String)>, String> {
    parse_properties(path, &read_text(path)?)
}

/// Parses the text of the properties file at `path`.
///
/// # Errors
/// A line is malformed.
pub fn parse_properties(path: &Path, text: &str) -> Result<Vec<(String, String)>, String> {
    let mut entries = Vec::new();
    PropertiesIter::new_with_encoding(decode_surrogate_pairs(text).as_bytes(), UTF_8)
        .read_into(|name, value| entries.push((name, value)))
        .map_err(|error| {
            let line = error.line_number().unwrap_or(1);
            format!(r"{} has an invalid escape in line {line}: write a backslash as \\", path.display())
        })?;
    Ok(entries)
}

/// Replaces each pair of `\u` surrogate escapes with the character that it encodes. Java writes characters above
/// U+FFFF that way, and `java_properties` rejects such escapes.
fn decode_surrogate_pairs(mut rest: &str) -> String {
    let mut decoded = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        decoded.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some((character, after)) = split_surrogate_pair(rest) {
            decoded.push(character);
            rest = after;
        } else {
            // An escaped backslash does not start another escape.
            let (kept, after) = rest.split_at(if rest.starts_with(r"\\") { 2 } else { 1 });
            decoded.push_str(kept);
            rest = after;
        }
    }
    decoded + rest
}

fn split_surrogate_pair(text: &str) -> Option<(char, &str)> {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix(r"\u")?, 16).ok();
    let character = char::decode_utf16([unit(0)?, unit(6)?]).next()?.ok()?;
    (character.len_utf16() == 2).then(|| (character, &text[12..]))
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, &'static str> {
    let text = if let Some((encoding, mark)) = Encoding::for_bom(bytes) {
        let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
        text.ok_or("is not in the encoding of its byte-order mark")?
    } else if let Ok(text) = str::from_utf8(bytes) {
        text.into()
    } else if bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii()) {
        decode_latin1(bytes)
    } else {
        return Err("mixes UTF-8 with another encoding");
    };
    // Reject text with NUL characters. It would parse as properties with unknown names, and all its settings would be
    // ignored.
    if text.trim_end_matches('\0').contains('\0') {
        return Err("is binary, UTF-32, or UTF-16 without a byte-order mark");
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "pass=Käse\r\n";

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn all_supported_encodings_give_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big, b"pass=K\xe4se\r\n"] {
            assert_eq!(decode(bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        let unmarked = utf16(TEXT, u16::to_le_bytes);
        for bytes in [&unmarked[..], b"\xff\xfe\0\0a\0\0\0", b"\xff\xfea", b"a=\xc3\xa4\nb=\xe4"] {
            assert!(decode(bytes).is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn surrogate_pairs_are_decoded() {
        let parse = |value: &str| parse_properties(Path::new("client"), &format!("a={value}"));
        for (value, expected) in [
            (r"\u00e4\uD83D\uDE42\\\ud83d\ude42", r"ä🙂\🙂"),
            (r"\\uD83D\\uDE42", r"\uD83D\uDE42"),
            (r"\u005c\u006e\é", r"\né"),
        ] {
            assert_eq!(parse(value).unwrap()[0].1, expected);
        }
        for unpaired in [r"\uD83D", r"\uDE42\uD83D", r"\\uD83D\uDE42"] {
            assert!(parse(unpaired).is_err(), "{unpaired}");
        }
    }

    #[test]
    fn a_syntax_error_names_the_line_without_quoting_it() {
        let error = parse_properties(Path::new("client"), "a=1\npass=\\uhush\n").unwrap_err();
        assert!(error.contains("line 2") && !error.contains("hush"), "{error}");
    }
}
