//! Tests that `ringlog log verify` reports each kind of corruption as one line with the file, the position and a
//! message.

use std::fs;
use std::path::{Path, PathBuf};

use base::io::FileName;
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset};
use serde_json::Value;

use crate::data_dir::{data_dir, key, ringlog};

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("there");
    change(&mut bytes);
    fs::write(path, bytes).expect("a writable directory");
}

fn partition(dir: &Path, file: &str) -> PathBuf {
    dir.join(FileName::partition_dir(key(0)).as_str()).join(file)
}

/// Returns the start position of each batch in a segment.
fn begins(bytes: &[u8]) -> Vec<usize> {
    let (mut at, mut found) = (0, Vec::new());
    while let Some(header) = BatchHeader::peek(&bytes[at..]) {
        found.push(at);
        at += header.total_bytes().expect("a length");
    }
    found
}

/// Runs `verify` and returns the output lines of the given kind.
fn lines(dir: &Path, kind: &str) -> Vec<Value> {
    let (damages, lines) = ringlog(&["verify", dir.to_str().expect("text")]);
    let of_damage = lines.iter().filter(|line| line["kind"] == "damage").count() as u64;
    assert_eq!(damages, of_damage, "the exit code counts what is told");
    lines.into_iter().filter(|line| line["kind"] == kind).collect()
}

/// Asserts that `verify` reports exactly one corruption, in `file` at `position`, with a message that contains
/// `words`.
fn told(dir: &Path, file: &Path, position: Option<u64>, words: &str) {
    let damages = lines(dir, "damage");
    let [line] = &damages[..] else { panic!("{words}: {damages:?}") };
    assert_eq!(line["file"], file.display().to_string(), "{words}");
    assert_eq!(line["position"].as_u64(), position, "{words}: {line}");
    assert!(line["what"].as_str().expect("a sentence").contains(words), "{words}: {line}");
}

const LOG: &str = "00000000000000000000.log";

#[test]
fn segment_corruption_is_reported_with_cause_and_position() {
    type Change = fn(&mut Vec<u8>, &[usize]);
    let flip: Change = |bytes, begins| bytes[begins[4] + 70] ^= 1;
    let zero: Change = |bytes, begins| bytes[begins[4]..].fill(0);
    let epoch: Change = |bytes, begins| {
        let header = BatchHeader::peek_mut(&mut bytes[begins[4]..]).expect("a header");
        let base = header.base_offset();
        header.stamp(base, LeaderEpoch(7));
    };
    let magic: Change = |bytes, begins| bytes[begins[4] + 16] = 1;
    for (name, change_it, words) in [
        ("rot", flip, "the batch at offset 4 fails its checksum"),
        ("zeroes", zero, "zeroes where a batch should be"),
        ("an older leader", epoch, "the batch at offset 4 has leader epoch 7, expected 0"),
        ("magic", magic, "not a batch of magic 2"),
    ] {
        let dir = data_dir(1, true);
        let file = partition(dir.path(), LOG);
        let begins = begins(&fs::read(&file).expect("there"));
        change(&file, |bytes| change_it(bytes, &begins));
        let damages = lines(dir.path(), "damage");
        assert_eq!(damages.len(), 1, "{name}: {damages:?}");
        told(dir.path(), &file, Some(begins[4] as u64), words);
    }
    // Simulate a misplaced batch by giving one batch the wrong base offset.
    let dir = data_dir(1, true);
    let file = partition(dir.path(), LOG);
    let found = begins(&fs::read(&file).expect("there"));
    change(&file, |bytes| {
        BatchHeader::peek_mut(&mut bytes[found[4]..]).expect("a header").stamp(Offset(5), LeaderEpoch(0));
    });
    let damages = lines(dir.path(), "damage");
    let what = damages[0]["what"].as_str().expect("a sentence");
    assert!(what.contains("the batch has base offset 5, expected 4"), "{damages:?}");
    assert_eq!(damages[0]["position"].as_u64(), Some(found[4] as u64));
    let dir = data_dir(1, true);
    let file = partition(dir.path(), LOG);
    fs::remove_file(&file).expect("there");
    told(dir.path(), &file, None, "the file is missing or shorter than its recorded size");
}

