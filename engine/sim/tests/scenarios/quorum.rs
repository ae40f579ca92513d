//! Tests quorum members with message sequences that random simulation rarely produces.

use base::{NodeId, TopicId};
use cluster::quorum::{
    CommittedMetadata, MetadataCatchUpError, Observer, QuorumMember, RaftMessage, RaftMessageBody, Voter,
};
use metadata::{EncodedEntry, MetadataRecord, OpenError, Position, ReplicaKey, bind, encode_records};
use sim::node::POOL_BYTES;
use sim_machine::World;
use uuid::Uuid;

#[test]
fn startup_does_not_apply_an_uncommitted_topic_deletion() {
    let voters = [1, 2, 3].map(|n| ReplicaKey { node: NodeId(n), directory: Uuid::from_u128(n as u128) });
    let (leader, own) = (voters[0].voter(), voters[1]);
    let says = move |body| RaftMessage { from: leader, to: own.voter(), term: 1, body };
    let id = TopicId(Uuid::from_u128(9));
    let changes =
        [MetadataRecord::TopicCreated { id, name: "kept".to_owned() }, MetadataRecord::TopicDeleted { id }];
    let entries = (1..).zip(changes).map(|(index, change)| EncodedEntry {
        position: Position { index, term: 1 },
        records: encode_records(&[change]),
    });
    let append =
        RaftMessageBody::Append { before: Position::default(), committed: 1, entries: entries.collect() };
    let (world, heartbeat) = (World::new(1), RaftMessageBody::Heartbeat { committed: 2 });
    let disk = world.disk(POOL_BYTES);
    world.run_until(async move {
        let mut voter = Voter::open(disk.clone(), own, &voters).await.expect("an empty disk");
        voter.step(says(append)).expect("heard");
        voter.process_ready(|_| {}).await.expect("a disk that works");
        assert!(voter.image().topic("kept").is_some(), "it is created, and not deleted yet");
        drop(voter);
        let mut voter = Voter::open(disk.clone(), own, &voters).await.expect("what it wrote");
        assert_eq!(voter.take_deleted(), [], "the deletion is there, and may never be");
        voter.step(says(heartbeat)).expect("heard");
        voter.process_ready(|_| {}).await.expect("a disk that works");
        assert_eq!((voter.image().position().index, voter.image().topic("kept")), (2, None));
        drop(voter);
        // Opening the log as the sole voter must fail, because a sole voter would treat every entry as committed.
        let alone = Voter::open(disk, own, &[own]).await.map(|_| ());
        assert!(matches!(alone, Err(OpenError::OtherVoters { .. })), "{alone:?}");
    });
}

#[test]
fn a_snapshot_that_does_not_fit_keeps_the_stored_commit_index() {
    let voters = [1, 2, 3].map(|n| ReplicaKey { node: NodeId(n), directory: Uuid::from_u128(n as u128) });
    let world = World::new(1);
    let (disk, machine) = (world.disk(POOL_BYTES), world.clone());
    world.run_until(async move {
        let mut voter = Voter::open(disk.clone(), voters[0], &voters).await.expect("an empty disk");
        let position = Position { index: 1, term: 1 };
        let entries = vec![EncodedEntry { position, records: encode_records(&[]) }];
        voter.catch_up(CommittedMetadata::Entries(entries)).await.expect("the first entry");
        voter.process_ready(|_| {}).await.expect("a disk that works");
        let mut later = voter.durable_image().clone();
        later.advance(Position { index: 2, term: 1 });

        machine.capacity(Some(machine.used()));
        let error = voter.catch_up(CommittedMetadata::snapshot(&later)).await.expect_err("a full disk");
        assert!(error.to_string().contains("meta/snapshot"), "{error}");
        drop(voter);
        machine.capacity(None);
        let voter = Voter::open(disk, voters[0], &voters).await.expect("an intact log");
        assert_eq!(voter.durable_image().position(), position);
    });
}

#[test]
fn observer_applies_fetched_entries_and_keeps_them_after_a_restart() {
    let own = ReplicaKey { node: NodeId(1), directory: Uuid::from_u128(1) };
    let (source, target) = (World::new(1), World::new(2));
    let created =
        |n: u128| MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(n)), name: format!("t{n}") };
    let (told, later, all) = source.run_until({
        let disk = source.disk(POOL_BYTES);
        async move {
            let mut voter = Voter::open(disk, own, &[own]).await.expect("an empty disk");
            voter.append(&[created(1)]).await.expect("a change");
            voter.append(&[created(2)]).await.expect("a change");
            let middle = voter.image().position();
            voter.append(&[created(3)]).await.expect("a change");
            let member = QuorumMember::Voter(voter);
            (
                member.committed_after(Position::default()),
                member.committed_after(middle),
                member.durable_image().clone(),
            )
        }
    });
    let disk = target.disk(POOL_BYTES);
    target.run_until(async move {
        assert!(
            matches!(Observer::open(disk.clone()).await, Err(OpenError::NoBallot { .. })),
            "it was never bound"
        );
        bind(&disk, &[]).await.expect("a disk that works");
        let mut observer = Observer::open(disk.clone()).await.expect("an empty directory");
        let entries = |kept: Option<_>| CommittedMetadata::Entries(kept.expect("they are kept"));
        let early = observer.apply_committed(entries(later.clone())).await;
        assert!(matches!(early, Err(MetadataCatchUpError::Gap { .. })), "{early:?}");
        observer.apply_committed(entries(told)).await.expect("it follows");
        assert_eq!(observer.image(), &all);
        observer.apply_committed(entries(later)).await.expect_err("it is there already");
        observer.apply_committed(CommittedMetadata::snapshot(&all)).await.expect_err("so is this");
        drop(observer);
        let observer = Observer::open(disk.clone()).await.expect("what it wrote");
        assert_eq!(observer.image(), &all);
        assert_eq!(QuorumMember::Observer(observer).committed_after(all.position()), Some(Vec::new()));
        let alone = Voter::open(disk, own, &[own]).await.map(|_| ());
        assert!(matches!(alone, Err(OpenError::HasOthers)), "{alone:?}");
    });
}
