//! Re-encodes a sealed frame so that it can be written to a different journal file.

use base::io::BLOCK;
use zerocopy::IntoBytes;

use super::extent::ExtentView;
use super::layout::{ENTRY_BYTES, EntryHeader, EntryKind, FRAME_HEADER_BYTES, FrameHeader};

/// Re-encodes `frame` for a file with the given incarnation, padded to full blocks.
///
/// The sequence number and entries are preserved. `extent_blocks(i)` may return the segment blocks of the frame's
/// `i`-th extent entry, counting from 0. That entry is then converted to an ordinary entry that contains the whole
/// batch.
///
/// # Panics
/// If `frame` is not a valid sealed frame, or `extent_blocks` returns the wrong number of bytes.
#[must_use]
pub fn reframe(
    frame: &[u8],
    incarnation: u64,
    flush_mark: u64,
    mut extent_blocks: impl FnMut(usize) -> Option<Vec<u8>>,
) -> Vec<u8> {
    let old = FrameHeader::peek(frame).expect("a sealed frame has a header");
    let mut rest = &frame[FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + old.payload_bytes()];
    let mut out = vec![0; FRAME_HEADER_BYTES];
    let (mut crc, mut extents) = (0, 0);
    let mut put = |out: &mut Vec<u8>, header: &EntryHeader, parts: &[&[u8]]| {
        crc = crc32c::crc32c_append(crc, header.as_bytes());
        out.extend(header.as_bytes());
        parts.iter().for_each(|part| out.extend_from_slice(part));
    };
    while let Some(header) = EntryHeader::peek(rest) {
        let (payload, remaining) = rest[ENTRY_BYTES..].split_at(header.payload_bytes());
        rest = remaining;
        let number = extents;
        extents += usize::from(header.kind() == Some(EntryKind::Extent));
        let middle = if extents > number { extent_blocks(number) } else { None };
        let Some(middle) = middle else {
            put(&mut out, &header, &[payload]);
            continue;
        };
        let place = header.place();
        let extent = ExtentView::read(&place, payload).expect("a sealed frame has valid extents");
        assert!(middle.len() == extent.middle, "wrong extent length: {} bytes", middle.len());
        let bytes = extent.head.len() + extent.middle + extent.tail.len();
        let batch = EntryHeader::batch(&place, bytes as u32);
        put(&mut out, &batch, &[extent.head, &middle, extent.tail]);
    }
    assert!(rest.is_empty(), "frame {} ends within an entry", old.sequence());
    assert!(flush_mark < old.sequence(), "flush mark {flush_mark} must precede frame {}", old.sequence());
    let payload = (out.len() - FRAME_HEADER_BYTES) as u32;

    // The error that made this frame move may have dropped earlier relaxed frames.
    let relaxed_mark = if old.flushed_relaxed_frames().is_some() { 0 } else { old.relaxed_mark() };
    let header =
        FrameHeader::new(incarnation, old.sequence(), flush_mark, relaxed_mark, payload, old.entries(), crc);
    out[..FRAME_HEADER_BYTES].copy_from_slice(header.as_bytes());
    out.resize(out.len().next_multiple_of(BLOCK), 0);
    out
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, Codec};
    use base::{LeaderEpoch, Offset, PartitionKey, WallMs};

    use super::*;
    use crate::journal::{BatchPlacement, BlockSplit, FrameBuilder, FrameView};

    fn place(base: i64, position: u64) -> BatchPlacement {
        BatchPlacement {
            key: PartitionKey::default(),
            generation: 1,
            leader_epoch: LeaderEpoch(4),
            base_offset: Offset(base),
            last_offset: Offset(base),
            segment: Offset(0),
            position,
            appended_at: WallMs(9),
        }
    }

    fn batch(bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1, None, Some(&vec![7; bytes]), &[]);
        builder.finish()
    }

    #[test]
    fn reencoding_a_frame_preserves_entries_and_can_convert_extents_to_whole_batches() {
        let mut builder = FrameBuilder::new();
        let allocate = |bytes: usize| Some(vec![0xEE_u8; bytes.next_multiple_of(BLOCK)]);
        let (small, large) = (batch(100), batch(50_000));
        builder.push_batch(0, &place(10, 0), &small, true, allocate).expect("memory");
        builder.push_extent(1, &place(11, small.len() as u64), &large, allocate).expect("memory");
        builder.push_extent(2, &place(12, 5_000), &large, allocate).expect("memory");
        builder.push_log_start(0, &place(3, 0), allocate).expect("memory");
        let sealed = builder.seal(5, 70, 69, Vec::new());
        let frame: Vec<u8> = sealed.buffers.iter().flat_map(|(b, n)| b[..*n].to_vec()).collect();
        let middle = |i: usize| -> Vec<u8> {
            sealed.extents[i].buffers.iter().flat_map(|(b, n)| b[..*n].to_vec()).collect()
        };
        for converted in [vec![], vec![1], vec![0, 1]] {
            let moved = reframe(&frame, 6, 68, |i| converted.contains(&i).then(|| middle(i)));
            assert!(moved.len().is_multiple_of(BLOCK));
            let view = FrameView::verify(&moved, 6, 70).expect("the frame is valid");
            assert_eq!(view.header.flush_mark(), 68);
            let kinds: Vec<EntryKind> = view.entries().map(|e| e.kind).collect();
            let kind = |i| if converted.contains(&i) { EntryKind::Batch } else { EntryKind::Extent };
            assert_eq!(kinds, [EntryKind::Batch, kind(0), kind(1), EntryKind::LogStart]);
            for (i, entry) in view.entries().enumerate().filter(|(_, e)| e.kind == EntryKind::Extent) {
                assert!(entry.extent().expect("an extent").matches_middle(&middle(i - 1)));
            }
        }
        assert_eq!(BlockSplit::of(5_000, large.len()).middle, middle(1).len());
    }
}
