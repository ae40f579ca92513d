//! Decodes text input for the broker and the tools: by its byte-order mark, or else as UTF-8.
//!
//! Text has no NUL characters. That rule also rejects UTF-32 and UTF-16 without a byte-order mark, which would
//! otherwise decode without an error.

use encoding_rs::mem::decode_latin1;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The reason why bytes are not text. Its message continues a subject such as "line 3".
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TextEncodingError {
    /// The bytes are invalid in the named encoding.
    #[error("is not {0}")]
    Malformed(&'static str),
    /// The text contains a NUL character.
    #[error("contains a NUL character, so it is binary, UTF-32, or UTF-16 without a byte-order mark")]
    Nul,
}

/// The first error in a text file. The message does not quote the file, which may hold secrets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line} {cause}: save the file as UTF-8")]
pub struct InvalidTextFile {
    line: usize,
    cause: TextEncodingError,
}

/// Converts input to UTF-8 incrementally.
pub struct TextDecoder {
    decoder: Decoder,
    allows_nul: bool,
}

impl Default for TextDecoder {
    fn default() -> TextDecoder {
        TextDecoder::new(UTF_8)
    }
}

impl TextDecoder {
    /// Creates a decoder that uses `encoding` unless the input starts with a byte-order mark.
    #[must_use]
    pub fn new(encoding: &'static Encoding) -> TextDecoder {
        TextDecoder { decoder: encoding.new_decoder(), allows_nul: false }
    }

    /// Sets whether NUL characters are accepted, for input that uses them as delimiters.
    #[must_use]
    pub fn allow_nul(self, allows_nul: bool) -> TextDecoder {
        TextDecoder { allows_nul, ..self }
    }

    /// Decodes `bytes` and appends the result to `out`. An incomplete character is buffered until the next call,
    /// unless `is_last` marks the end of the input.
    ///
    /// # Errors
    /// The input is not text. `out` then ends where the error is.
    pub fn feed(&mut self, bytes: &[u8], is_last: bool, out: &mut Vec<u8>) -> Result<(), TextEncodingError> {
        let start = out.len();
        let capacity = self.decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        out.resize(start + capacity.expect("the input fits in memory"), 0);

        let (result, _, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut out[start..], is_last);
        out.truncate(start + written);

        // `contains` is much faster than `take_while`, and the console producer sends every byte through here.
        if !self.allows_nul && out[start..].contains(&0) {
            let valid = out[start..].iter().take_while(|&&byte| byte != 0).count();
            out.truncate(start + valid);
            return Err(TextEncodingError::Nul);
        }
        match result {
            DecoderResult::InputEmpty => Ok(()),
            DecoderResult::Malformed(..) => Err(TextEncodingError::Malformed(self.decoder.encoding().name())),
            DecoderResult::OutputFull => unreachable!("the output has the worst-case length"),
        }
    }
}

/// Decodes the contents of a text file.
///
/// # Errors
/// The contents are not text.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidTextFile> {
    let mut text = Vec::new();
    if let Err(cause) = TextDecoder::default().feed(bytes, true, &mut text) {
        let line = text.split(|&byte| byte == b'\n').count();
        return Err(InvalidTextFile { line, cause });
    }
    Ok(String::from_utf8(text).expect("the decoder writes UTF-8"))
}

/// Decodes the contents of a properties file. As in Java, a file that is not UTF-8 is Latin-1.
///
/// # Errors
/// The contents contradict their byte-order mark, mix both encodings, or contain a NUL character.
pub fn decode_properties(bytes: &[u8]) -> Result<String, InvalidTextFile> {
    // One stray byte must not change the meaning of a UTF-8 path or password elsewhere in the file.
    let has_utf8 = bytes.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
    if Encoding::for_bom(bytes).is_none() && !has_utf8 {
        return decode(decode_latin1(bytes).as_bytes());
    }
    decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "k1=Grüße 🙂\r\nk2=v\n";

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn utf32(text: &str, order: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().map(u32::from).flat_map(order).collect()
    }

    #[test]
    fn the_byte_order_mark_decides_with_any_chunk_size() {
        let marked = format!("\u{feff}{TEXT}");
        let little = utf16(&marked, u16::to_le_bytes);
        let big = utf16(&marked, u16::to_be_bytes);

        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big] {
            for size in [1, 2, 3, 5, 1000] {
                let mut decoder = TextDecoder::default();
                let mut out = Vec::new();
                for chunk in bytes.chunks(size) {
                    decoder.feed(chunk, false, &mut out).unwrap();
                }
                decoder.feed(&[], true, &mut out).unwrap();
                assert_eq!(out, TEXT.as_bytes(), "{bytes:?} in chunks of {size}");
            }
            assert_eq!(decode_properties(bytes).as_deref(), Ok(TEXT));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn only_properties_may_be_latin_1() {
        let bytes = b"a\nb\nf\xFCr\n";
        assert_eq!(decode_properties(bytes).as_deref(), Ok("a\nb\nfür\n"));
        assert_eq!(decode(bytes).unwrap_err().to_string(), "line 3 is not UTF-8: save the file as UTF-8");
    }

    #[test]
    fn text_that_contradicts_its_byte_order_mark_is_refused() {
        for (bytes, line, encoding) in [
            (&b"\xFF\xFEa\0\n\0b"[..], 2, "UTF-16LE"),
            (b"\xFE\xFF\xD8\0\0a", 1, "UTF-16BE"),
            (b"\xEF\xBB\xBFf\xFCr", 1, "UTF-8"),
        ] {
            let expected = Err(InvalidTextFile { line, cause: TextEncodingError::Malformed(encoding) });
            assert_eq!(decode(bytes), expected);
            assert_eq!(decode_properties(bytes), expected);
        }
    }

    #[test]
    fn utf32_and_utf16_without_a_byte_order_mark_are_refused() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            utf16(TEXT, u16::to_le_bytes),
            utf16(TEXT, u16::to_be_bytes),
            utf32(TEXT, u32::to_le_bytes),
            utf32(&marked, u32::to_le_bytes),
            utf32(&marked, u32::to_be_bytes),
        ] {
            let expected = Err(InvalidTextFile { line: 1, cause: TextEncodingError::Nul });
            assert_eq!(decode(&bytes), expected, "{bytes:?}");
            assert_eq!(decode_properties(&bytes), expected, "{bytes:?}");
        }
    }
}
