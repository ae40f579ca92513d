//! Reassembles an inter-broker message. Its size is unknown until the last part, so the parts are kept until then and
//! copied once.

use bytes::Bytes;

/// The most parts that are copied at once, normally 16 MiB. This spreads the copy of a large metadata snapshot over
/// time, and bounds the overhead of tiny parts.
const HELD_PARTS_MAX: usize = 64;

/// The parts of a message that have arrived so far.
#[derive(Debug, Default)]
pub(super) struct PartialMessage {
    joined: Vec<u8>,
    /// The parts that follow `joined`.
    held: Vec<Bytes>,
    bytes: usize,
}

impl PartialMessage {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, part: Bytes) {
        self.bytes += part.len();
        self.held.push(part);
        if self.held.len() == HELD_PARTS_MAX {
            self.join();
        }
    }

    /// Returns the whole message, and starts the next one. A message of one part is not copied.
    pub(super) fn finish(&mut self, last: Bytes) -> Bytes {
        if self.bytes == 0 {
            return last;
        }

        self.push(last);
        self.join();
        self.bytes = 0;
        std::mem::take(&mut self.joined).into()
    }

    fn join(&mut self) {
        self.joined.reserve(self.bytes - self.joined.len());
        for part in self.held.drain(..) {
            self.joined.extend_from_slice(&part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_copied_once_unless_there_are_very_many() {
        let mut message = PartialMessage::default();
        for count in [1, 5, HELD_PARTS_MAX, 3 * HELD_PARTS_MAX + 1, 2] {
            let parts: Vec<Bytes> = (0..count).map(|nth| vec![nth as u8; 100].into()).collect();
            parts[..count - 1].iter().for_each(|part| message.push(part.clone()));

            assert_eq!(message.joined.capacity() == 0, count <= HELD_PARTS_MAX);
            assert!(message.held.len() < HELD_PARTS_MAX);
            assert_eq!(message.finish(parts[count - 1].clone()), parts.concat());
        }
    }
}
