//! Parses backslash escapes in arguments, such as `\t`, `\n`, `\0` and `\x1f`.

use std::str::Chars;

/// The supported escapes, for error messages.
const KNOWN: &str = r"\t, \n, \r, \0, \\ and \xNN";

/// Parses the escape that follows a backslash, and returns its byte.
///
/// # Errors
/// If the escape is not one of [`KNOWN`].
pub(super) fn escaped(rest: &mut Chars<'_>) -> Result<u8, String> {
    match rest.next() {
        Some('t') => Ok(b'\t'),
        Some('n') => Ok(b'\n'),
        Some('r') => Ok(b'\r'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = rest.take(2).collect();
            let value = u8::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 2);
            value.ok_or_else(|| format!("invalid escape \\x{digits}: use two hex digits, as in \\x1f"))
        }
        Some(other) => Err(format!("unknown escape \\{other}: supported escapes are {KNOWN}")),
        None => Err("trailing backslash: use \\\\ for a literal backslash".to_owned()),
    }
}

/// A delimiter given on the command line, with its escapes resolved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Delimiter(pub(super) Vec<u8>);

impl std::str::FromStr for Delimiter {
    type Err = String;

    fn from_str(text: &str) -> Result<Delimiter, String> {
        // A lone backslash can only be meant literally.
        if text == r"\" {
            return Ok(Delimiter(b"\\".to_vec()));
        }
        let (mut bytes, mut chars) = (Vec::new(), text.chars());
        while let Some(c) = chars.next() {
            match c {
                '\\' => bytes.push(escaped(&mut chars)?),
                c => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        Ok(Delimiter(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_delimiters_with_escapes() {
        let cases: [(&str, &[u8]); 10] = [
            (":", b":"),
            ("", b""),
            (r"\t", b"\t"),
            ("\t", b"\t"),
            (r"\0", b"\0"),
            (r"\x1F", b"\x1f"),
            (r"\r\n", b"\r\n"),
            (r"\\", b"\\"),
            (r"\", b"\\"),
            ("→", "→".as_bytes()),
        ];
        for (text, bytes) in cases {
            assert_eq!(text.parse(), Ok(Delimiter(bytes.to_vec())), "{text}");
        }
        for bad in [r"\q", r"\x1", r"\xg0", r"a\"] {
            assert!(bad.parse::<Delimiter>().is_err(), "{bad}");
        }
    }
}
