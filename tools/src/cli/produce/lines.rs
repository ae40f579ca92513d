//! Splits the input into lines. It buffers only one line at a time, regardless of the input's size.

use anyhow::bail;
use auth::text::{TextDecoder, TextEncodingError};
use text::exit::UsageError;

/// The maximum line length. No topic accepts a larger record, and input without line endings must not exhaust memory.
const LINE_BYTES_MAX: usize = 1 << 30;

/// The delimiter between records in the input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RecordTerminator {
    /// Records end at `\n` or `\r\n`.
    Lines,
    /// Records end at exactly these bytes. Nothing else is stripped.
    Behind(Vec<u8>),
    /// The whole input is one record.
    Never,
}

/// An incremental splitter of input bytes into lines.
pub(super) struct LineSplitter {
    /// `None` if the input is raw bytes.
    decoder: Option<TextDecoder>,
    ends: RecordTerminator,
    /// The incomplete last line.
    held: Vec<u8>,
    /// The length of the prefix of `held` that is known to contain no terminator.
    searched: usize,
    /// The 1-based number of the last line that was emitted.
    number: u64,
}

impl LineSplitter {
    pub(super) fn new(decoder: Option<TextDecoder>, ends: RecordTerminator) -> LineSplitter {
        LineSplitter { decoder, ends, held: Vec::new(), searched: 0, number: 0 }
    }

    /// Consumes the next bytes, and calls `each` with every complete line and its number. `is_end` marks the end of
    /// the input.
    ///
    /// # Errors
    /// If `each` fails, or the input is not valid in its encoding. That error names the line and suggests a fix.
    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        is_end: bool,
        each: &mut impl FnMut(u64, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let decoded = match &mut self.decoder {
            Some(decoder) => decoder.feed(bytes, is_end, &mut self.held),
            None => {
                self.held.extend_from_slice(bytes);
                Ok(())
            }
        };

        let mut begin = 0;
        while let Some((end, next)) = self.next_end(begin) {
            self.number += 1;
            each(self.number, &self.held[begin..end])?;
            (begin, self.searched) = (next, next);
        }
        self.held.drain(..begin);
        self.searched = self.held.len();

        decoded.map_err(|cause| undecodable(self.number + 1, cause))?;
        if self.held.len() > LINE_BYTES_MAX {
            bail!("line {} exceeds the limit of {LINE_BYTES_MAX} bytes", self.number + 1);
        }
        if is_end && !self.held.is_empty() {
            self.number += 1;
            let mut last = std::mem::take(&mut self.held);
            if self.ends == RecordTerminator::Lines {
                self.check_old_mac(&last)?;
                last.pop_if(|byte| *byte == b'\r');
            }
            each(self.number, &last)?;
        }
        Ok(())
    }

    /// Returns the end of the line that starts at `begin`, and the start of the next line.
    fn next_end(&self, begin: usize) -> Option<(usize, usize)> {
        let from = self.searched.max(begin);
        match &self.ends {
            RecordTerminator::Never => None,
            RecordTerminator::Lines => {
                let at = from + self.held[from..].iter().position(|byte| *byte == b'\n')?;
                let is_windows = at > begin && self.held[at - 1] == b'\r';
                Some((at - usize::from(is_windows), at + 1))
            }
            RecordTerminator::Behind(delimiter) => {
                // The delimiter may span the previous chunk of input and this one.
                let from = from.saturating_sub(delimiter.len() - 1).max(begin);
                let at = self.held[from..].windows(delimiter.len()).position(|bytes| bytes == delimiter)?;
                Some((from + at, from + at + delimiter.len()))
            }
        }
    }

    /// Rejects input whose lines end in `\r` alone, which would otherwise be sent as a single record.
    fn check_old_mac(&self, last: &[u8]) -> anyhow::Result<()> {
        let inside = last.iter().take(last.len() - 1).any(|byte| *byte == b'\r');
        if self.number > 1 || !inside {
            return Ok(());
        }
        let says = "line 1 contains \\r but the input has no \\n: add -D '\\r' if lines end in \\r, or --format \
         bytes if the input is one record";
        Err(UsageError::new(says).into())
    }
}

fn undecodable(line: u64, cause: TextEncodingError) -> UsageError {
    let examples = match cause {
        TextEncodingError::Malformed(_) => "--encoding windows-1252",
        TextEncodingError::Nul => "--encoding utf-16le or --encoding utf-16be",
    };
    UsageError::new(format!(
        "line {line} {cause}: name the encoding, as in {examples}, or add --format bytes to send the raw bytes"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(ends: RecordTerminator, input: &[u8], piece: usize) -> anyhow::Result<Vec<(u64, String)>> {
        let decoder = TextDecoder::default().allow_nul(ends != RecordTerminator::Lines);
        let mut lines = LineSplitter::new(Some(decoder), ends);
        let mut found = Vec::new();
        let mut each = |number: u64, bytes: &[u8]| {
            found.push((number, String::from_utf8_lossy(bytes).into_owned()));
            Ok(())
        };
        for piece in input.chunks(piece) {
            lines.feed(piece, false, &mut each)?;
        }
        lines.feed(&[], true, &mut each)?;
        Ok(found)
    }

    #[test]
    fn splits_lines_at_lf_crlf_or_a_custom_terminator() {
        let cases: [(RecordTerminator, &str, &[&str]); 8] = [
            (RecordTerminator::Lines, "a\nb\n", &["a", "b"]),
            (RecordTerminator::Lines, "a\r\nb\r\n", &["a", "b"]),
            (RecordTerminator::Lines, "a\r\nb\r", &["a", "b"]),
            (RecordTerminator::Lines, "\n\nb", &["", "", "b"]),
            (RecordTerminator::Lines, "\u{feff}a\nb", &["a", "b"]),
            (RecordTerminator::Behind(b"\n".to_vec()), "a\r\nb", &["a\r", "b"]),
            (RecordTerminator::Behind(b"--\0".to_vec()), "a-\0--\0b\n--\0", &["a-\0", "b\n"]),
            (RecordTerminator::Never, "a\nb\n", &["a\nb\n"]),
        ];
        for (ends, input, wanted) in cases {
            for piece in [1, 2, 3, 100] {
                let found = lines(ends.clone(), input.as_bytes(), piece).expect("lines");
                let wanted: Vec<(u64, String)> = (1..).zip(wanted.iter().map(ToString::to_string)).collect();
                assert_eq!(found, wanted, "{input:?} in pieces of {piece}");
            }
        }
    }

    #[test]
    fn undecodable_input_is_rejected_with_a_suggested_fix() {
        let says = |input: &[u8]| lines(RecordTerminator::Lines, input, 7).expect_err("no lines").to_string();
        assert!(says(b"k\x001\0:\0v\0\r\0\n\0").contains("--encoding utf-16le"));
        assert!(says(b"\0k\x001\0:\0v\0\r\0\n").contains("--encoding utf-16be"));
        assert!(says(b"a\rb\rc\r").contains(r"-D '\r'"));
        assert!(
            says(b"\xFF\xFEa\0\n\0b").starts_with("line 2 is not UTF-16LE: "),
            "{}",
            says(b"\xFF\xFEa\0\n\0b")
        );
    }
}
