//! Chooses the partition for each record.

use client::metadata::TopicInfo;
use text::exit::UsageError;

use super::record::Record;

/// The `--partition` value that partitions by key, ignoring any partition in the input.
pub(super) const BY_KEY: i32 = -1;

/// Returns a record's partition. In order of precedence, it comes from `option` (`--partition`), from the record's
/// input line, from the key's hash as in Kafka's default partitioner, or from the round-robin counter `turn`.
///
/// # Errors
/// If the input line names a partition that does not exist.
pub(super) fn choose(
    topic: &TopicInfo,
    option: Option<i32>,
    record: &Record,
    turn: usize,
) -> Result<i32, UsageError> {
    let count = topic.partitions.len();
    match (option, record.partition, &record.key) {
        (Some(partition), _, _) if partition != BY_KEY => Ok(partition),
        (None, Some(partition), _) if usize::try_from(partition).is_ok_and(|p| p < count) => Ok(partition),
        (None, Some(partition), _) => {
            let none = UsageError::no_partition(&topic.name, count, partition);
            Err(UsageError::new(format!("line {}: {none}; use -p -1 to partition by key", record.line)))
        }
        (_, _, Some(key)) => Ok(((murmur2(key) & 0x7FFF_FFFF) as usize % count) as i32),
        (_, _, None) => Ok((turn % count) as i32),
    }
}

/// Computes Kafka's murmur2 key hash, so that keys map to the same partitions as with other clients.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    let mut h = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        h = h.wrapping_mul(M) ^ k;
    }
    for (i, byte) in rest.iter().enumerate().rev() {
        h ^= u32::from(*byte) << (8 * i);
    }
    if !rest.is_empty() {
        h = h.wrapping_mul(M);
    }
    h = (h ^ (h >> 13)).wrapping_mul(M);
    h ^ (h >> 15)
}

#[cfg(test)]
mod tests {
    use super::murmur2;

    /// The expected values come from Kafka's `UtilsTest.testMurmur2`.
    #[test]
    fn key_hashes_match_kafka() {
        let cases: [(&str, i32); 6] = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, hash) in cases {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
