//! Record fingerprints, and an external merge sort that orders any number of them in bounded memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The number of fingerprints that are sorted in memory. They take 16 MiB.
pub(super) const RUN_LENGTH: usize = 1 << 19;

const ENCODED_BYTES: usize = 25;

/// The facts about a record that the comparison needs. Fingerprints sort by identity, and then by content.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Fingerprint {
    /// The hash of the key in a compacted topic, and otherwise the same as `content`.
    pub(super) identity: u64,
    /// The hash of the timestamp, key, value and headers.
    pub(super) content: u64,
    pub(super) offset: i64,
    pub(super) is_on_target: bool,
    pub(super) is_tombstone: bool,
    /// Whether this record and all before it are older than the source's `retention.ms`.
    pub(super) is_expired: bool,
    pub(super) is_aborted: bool,
}

impl Fingerprint {
    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let flags = u8::from(self.is_on_target)
            | (u8::from(self.is_tombstone) << 1)
            | (u8::from(self.is_expired) << 2)
            | (u8::from(self.is_aborted) << 3);
        out.write_all(&self.identity.to_le_bytes())?;
        out.write_all(&self.offset.to_le_bytes())?;
        out.write_all(&self.content.to_le_bytes())?;
        out.write_all(&[flags])
    }

    fn read(input: &mut impl Read) -> io::Result<Fingerprint> {
        let mut bytes = [0_u8; ENCODED_BYTES];
        input.read_exact(&mut bytes)?;

        let (words, flags) = bytes.as_chunks::<8>();
        Ok(Fingerprint {
            identity: u64::from_le_bytes(words[0]),
            offset: i64::from_le_bytes(words[1]),
            content: u64::from_le_bytes(words[2]),
            is_on_target: flags[0] & 1 != 0,
            is_tombstone: flags[0] & 2 != 0,
            is_expired: flags[0] & 4 != 0,
            is_aborted: flags[0] & 8 != 0,
        })
    }
}

/// Sorts fingerprints. Each full run is written to an unnamed temporary file, and the runs are merged at the end.
pub(super) struct FingerprintSorter<'a> {
    directory: &'a Path,
    run_length: usize,
    pending: Vec<Fingerprint>,
    file: Option<File>,
    /// The number of fingerprints in each run of the file.
    runs: Vec<usize>,
}

impl<'a> FingerprintSorter<'a> {
    pub(super) fn new(directory: &'a Path, run_length: usize) -> FingerprintSorter<'a> {
        FingerprintSorter { directory, run_length, pending: Vec::new(), file: None, runs: Vec::new() }
    }

    pub(super) fn push(&mut self, fingerprint: Fingerprint) -> io::Result<()> {
        if self.pending.len() == self.run_length {
            self.file = Some(self.spill()?);
        }
        self.pending.push(fingerprint);
        Ok(())
    }

    /// Takes or creates the file, and returns it with the pending fingerprints appended as one run.
    fn spill(&mut self) -> io::Result<File> {
        let file = self.file.take().map_or_else(|| tempfile::tempfile_in(self.directory), Ok)?;
        self.pending.sort_unstable();
        self.runs.push(self.pending.len());

        let mut out = BufWriter::new(file);
        for fingerprint in self.pending.drain(..) {
            fingerprint.write(&mut out)?;
        }
        Ok(out.into_inner()?)
    }

    /// Visits all fingerprints in ascending order. This can be repeated.
    pub(super) fn visit_sorted(&mut self, visit: impl FnMut(Fingerprint)) -> io::Result<()> {
        if !self.runs.is_empty() && !self.pending.is_empty() {
            self.file = Some(self.spill()?);
            self.pending = Vec::new();
        }

        if let Some(file) = &self.file {
            return merge(file, self.runs.clone(), self.run_length * ENCODED_BYTES, visit);
        }
        self.pending.sort_unstable();
        self.pending.iter().copied().for_each(visit);
        Ok(())
    }
}

/// Merges the file's runs, whose lengths are in `remaining`. Their read buffers share `buffer_bytes`.
fn merge(
    file: &File,
    mut remaining: Vec<usize>,
    buffer_bytes: usize,
    mut visit: impl FnMut(Fingerprint),
) -> io::Result<()> {
    let (mut readers, mut heads, mut position) = (Vec::new(), BinaryHeap::new(), 0_u64);
    for (run, length) in remaining.iter().enumerate() {
        let mut reader =
            BufReader::with_capacity(buffer_bytes / remaining.len(), RunReader { file, position });
        heads.push(Reverse((Fingerprint::read(&mut reader)?, run)));
        readers.push(reader);
        position += (length * ENCODED_BYTES) as u64;
    }

    while let Some(Reverse((fingerprint, run))) = heads.pop() {
        visit(fingerprint);
        remaining[run] -= 1;
        if remaining[run] > 0 {
            heads.push(Reverse((Fingerprint::read(&mut readers[run])?, run)));
        }
    }
    Ok(())
}

/// Reads from its own position, so that all runs share one file descriptor.
struct RunReader<'a> {
    file: &'a File,
    position: u64,
}

impl Read for RunReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorting_holds_at_most_one_run_in_memory() {
        let directory = tempfile::tempdir().unwrap();
        for count in [0_u32, 15, 16, 17, 32, 1000] {
            let fingerprint = |n: u32| Fingerprint {
                identity: u64::from(n * 7919 % 101),
                offset: i64::from(n),
                content: u64::MAX - u64::from(n),
                is_on_target: n & 1 != 0,
                is_tombstone: n & 2 != 0,
                is_expired: n & 4 != 0,
                is_aborted: n & 8 != 0,
            };
            let mut expected: Vec<Fingerprint> = (0..count).map(fingerprint).collect();

            let mut sorter = FingerprintSorter::new(directory.path(), 16);
            for fingerprint in &expected {
                sorter.push(*fingerprint).unwrap();
                assert!(sorter.pending.capacity() <= 16);
            }

            expected.sort_unstable();
            for _ in 0..2 {
                let mut sorted = Vec::new();
                sorter.visit_sorted(|fingerprint| sorted.push(fingerprint)).unwrap();
                assert_eq!(sorted, expected);
            }
        }
    }
}
