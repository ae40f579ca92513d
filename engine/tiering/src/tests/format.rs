//! Names, sizes, the builder, the index encoding and uploads.

use base::{LeaderEpoch, Offset, PartitionKey, WallMs};
use metadata::RemoteObject;
use uuid::Uuid;

use super::fixture::{Fixture, Random, SMALL, STORE, UPLOAD_TIME, batch};
use crate::format::ObjectIndex;
use crate::{
    BuiltObject, ObjectBuilder, ObjectUpload, RemoteAborted, RemoteError, Spine, TieringSizes, names,
};

fn build(batches: &[Vec<u8>]) -> BuiltObject {
    let mut builder = ObjectBuilder::new(Offset(0), 0, &SMALL);
    builder.push(batches.concat(), []).unwrap();
    builder.finish(Uuid::nil(), UPLOAD_TIME, &mut Spine::default())
}

#[test]
fn names_are_stable_and_foreign_names_are_not_parsed() {
    let object = build(&[batch(0, 12, 0, 1)]).object;
    let name = names::object(STORE, 5, PartitionKey { index: 3, ..PartitionKey::default() }, &object);
    let (store, nil) = ("00000000-0000-0000-0000-000000000abc", Uuid::nil());
    assert_eq!(name, format!("{store}/topics/{nil}-5/3/00000000000000000012-00000000000000000000-{nil}.seg"));
    assert_eq!(names::parse_object_end(&name), Some(Offset(12)));
    for foreign in [format!("{name}.bak"), name.replace("/00000000000000000012", "/12"), names::marker(STORE)]
    {
        assert_eq!(names::parse_object_end(&foreign), None, "{foreign}");
    }
    assert_eq!(names::parse_claim(&names::claim(STORE, nil)), Some(nil));
    assert_eq!(names::parse_claim(&format!("{store}/claims/notes")), None);
    assert_eq!(names::parse_claim(&format!("{store}/topics/{nil}")), None);
}

#[test]
fn sizes_fit_the_memory() {
    for total in [2 << 20, 16 << 20, 86 << 20, 4 << 30] {
        let sizes = TieringSizes::for_memory(total);
        assert_eq!((sizes.upload_bytes + sizes.read_bytes) as u64, total);
        assert!(2 * sizes.object_bytes <= sizes.upload_bytes && 16 * sizes.block_bytes <= sizes.read_bytes);
        assert_eq!((sizes.object_bytes, sizes.block_bytes) == (16 << 20, 1 << 20), total >= 86 << 20);
    }
}

#[test]
fn the_encoding_of_version_1_is_stable() {
    let mut fixture = Fixture::uniform(TieringSizes { fanout: 2, ..SMALL }, 3, 1);
    let aborted = RemoteAborted { producer: 9, first: Offset(1), last: Offset(4) };
    fixture.append(3, &[batch(3, 2, 50, 1)], &[aborted]);
    let object = fixture.objects[3];
    // The header, one block, one transaction, a group and an object, and the size.
    assert_eq!(object.index_bytes, 38 + (4 + 24) + (4 + 24) + (4 + 162 + 69) + 4);
    assert_eq!(object.index_crc, 594_072_445);
}

#[test]
fn the_builder_rejects_batches_that_do_not_continue_the_object() {
    let mut builder = ObjectBuilder::new(Offset(11), 0, &SMALL);
    assert!(builder.push(batch(5, 6, 0, 1), []).is_err(), "it ends at the base offset");
    builder.push(batch(10, 3, -1, 1), []).unwrap();
    let next = batch(13, 1, 0, 1);
    for invalid in [batch(12, 2, 0, 1), next[..next.len() - 1].to_vec(), next.repeat(2), vec![0; 100]] {
        assert!(builder.push(invalid, []).is_err());
        assert_eq!(builder.end(), Offset(13));
    }
    assert!(!builder.is_full());
    builder.push(batch(20, 1, -1, SMALL.object_bytes), []).unwrap();
    assert!(builder.is_full());
    let BuiltObject { object, last_epoch, .. } = builder.finish(STORE, WallMs(5), &mut Spine::default());
    assert_eq!((object.base, object.end, last_epoch), (Offset(11), Offset(21), LeaderEpoch(4)));
    assert_eq!((object.max_timestamp, object.retention_time), (-1, WallMs(5)));
}

#[test]
fn an_index_with_a_valid_checksum_and_any_contents_is_safe() {
    let fixture = Fixture::uniform(SMALL, 15, 3);
    let (object, stored) = (fixture.objects[14], fixture.lose(14).unwrap());
    let (data, index) = stored.split_at(object.data_bytes as usize);
    let (mut random, mut accepted) = (Random::new(1), 0);
    for _ in 0..20_000 {
        let mut bytes = index.to_vec();
        for _ in 0..=random.below(3) {
            bytes[random.below(index.len() as i64) as usize] =
                [0, 1, 0x7f, 0x80, 0xff][random.below(5) as usize];
        }
        if random.below(10) == 0 {
            bytes.truncate(random.below(index.len() as i64) as usize);
        }
        let object =
            RemoteObject { index_bytes: bytes.len() as u32, index_crc: crc32c::crc32c(&bytes), ..object };
        let Ok(decoded) = ObjectIndex::decode(&object, &bytes) else { continue };
        accepted += 1;
        assert!(decoded.spine.iter().all(|entry| entry.end() <= object.base));
        for from in (object.base.0..object.end.0).map(Offset) {
            let block = decoded.block(&object, from).unwrap();
            let range = block.info.range();
            if let Ok(block) = block.verify(data[range.start as usize..range.end as usize].to_vec().into()) {
                assert!(block.read(from, 0, true).next > from);
            }
        }
    }
    assert!((1000..19_000).contains(&accepted), "{accepted}");
}

#[test]
fn an_upload_succeeds_only_if_it_is_verified() {
    let (fixture, built) = (Fixture::new(SMALL), build(&[batch(0, 1, 0, 100)]));
    let attempt = || {
        fixture
            .run(ObjectUpload::new(STORE, "a/b".to_owned(), built.clone()).attempt(&fixture.bucket, &|| ()))
    };
    assert_eq!(attempt(), Ok(()));
    assert_eq!(fixture.bucket.stats().uploaded_bytes, built.parts.concat().len() as u64);
    fixture.store.lost_bytes.set(1);
    assert!(matches!(attempt(), Err(RemoteError::Corrupt { name, .. }) if name == "a/b"));
    fixture.store.lost_bytes.set(0);
    fixture.store.is_down.set(true);
    assert!(attempt().unwrap_err().is_transient());
    // One request tested whether the store verifies checksums.
    assert_eq!((fixture.bucket.stats().put_requests, fixture.bucket.stats().failed_requests), (4, 1));
}

#[test]
fn a_denial_is_an_outage_if_it_covers_the_whole_bucket() {
    let (fixture, name) = (Fixture::new(SMALL), format!("{STORE}/topics/a"));
    fixture.store.objects.borrow_mut().insert(names::marker(STORE), vec![0]);
    for (denied, is_outage) in [("/topics/", false), ("/", true)] {
        fixture.store.denied.set(Some(denied));
        let error = fixture.run(fixture.bucket.get(&name, 0..1)).unwrap_err();
        assert_eq!(RemoteError::from_store(&name, error).is_transient(), is_outage);
    }
}