#[test]
fn index_corruption_is_reported_with_the_corrupt_entry() {
    let dir = data_dir(1, true);
    let file = partition(dir.path(), "00000000000000000000.index");
    change(&file, |bytes| bytes[8 * 3 + 7] ^= 1);
    told(dir.path(), &file, Some(24), "no batch");
    let dir = data_dir(1, true);
    let file = partition(dir.path(), "00000000000000000000.timeindex");
    change(&file, |bytes| bytes[12 * 3 + 7] ^= 0x40);
    let damages = lines(dir.path(), "damage");
    assert_eq!((damages.len(), damages[0]["file"].clone()), (1, Value::from(file.display().to_string())));
    assert!(damages[0]["position"].as_u64().is_some_and(|at| at == 36 || at == 48), "{damages:?}");
    let dir = data_dir(1, true);
    let file = partition(dir.path(), "00000000000000000000.index");
    fs::remove_file(&file).expect("there");
    told(dir.path(), &file, None, "the index is missing");
}

#[test]
fn invalid_checkpoint_is_reported_with_the_reason() {
    let newest = |dir: &Path| {
        let (_, lines) = ringlog(&["dump", dir.join("cores/0").to_str().expect("text")]);
        let mut file = String::new();
        let mut found = (0, String::new());
        for line in lines {
            match line["kind"].as_str() {
                Some("file") => file = line["file"].as_str().expect("text").to_owned(),
                Some("checkpoint") => {
                    found = found.max((line["generation"].as_u64().expect("a number"), file.clone()));
                }
                _ => {}
            }
        }
        PathBuf::from(found.1)
    };
    type Change = fn(&mut Vec<u8>);
    let cases: [(Change, u64, &str); 4] = [
        (|bytes| bytes[100] ^= 1, 54, "checkpoint checksum mismatch"),
        (|bytes| bytes[2] ^= 1, 0, "invalid checkpoint magic number"),
        (|bytes| bytes.truncate(30), 30, "found 30 bytes, expected 58"),
        (|bytes| bytes.truncate(90), 90, "found 90 bytes, expected"),
    ];
    for (change_it, position, words) in cases {
        // After a clean shutdown the journal is empty, so it cannot supply the changes that the older checkpoint
        // lacks.
        let dir = data_dir(1, true);
        let file = newest(dir.path());
        change(&file, change_it);
        let torn = lines(dir.path(), "torn");
        let line = torn.iter().find(|line| line["file"] == file.display().to_string()).expect("a line");
        assert_eq!(line["position"], position, "{line}");
        let what = line["what"].as_str().expect("a sentence");
        assert!(what.contains(words) && what.contains("recovery uses the other checkpoint"), "{line}");
    }
    let dir = data_dir(1, true);
    for slot in 0..2 {
        change(&dir.path().join(format!("cores/0/checkpoint-{slot}")), |bytes| bytes[60] ^= 1);
    }
    let damages = lines(dir.path(), "damage");
    let both = damages
        .iter()
        .filter(|line| line["what"].as_str().expect("text").contains("no checkpoint of this core"));
    assert_eq!(both.count(), 2, "{damages:?}");
    let (listed, lines) = ringlog(&["damage", dir.path().to_str().expect("text")]);
    assert_eq!(listed, 2, "{lines:?}");
    let dir = data_dir(1, true);
    change(&dir.path().join("cores/0/checkpoint-0"), |bytes| bytes[7] = b'9');
    let damages = lines_of_later(dir.path());
    assert!(damages.iter().any(|what| what.contains("the checkpoint has a newer format")), "{damages:?}");
}

fn lines_of_later(dir: &Path) -> Vec<String> {
    lines(dir, "damage").iter().map(|line| line["what"].as_str().expect("text").to_owned()).collect()
}

