//! The names of all objects in the store, relative to the configured URL.
//!
//! | Name | Object |
//! |---|---|
//! | `STORE/marker` | proves that a broker is using the cluster's bucket |
//! | `STORE/checksum-probe` | exists only in a store that accepts a wrong checksum |
//! | `STORE/claims/TOKEN` | reveals a copy of the cluster |
//! | `STORE/topics/TOPIC-GENERATION/PARTITION/END-BASE-ID.seg` | record batches and their index |
//!
//! Offsets are padded to 20 digits, and the end offset comes first, so a listing returns a partition's objects in the
//! order in which they expire.

use std::ops::Range;

use base::{Offset, PartitionKey};
use metadata::{RemoteObject, TopicGeneration};
use uuid::Uuid;

const OFFSET_DIGITS: usize = 20;

/// The name of the store's marker.
#[must_use]
pub fn marker(store: Uuid) -> String {
    format!("{store}/marker")
}

/// Returns the store to which a full name belongs.
pub(crate) fn parse_store(name: &str) -> Option<Uuid> {
    parse_id(name.split_once('/')?.0)
}

/// The name that is uploaded with a wrong checksum, to test the store.
#[must_use]
pub fn checksum_probe(store: Uuid) -> String {
    format!("{store}/checksum-probe")
}

/// The directory of the claims.
#[must_use]
pub fn claims(store: Uuid) -> String {
    format!("{store}/claims")
}

/// The name of a claim.
#[must_use]
pub fn claim(store: Uuid, token: Uuid) -> String {
    format!("{}/{token}", claims(store))
}

/// Returns the token in the full name of a claim, or `None` for any other name.
#[must_use]
pub fn parse_claim(name: &str) -> Option<Uuid> {
    let (directory, token) = name.rsplit_once('/')?;
    directory.strip_suffix("/claims").and(parse_id(token))
}

/// The directory of one generation of a topic.
#[must_use]
pub fn topic(store: Uuid, id: TopicGeneration) -> String {
    format!("{store}/topics/{}-{}", id.topic, id.generation)
}

/// The directory of a partition's objects.
#[must_use]
pub fn partition(store: Uuid, generation: u64, key: PartitionKey) -> String {
    format!("{}/{}", topic(store, TopicGeneration { topic: key.topic, generation }), key.index)
}

/// The name of an object that holds record batches.
#[must_use]
pub fn object(store: Uuid, generation: u64, key: PartitionKey, object: &RemoteObject) -> String {
    let RemoteObject { id, base: Offset(base), end: Offset(end), .. } = object;
    format!("{}/{end:0OFFSET_DIGITS$}-{base:0OFFSET_DIGITS$}-{id}.seg", partition(store, generation, key))
}

/// Returns the end offset in the full name of an object. Returns `None` for a name that [`object`] cannot produce,
/// so that a foreign file is never mistaken for an expired object.
#[must_use]
pub fn parse_object_end(name: &str) -> Option<Offset> {
    parse_object(name).map(|(offsets, _)| offsets.end)
}

/// A name in a partition's `directory` that sorts just before the objects that end at or above `end`.
#[must_use]
pub fn before_objects(directory: &str, Offset(end): Offset) -> String {
    format!("{directory}/{end:0OFFSET_DIGITS$}")
}

/// Like [`parse_object_end`], but returns all the object's offsets and its ID.
#[must_use]
pub fn parse_object(name: &str) -> Option<(Range<Offset>, Uuid)> {
    let file = name.rsplit('/').next()?.strip_suffix(".seg")?;
    let (end, rest) = file.split_once('-')?;
    let (base, id) = rest.split_once('-')?;
    let (end, base) = (parse_offset(end)?, parse_offset(base)?);
    (base < end).then_some((base..end, parse_id(id)?))
}

fn parse_offset(text: &str) -> Option<Offset> {
    let is_padded = text.len() == OFFSET_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_padded).map(Offset)
}

fn parse_id(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|id| id.to_string() == text)
}
