//! From bytes to lines. One line is held at a time, however long the input is.

use anyhow::bail;
use perf::text::{TextDecoder, unmarked_utf16};

use crate::cli::exit::UsageError;

/// No topic takes a longer record, and no mistake (an input without a line's end) may fill the memory.
const LINE_BYTES_MAX: usize = 1 << 30;

/// Where a line ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RecordTerminator {
    /// At `\n` or `\r\n`.
    Lines,
    /// Behind these bytes, and nothing else goes.
    Behind(Vec<u8>),
    /// With the input.
    Never,
}

/// Input on its way to lines.
pub(super) struct LineSplitter {
    decoding: TextDecoder,
    ends: RecordTerminator,
    /// What has no end yet …
    held: Vec<u8>,
    /// … and how much of it is known to have none.
    searched: usize,
    /// Of the last line that was handed on, from 1.
    number: u64,
}

impl LineSplitter {
    pub(super) fn new(decoding: TextDecoder, ends: RecordTerminator) -> LineSplitter {
        LineSplitter { decoding, ends, held: Vec::new(), searched: 0, number: 0 }
    }

    /// Takes the next bytes, or the end, and hands on each line that is complete, with its number.
    ///
    /// # Errors
    /// Those of `each`; bytes that are not the text that they should be, with the line and the way out.
    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        is_end: bool,
        each: &mut impl FnMut(u64, &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let decoded = self.decoding.feed(bytes, is_end, &mut self.held);
        let mut begin = 0;
        while let Some((end, next)) = self.next_end(begin) {
            self.number += 1;
            self.check_first(begin, end)?;
            each(self.number, &self.held[begin..end])?;
            (begin, self.searched) = (next, next);
        }
        self.held.drain(..begin);
        self.searched = self.held.len();
        if let Err(e) = decoded {
            let says = format!("line {}: {e}; to send the raw bytes, add --format bytes", self.number + 1);
            return Err(UsageError::new(says).into());
        }
        if self.held.len() > LINE_BYTES_MAX {
            bail!("line {} exceeds the limit of {LINE_BYTES_MAX} bytes", self.number + 1);
        }
        if is_end && !self.held.is_empty() {
            self.number += 1;
            self.check_first(0, self.held.len())?;
            let mut last = std::mem::take(&mut self.held);
            if self.ends == RecordTerminator::Lines {
                self.check_old_mac(&last)?;
                last.pop_if(|byte| *byte == b'\r');
            }
            each(self.number, &last)?;
        }
        Ok(())
    }

    /// Where the line from `begin` on ends, and where the next one begins.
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
                // Its beginning may have come before.
                let from = from.saturating_sub(delimiter.len() - 1).max(begin);
                let at = self.held[from..].windows(delimiter.len()).position(|bytes| bytes == delimiter)?;
                Some((from + at, from + at + delimiter.len()))
            }
        }
    }

    /// UTF-16 without a mark would arrive with a zero behind each letter.
    fn check_first(&self, begin: usize, end: usize) -> anyhow::Result<()> {
        if self.number > 1 || self.ends != RecordTerminator::Lines {
            return Ok(());
        }
        match unmarked_utf16(&self.held[begin..end]) {
            None => Ok(()),
            Some(encoding) => Err(UsageError::new(format!(
                "line 1 looks like {encoding} without a byte-order mark: add --encoding {encoding}, \
                 or --format bytes to send the raw bytes"
            ))
            .into()),
        }
    }

    /// Text whose lines end in `\r` alone is one line to everybody else.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(ends: RecordTerminator, input: &[u8], piece: usize) -> anyhow::Result<Vec<(u64, String)>> {
        let mut lines = LineSplitter::new(TextDecoder::default(), ends);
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
    fn lines_end_as_editors_and_options_say() {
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
    fn text_that_is_not_understood_is_refused_with_the_way_out() {
        let says = |input: &[u8]| lines(RecordTerminator::Lines, input, 7).expect_err("no lines").to_string();
        assert!(says(b"k\x001\0:\0v\0\r\0\n\0").contains("--encoding utf-16le"));
        assert!(says(b"\0k\x001\0:\0v\0\r\0\n").contains("--encoding utf-16be"));
        assert!(says(b"a\rb\rc\r").contains(r"-D '\r'"));
        assert!(says(b"\xFF\xFEa\0\n\0b").starts_with("line 2: "), "{}", says(b"\xFF\xFEa\0\n\0b"));
    }
}
