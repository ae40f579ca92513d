//! Recovery after a journal frame was also written to the start of another journal file.

use ::storage::shard::RecoveryError;
use base::Offset;
use base::io::BLOCK;
use sim_machine::{PageCorruption, World};

use crate::regressions_faulty_disk::{after_frames, durable, recovered};

/// Regression test: a misdirected frame from the active journal file overwrote the first frame of another file.
/// Recovery took that file for the newest, and discarded the last frames of the active one.
#[test]
fn misdirected_frame_does_not_make_another_journal_file_look_newer() {
    let (mut tried, frames) = (0, 40);
    for seed in 0..60 {
        let world = after_frames(seed, frames);
        let files = world.files(|name| name.contains("/journal-"));
        if files.len() < 2 {
            continue;
        }
        for (file, _) in &files {
            let world = after_frames(seed, frames);
            assert!(world.harm(file, 1, PageCorruption::Astray));
            tried += 1;
            let recovered = recovered(&world).expect("recovery");
            if recovered.report.frames_corrupt == 0 {
                assert_eq!(recovered.end_of(durable()), Some(Offset(frames as i64)), "seed {seed}, {file}");
            }
        }
    }
    assert!(tried > 60, "only {tried} runs had two files");
}

#[test]
fn misdirected_frame_does_not_replace_the_header_of_an_unused_journal_file() {
    let journals = |world: &World| world.files(|name| name.contains("/journal-"));
    let has_unused_file =
        |world: &World| journals(world).get(1).is_some_and(|(_, bytes)| bytes.iter().all(|byte| *byte == 0));

    // The byte that fills the unused file's header, the stray frame, and whether the active file loses its header.
    let ends = [(0, 13, false), (0, 13, true), (0xEE, 13, false), (0, 1, true)].map(
        |(header_byte, frame, loses_header)| {
            let world =
                (0..60).map(|seed| after_frames(seed, 15)).find(has_unused_file).expect("an unused file");
            let files = journals(&world);
            world.edit_file(&files[1].0, |bytes| {
                bytes[..BLOCK].fill(header_byte);
                bytes[BLOCK..2 * BLOCK].copy_from_slice(&files[0].1[frame * BLOCK..][..BLOCK]);
            });
            if loses_header {
                world.edit_file(&files[0].0, |bytes| bytes[..BLOCK].fill(0));
            }

            match recovered(&world) {
                Err(RecoveryError::JournalHeader(_)) => None,
                result => Some(result.expect("recovery").end_of(durable()).expect("hosted").0),
            }
        },
    );

    assert_eq!(
        ends,
        [Some(15), Some(15), None, None],
        "recovery must refuse if it cannot tell which file is unused"
    );
}
