//! Finds the committed objects of a partition. It does not use the broker's reader, so that a bug there cannot hide a
//! missing object.

use std::collections::BTreeMap;

use base::record::HEADER_BYTES;
use bytes::Bytes;
use metadata::RemotePartition;
use tiering::names;
use uuid::Uuid;

use crate::bucket::SimBucket;
use crate::run::cluster::fetch::split_batches;

/// An object that the metadata refers to, directly or through later objects.
pub(super) struct CommittedObject {
    pub(super) name: String,
    pub(super) base: i64,
    pub(super) end: i64,
    /// The object without its index.
    pub(super) batches: Bytes,
}

/// The committed objects of one partition and generation, by end offset.
pub(super) type CommittedObjects = BTreeMap<i64, CommittedObject>;

/// Returns the base offset, the end offset and the ID in an object's name.
fn parse(name: &str) -> Option<(i64, i64, Uuid)> {
    let mut fields = name.rsplit('/').next()?.strip_suffix(".seg")?.splitn(3, '-');
    let (end, base) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some((base, end, fields.next()?.parse().ok()?))
}

impl CommittedObject {
    /// Reads an object, and checks that its batches cover exactly the offsets in its name. Also returns its index.
    fn read(bucket: &SimBucket, name: String) -> Result<(CommittedObject, Bytes), String> {
        let (base, end, _) = parse(&name).ok_or_else(|| format!("{name} is not an object's name"))?;
        let mut bytes =
            bucket.object(&name).ok_or_else(|| format!("a committed object is missing: {name}"))?;
        let (mut next, mut length) = (base, 0);
        for (header, payload) in split_batches(&bytes) {
            if header.base_offset().0 > next || header.next_offset().0 <= next {
                break;
            }
            (next, length) = (header.next_offset().0, length + HEADER_BYTES + payload.len());
            if next >= end {
                break;
            }
        }
        if next != end {
            return Err(format!("an object's batches reach offset {next} instead of its end: {name}"));
        }
        let batches = bytes.split_to(length);
        Ok((CommittedObject { name, base, end, batches }, bytes))
    }

    pub(super) fn max_timestamp(&self) -> i64 {
        split_batches(&self.batches).map(|(header, _)| header.max_timestamp()).max().unwrap_or(-1)
    }
}

/// Returns the retained objects that `known` lacks, oldest first. Fails unless they continue the known ones, or reach
/// back to the log start. `may_have_gaps` waives that for a topic whose replicas may have dropped different records
/// before the first upload.
pub(super) fn newly_committed(
    bucket: &SimBucket,
    remote: &RemotePartition,
    known: &CommittedObjects,
    may_have_gaps: bool,
) -> Result<Vec<CommittedObject>, String> {
    let (offsets, mut found) = (remote.offsets(), Vec::new());
    let mut name = names::object(remote.store, remote.generation, remote.key, &remote.log.last);
    if offsets.is_empty() || known.get(&offsets.end.0).is_some_and(|last| last.name == name) {
        return Ok(found);
    }
    let directory = names::partition(remote.store, remote.generation, remote.key);
    loop {
        let (object, index) = CommittedObject::read(bucket, name)?;
        let base = object.base;
        if let Some((_, other)) = known.range(base + 1..).next() {
            return Err(format!("committed objects overlap: {} and {}", other.name, object.name));
        }
        found.push(object);
        if base <= offsets.start.0 || known.contains_key(&base) {
            break;
        }
        // A failed upload can leave an object with the same offsets. Only the committed one is in the index.
        let is_in_index = |name: &String| {
            parse(name).is_some_and(|(.., id)| index.windows(16).any(|bytes| bytes == id.as_bytes()))
        };
        match bucket.names_below(&format!("{directory}/{base:020}-")).into_iter().find(is_in_index) {
            Some(previous) => name = previous,
            None if may_have_gaps => break,
            None => return Err(format!("no object covers the retained offsets below {base}")),
        }
    }
    found.reverse();
    Ok(found)
}
