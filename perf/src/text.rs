//! Decodes text input for all commands, with or without a byte-order mark (BOM), in UTF-8 or UTF-16.
//!
//! A BOM determines the encoding. Without one, [`TextDecoder`] passes bytes through unchanged, because record values
//! may be binary, while [`read`] requires UTF-8.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, bail};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_16BE, UTF_16LE};

/// The encoding that a byte-order mark indicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ByteOrderMark {
    Utf8,
    Utf16(&'static Encoding),
    Utf32,
}

/// Longer marks come first, because the UTF-16LE mark is a prefix of the UTF-32LE mark.
const MARKS: [(&[u8], ByteOrderMark); 5] = [
    (&[0xFF, 0xFE, 0, 0], ByteOrderMark::Utf32),
    (&[0, 0, 0xFE, 0xFF], ByteOrderMark::Utf32),
    (&[0xEF, 0xBB, 0xBF], ByteOrderMark::Utf8),
    (&[0xFF, 0xFE], ByteOrderMark::Utf16(UTF_16LE)),
    (&[0xFE, 0xFF], ByteOrderMark::Utf16(UTF_16BE)),
];

/// An error in decoding text input.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TextEncodingError {
    /// The input is UTF-32, which is not supported.
    #[error("UTF-32 input is not supported: save it as UTF-8")]
    Utf32,
    /// The input is not valid in the encoding that its byte-order mark or the user specified.
    #[error("the input is not valid {0} text")]
    Broken(&'static str),
}

/// Converts input to UTF-8 incrementally.
pub struct TextDecoder(State);

enum State {
    /// Too few bytes have arrived to detect a byte-order mark.
    Start(Vec<u8>),
    Plain,
    Coded(Decoder),
}

impl Default for TextDecoder {
    fn default() -> TextDecoder {
        TextDecoder(State::Start(Vec::new()))
    }
}

impl TextDecoder {
    /// Creates a decoder that passes all bytes through, including any byte-order mark.
    #[must_use]
    pub fn none() -> TextDecoder {
        TextDecoder(State::Plain)
    }

    /// Creates a decoder for `encoding` that removes any byte-order mark.
    #[must_use]
    pub fn from(encoding: &'static Encoding) -> TextDecoder {
        TextDecoder(State::Coded(encoding.new_decoder_with_bom_removal()))
    }

    /// Decodes `bytes` and appends the result to `out`. `last` marks the end of the input. The first few bytes may be
    /// buffered until the next call.
    ///
    /// # Errors
    /// Returns a [`TextEncodingError`] for invalid input. `out` then holds the text decoded before the error.
    // Inline, like `decode`, so that the console producer's crate optimises the work per byte.
    #[inline]
    pub fn feed(&mut self, bytes: &[u8], last: bool, out: &mut Vec<u8>) -> Result<(), TextEncodingError> {
        match &mut self.0 {
            State::Plain => {
                out.extend_from_slice(bytes);
                Ok(())
            }
            State::Coded(decoder) => decode(decoder, bytes, last, out),
            State::Start(held) => {
                held.extend_from_slice(bytes);
                let may_grow = |mark: &[u8]| !last && held.len() < mark.len() && mark.starts_with(held);
                if MARKS.iter().any(|(mark, _)| may_grow(mark)) {
                    return Ok(());
                }
                let held = std::mem::take(held);
                let marked = MARKS.iter().find(|(mark, _)| held.starts_with(mark));
                self.0 = match marked {
                    None | Some((_, ByteOrderMark::Utf8)) => State::Plain,
                    Some((_, ByteOrderMark::Utf16(encoding))) => {
                        State::Coded(encoding.new_decoder_without_bom_handling())
                    }
                    Some((_, ByteOrderMark::Utf32)) => return Err(TextEncodingError::Utf32),
                };
                self.feed(&held[marked.map_or(0, |(mark, _)| mark.len())..], last, out)
            }
        }
    }
}

#[inline]
fn decode(
    decoder: &mut Decoder,
    mut bytes: &[u8],
    last: bool,
    out: &mut Vec<u8>,
) -> Result<(), TextEncodingError> {
    loop {
        let at = out.len();
        let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(bytes.len() * 3);
        out.resize(at + room.max(16), 0);
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut out[at..], last);
        out.truncate(at + written);
        bytes = &bytes[read..];
        match result {
            DecoderResult::InputEmpty => return Ok(()),
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => return Err(TextEncodingError::Broken(decoder.encoding().name())),
        }
    }
}

