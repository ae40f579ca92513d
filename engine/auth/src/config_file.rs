//! Reads properties, JAAS and secret files for the broker and the tools.
//!
//! Every error message begins with the file's path. No message quotes the file's contents, which may hold secrets.

use std::io::Read;
use std::path::Path;

use encoding_rs::UTF_8;
use java_properties::PropertiesIter;

use crate::text;

/// The maximum file size, which is far above that of any real configuration. It keeps a mistaken path, such as a log
/// segment's, from filling memory.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file without decoding it.
///
/// # Errors
/// The file is unreadable or too large.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let shown = path.display();
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|e| format!("{shown} cannot be read: {e}"))?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("{shown} is larger than {FILE_BYTES_MAX} bytes"));
    }
    Ok(bytes)
}

/// Reads a text file.
///
/// # Errors
/// As [`read_bytes`] and [`text::decode`].
pub fn read_text(path: &Path) -> Result<String, String> {
    text::decode(&read_bytes(path)?).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads the text of a properties file, which may also be Latin-1.
///
/// # Errors
/// As [`read_bytes`] and [`text::decode_properties`].
pub fn read_properties_text(path: &Path) -> Result<String, String> {
    text::decode_properties(&read_bytes(path)?).map_err(|error| format!("{}: {error}", path.display()))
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
/// As [`read_properties_text`] and [`parse_properties`].
pub fn read_properties(path: &Path) -> Result<Vec<(String, String)>, String> {
    parse_properties(path, &read_properties_text(path)?)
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

#[cfg(test)]
mod tests {
    use super::*;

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
