//! A member's partition assignment in the classic consumer protocol.

use std::collections::BTreeMap;

use wire::DecodeError;
use wire::stored::consumer_protocol::{assignment, assignment_bytes};

/// Partitions by topic.
pub type AssignedPartitions = BTreeMap<String, Vec<i32>>;

/// Decodes an assignment. Empty input means no partitions.
pub fn decode_assignment(bytes: &[u8]) -> Result<AssignedPartitions, DecodeError> {
    let mut parts = AssignedPartitions::new();
    for (topic, partitions) in assignment(bytes)? {
        parts.entry(topic.to_owned()).or_default().extend(partitions);
    }
    Ok(parts)
}

/// Encodes an assignment in version 0, which every client can read.
pub(super) fn encode_assignment(parts: &AssignedPartitions) -> Vec<u8> {
    let topics: Vec<_> = parts.iter().map(|(topic, list)| (topic.as_str(), list.clone())).collect();
    assignment_bytes(0, &topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_round_trips() {
        let parts =
            AssignedPartitions::from([("orders".to_owned(), vec![0, 2]), ("returns".to_owned(), vec![])]);
        assert_eq!(decode_assignment(&encode_assignment(&parts)), Ok(parts));
    }

    #[test]
    fn empty_input_decodes_to_an_empty_assignment() {
        assert_eq!(decode_assignment(&[]), Ok(AssignedPartitions::new()));
    }

    #[test]
    fn assignment_with_an_oversized_element_count_is_rejected() {
        assert!(decode_assignment(&[0, 0, 0x7f, 0xff, 0xff, 0xff]).is_err());
    }
}