/// Detects UTF-16 without a byte-order mark from the first line, excluding its newline byte. In most languages'
/// UTF-16 text, every second byte is zero. Returns the encoding's name.
#[must_use]
pub fn unmarked_utf16(line: &[u8]) -> Option<&'static str> {
    let zeros = |from: usize| line.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd) = (zeros(0), zeros(1));
    match (even, odd) {
        (0, odd) if odd >= 2 && odd * 4 >= line.len() => Some("utf-16le"),
        (even, 0) if even >= 2 && even * 4 >= line.len() => Some("utf-16be"),
        _ => None,
    }
}

/// Reads a text file of at most `bytes_max` bytes, and normalizes its line endings to `\n`.
///
/// # Errors
/// If the file cannot be read, is too long or is not valid text. The message gives the line and a suggested fix.
pub fn read(path: &Path, bytes_max: u64) -> anyhow::Result<String> {
    let named = || path.display().to_string();
    let mut bytes = Vec::new();
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    file.take(bytes_max + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {}", path.display()))?;
    if bytes.len() as u64 > bytes_max {
        bail!("{} has more than {bytes_max} bytes", path.display());
    }
    of(&bytes).with_context(named)
}

/// Decodes `bytes` as text and normalizes the line endings.
fn of(bytes: &[u8]) -> anyhow::Result<String> {
    let mut text = Vec::with_capacity(bytes.len());
    TextDecoder::default().feed(bytes, true, &mut text)?;
    let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if let Some(encoding) = unmarked_utf16(first) {
        bail!("the input looks like {encoding} without a byte-order mark: save it as UTF-8");
    }
    let text = String::from_utf8(text).map_err(|e| {
        let before = &e.as_bytes()[..e.utf8_error().valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        anyhow::anyhow!("line {line} is not UTF-8: save the file as UTF-8")
    })?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    /// Decodes `bytes` in chunks of `piece` bytes.
    fn fed(bytes: &[u8], piece: usize) -> Result<String, TextEncodingError> {
        let (mut decoding, mut out) = (TextDecoder::default(), Vec::new());
        for piece in bytes.chunks(piece) {
            decoding.feed(piece, false, &mut out)?;
        }
        decoding.feed(&[], true, &mut out)?;
        Ok(String::from_utf8(out).expect("text"))
    }

    #[test]
    fn byte_order_mark_is_detected_with_any_chunk_size() {
        let text = "k1:Grüße 🙂\r\nk2:v\n";
        let marked = format!("\u{feff}{text}");
        let forms = [
            text.into(),
            marked.clone().into(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ];
        for (at, form) in forms.iter().enumerate() {
            for piece in [1, 2, 3, 5, 1000] {
                assert_eq!(fed(form, piece).as_deref(), Ok(text), "form {at} in pieces of {piece}");
            }
        }
        assert_eq!(fed(b"", 1).as_deref(), Ok(""));
        assert_eq!(fed(b"\0", 1).as_deref(), Ok("\0"));
    }

    #[test]
    fn input_that_does_not_match_its_byte_order_mark_is_rejected() {
        assert_eq!(fed(&[0xFF, 0xFE, 0, 0, b'a', 0, 0, 0], 3), Err(TextEncodingError::Utf32));
        assert_eq!(fed(&[0xFF, 0xFE, b'a'], 2), Err(TextEncodingError::Broken("UTF-16LE")));
        assert_eq!(fed(&[0xFE, 0xFF, 0xD8, 0, 0, b'a'], 9), Err(TextEncodingError::Broken("UTF-16BE")));
    }

    #[test]
    fn utf16_without_a_byte_order_mark_is_detected() {
        let line = |bytes: Vec<u8>| bytes.split(|b| *b == b'\n').next().map(<[u8]>::to_vec).expect("one");
        assert_eq!(unmarked_utf16(&line(utf16("k1:v1\n", u16::to_le_bytes))), Some("utf-16le"));
        assert_eq!(unmarked_utf16(&line(utf16("k1:v1\n", u16::to_be_bytes))), Some("utf-16be"));
        for other in [&b"k1:v1"[..], b"", b"a\0", b"\0\0\0\0", b"a long line with a \0 in it"] {
            assert_eq!(unmarked_utf16(other), None, "{other:?}");
        }
    }

    #[test]
    fn line_endings_are_normalized() {
        assert_eq!(of(b"a\r\nb\rc\n").expect("text"), "a\nb\nc\n");
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line_number() {
        let says = |bytes: &[u8]| of(bytes).expect_err("no text").to_string();
        assert_eq!(says(b"a\nb\nf\xFCr\n"), "line 3 is not UTF-8: save the file as UTF-8");
        assert!(says(b"a\0b\0c\0").contains("utf-16le"), "{}", says(b"a\0b\0c\0"));
    }
}