#[test]
fn journal_corruption_is_classified_as_in_recovery() {
    // Corrupt the file header. As in recovery, the header is then reconstructed from the first frame.
    let dir = data_dir(2, false);
    let sound = crate::data_dir::verify(dir.path()).1["batchesInJournal"].clone();
    for file in used(&dir.path().join("cores/0")) {
        change(&file, |bytes| bytes[9] ^= 0xFF);
    }
    let torn = lines(dir.path(), "torn");
    assert!(
        torn.iter().any(|l| l["what"].as_str().expect("text").contains("uses the first frame")),
        "{torn:?}"
    );
    assert_eq!(crate::data_dir::verify(dir.path()), (0, crate::data_dir::verify(dir.path()).1));
    assert_eq!(crate::data_dir::verify(dir.path()).1["batchesInJournal"], sound, "not one is lost");
    // Also corrupt the first frame, which would make startup fail.
    let file = used(&dir.path().join("cores/0")).remove(0);
    change(&file, |bytes| bytes[4096..8192].fill(3));
    let damages = lines(dir.path(), "damage");
    let line = damages.iter().find(|line| line["file"] == file.display().to_string()).expect("a line");
    assert_eq!(line["position"], 0);
    assert!(line["what"].as_str().expect("text").contains("header and first frame are both corrupt"));
}

/// An all-zero header normally marks a preallocated, unused file. `verify` must not skip the frames after it.
#[test]
fn journal_with_a_zeroed_header_is_read_as_in_recovery() {
    let dir = data_dir(2, false);
    let sound = crate::data_dir::verify(dir.path());
    for file in used(&dir.path().join("cores/0")) {
        change(&file, |bytes| bytes[..4096].fill(0));
    }
    assert_eq!(crate::data_dir::verify(dir.path()), sound);
    let (_, lines) = ringlog(&["dump", dir.path().join("cores/0").to_str().expect("text")]);
    assert!(lines.iter().any(|line| line["kind"] == "frame"), "they are shown, too");
}

/// Returns the journal files that have been written to.
fn used(core: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(core).expect("there").map(|e| e.expect("listed").path());
    let is_used = |path: &PathBuf| {
        let name = path.file_name().expect("a name").to_string_lossy().into_owned();
        name.starts_with("journal-") && fs::read(path).expect("there").starts_with(b"RLJRNL01")
    };
    let mut journals: Vec<PathBuf> = entries.filter(is_used).collect();
    journals.sort();
    journals
}

#[test]
fn gap_between_checkpoint_and_journal_is_reported_as_corruption() {
    let dir = data_dir(2, false);
    for slot in 0..2 {
        fs::remove_file(dir.path().join(format!("cores/0/checkpoint-{slot}"))).expect("there");
    }
    let damages = lines(dir.path(), "damage");
    let gap = damages
        .iter()
        .find(|line| line["what"].as_str().expect("text").contains("the journal begins with frame"));
    assert_eq!(gap.expect("a line")["file"], dir.path().join("cores/0").display().to_string(), "{damages:?}");
}

#[test]
fn corruption_in_small_partition_files_is_reported_with_the_position() {
    let dir = data_dir(1, true);
    for (name, words) in [("leader-epoch-checkpoint", "epoch"), ("partition.metadata", "metadata")] {
        let file = partition(dir.path(), name);
        let before = fs::read(&file).unwrap_or_default();
        fs::write(&file, b"nonsense\n").expect("a writable directory");
        let damages = lines(dir.path(), "damage");
        let [line] = &damages[..] else { panic!("{name}: {damages:?}") };
        assert_eq!(line["file"], file.display().to_string());
        assert!(line["position"].is_u64() && line["what"].as_str().expect("text").contains(words), "{line}");
        if before.is_empty() {
            fs::remove_file(&file).expect("there");
        } else {
            fs::write(&file, before).expect("a writable directory");
        }
    }
    let file = partition(dir.path(), "00000000000000000009.snapshot");
    fs::write(&file, [1; 60]).expect("a writable directory");
    told(dir.path(), &file, Some(0), "producer snapshot version");
    fs::write(&file, [0, 1, 9, 9, 9, 9, 0, 0, 0, 0]).expect("a writable directory");
    told(dir.path(), &file, Some(2), "producer snapshot checksum");
}
