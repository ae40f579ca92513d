//! Recovery after a journal frame was also written to the start of another journal file.

use ::storage::journal::{FileHeader, FrameHeader, next_incarnation};
use ::storage::shard::RecoveryError;
use base::Offset;
use base::io::BLOCK;
use sim_machine::{PageCorruption, World};
use zerocopy::IntoBytes;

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

/// Returns a block that starts with `bytes`.
fn block(bytes: &[u8]) -> Vec<u8> {
    let mut block = bytes.to_vec();
    block.resize(BLOCK, 0);
    block
}

fn empty_frame(incarnation: u64, sequence: u64, flush_mark: u64) -> Vec<u8> {
    block(FrameHeader::new(incarnation, sequence, flush_mark, 0, 0, 0, 0).as_bytes())
}

/// The header that a recycled file kept from its previous use.
fn stale_header() -> Vec<u8> {
    block(FileHeader::new(0, 1, 1, 0).as_bytes())
}

/// Overwrites the header and first frame of the newest journal file, and asserts that recovery refuses to drop its
/// other frames. `first_frame` is given a frame of the previous file.
fn assert_used_file_is_refused(header: &[u8], first_frame: fn(&[u8]) -> Vec<u8>) {
    let mut refused = 0;
    for seed in 0..20 {
        let world = after_frames(seed, 40);
        let mut files = world.files(|name| name.contains("/journal-"));
        files.retain(|(_, bytes)| FileHeader::read(bytes).is_some());
        files.sort_by_key(|(_, bytes)| FileHeader::read(bytes).map(|header| header.incarnation()));
        let [.., (_, previous), (newest, _)] = &files[..] else { continue };

        world.edit_file(newest, |bytes| {
            bytes[..BLOCK].copy_from_slice(header);
            bytes[BLOCK..2 * BLOCK].copy_from_slice(&first_frame(&previous[2 * BLOCK..3 * BLOCK]));
        });

        match recovered(&world) {
            // The inventory check may notice the loss before replay does.
            Err(RecoveryError::JournalHeader(_) | RecoveryError::Incomplete(_)) => refused += 1,
            result => {
                assert_eq!(result.expect("recovery").end_of(durable()), Some(Offset(40)), "seed {seed}")
            }
        }
    }
    assert!(refused > 0, "no run needed the newest file");
}

#[test]
fn used_file_with_a_zeroed_header_and_a_misdirected_frame_is_refused() {
    assert_used_file_is_refused(&[0; BLOCK], <[u8]>::to_vec);
}

#[test]
fn used_file_with_a_stale_header_and_a_misdirected_frame_is_refused() {
    assert_used_file_is_refused(&stale_header(), <[u8]>::to_vec);
}

#[test]
fn used_file_with_a_zeroed_header_and_a_stale_first_frame_is_refused() {
    assert_used_file_is_refused(&[0; BLOCK], |_| empty_frame(1, 1, 0));
}

#[test]
fn used_file_with_a_zeroed_header_and_no_first_frame_is_refused() {
    assert_used_file_is_refused(&[0; BLOCK], |_| vec![0; BLOCK]);
    assert_used_file_is_refused(&[0; BLOCK], |_| vec![0xEE; BLOCK]);
}

#[test]
fn recycled_or_torn_file_with_a_misdirected_frame_is_accepted() {
    let journals = |world: &World| world.files(|name| name.contains("/journal-"));
    let has_unused_file =
        |world: &World| journals(world).get(1).is_some_and(|(_, bytes)| bytes.iter().all(|byte| *byte == 0));

    for header in [vec![0; BLOCK], stale_header()] {
        for is_torn in [false, true] {
            let world =
                (0..60).map(|seed| after_frames(seed, 15)).find(has_unused_file).expect("an unused file");
            let files = journals(&world);
            let active = FileHeader::read(&files[0].1).expect("a header");
            let next = next_incarnation(active.incarnation(), 0);
            let second = if is_torn { empty_frame(next, 17, 15) } else { empty_frame(1, 17, 16) };

            world.edit_file(&files[1].0, |bytes| {
                bytes[..BLOCK].copy_from_slice(&header);
                bytes[BLOCK..2 * BLOCK].copy_from_slice(&files[0].1[13 * BLOCK..][..BLOCK]);
                bytes[2 * BLOCK..3 * BLOCK].copy_from_slice(&second);
            });

            assert_eq!(recovered(&world).expect("recovery").end_of(durable()), Some(Offset(15)));
        }
    }
}
