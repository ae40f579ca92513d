//! The machine by itself: what it asks for, and what it refuses to hear. What comes of several is a test of the simulator's.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::base::{Instant, VoterId};
use crate::metadata::storage::encode_snapshot;
use crate::metadata::{
    Ballot, ConfigResource, EncodedEntry, Image, MetadataRecord, Position, encode_records,
};

const THREE: [VoterId; 3] = [VoterId(1), VoterId(2), VoterId(3)];

fn machine(id: u64, voters: &[VoterId]) -> Machine {
    let (ballot, applied) = (Ballot::default(), Image::default());
    let (voters, base) = (voters.to_vec(), Position::default());
    Machine::new(Start { id: VoterId(id), voters, ballot, base, entries: Vec::new(), applied })
}

fn change(value: &str) -> Vec<MetadataRecord> {
    let (name, value) = ("n".to_owned(), value.to_owned());
    vec![MetadataRecord::ConfigSet { resource: ConfigResource::AllBrokers, name, value }]
}

fn position(index: u64, term: u64) -> Position {
    Position { index, term }
}

/// Does all work at once: what is said and what is committed.
fn settle(machine: &mut Machine) -> (Vec<Message>, Vec<EncodedEntry>) {
    let (mut said, mut committed) = (Vec::new(), Vec::new());
    while let Some(work) = machine.work() {
        said.extend(work.messages);
        said.extend(work.answers);
        committed.extend(machine.stored());
    }
    (said, committed)
}

/// Lets a voter's time pass until it asks for votes.
fn until_it_asks(machine: &mut Machine) -> Vec<Message> {
    for tick in 0..100 {
        machine.tick(Instant(tick * 50_000_000));
        let (said, _) = settle(machine);
        if !said.is_empty() {
            return said;
        }
    }
    panic!("it never asks");
}

#[test]
fn who_is_alone_leads_at_once_and_writes_no_vote() {
    let mut alone = machine(1, &THREE[..1]);
    assert!(alone.is_leader() && alone.due().is_none());
    let change = change("a");
    assert_eq!(alone.propose(&change), Some(position(2, 1)));
    let work = alone.work().expect("its first entry and the change");
    assert_eq!((work.ballot, work.messages, work.answers), (None, vec![], vec![]));
    assert_eq!(work.entries.iter().map(|e| e.position).collect::<Vec<_>>(), [position(1, 1), position(2, 1)]);
    let committed = alone.stored();
    assert_eq!(committed, work.entries, "what it has written is committed");
    assert_eq!(committed[1].decode().unwrap().records, change);
    assert!(alone.work().is_none());
}

#[test]
fn what_was_not_written_is_forgotten_and_its_place_taken_in_a_later_term() {
    let mut alone = machine(1, &THREE[..1]);
    assert_eq!(alone.propose(&change("a")), Some(position(2, 1)));
    alone.work().expect("work that fails");
    alone.restart();
    assert_eq!(alone.propose(&change("b")), Some(position(2, 2)));
    let (_, committed) = settle(&mut alone);
    assert_eq!(committed[1].decode().unwrap().records, change("b"));
}

#[test]
fn a_vote_is_written_before_it_is_given() {
    let mut voter = machine(2, &THREE);
    let (from, to, last) = (VoterId(1), VoterId(2), position(0, 0));
    voter
        .step(Message { from, to, term: 4, body: Body::VoteRequest { election: Election::Term, last } })
        .unwrap();
    let work = voter.work().unwrap();
    assert_eq!(work.ballot, Some(Ballot { term: 4, vote: Some(from), committed: 0 }));
    assert_eq!(work.messages, []);
    let body = Body::Vote { election: Election::Term, is_granted: true };
    assert_eq!(work.answers, [Message { from: to, to: from, term: 4, body }]);
}

#[test]
fn a_voter_vouches_for_no_entry_that_another_one_is_about_to_replace() {
    let mut voter = machine(2, &THREE);
    let mut hears = |from: u64, term, committed| {
        let entry = EncodedEntry { position: position(1, term), records: encode_records(&change("x")) };
        let body = Body::Append { before: position(0, 0), committed, entries: vec![entry] };
        voter.step(Message { from: VoterId(from), to: VoterId(2), term, body }).unwrap();
        let work = voter.work().unwrap();
        let written = (work.ballot.unwrap().committed, work.entries.len());
        voter.stored();
        written
    };
    assert_eq!(hears(1, 1, 0), (0, 1));
    // The ballot is written first, and the process may end before the entry is.
    assert_eq!(hears(3, 2, 1), (0, 1));
}

#[test]
fn three_voters_elect_a_leader_and_commit_what_two_of_them_have() {
    let mut voters = THREE.map(|id| machine(id.0, &THREE));
    let mut under_way = until_it_asks(&mut voters[0]);
    let mut committed = [0, 0, 0];
    let mut asked = false;
    while let Some(message) = (!under_way.is_empty()).then(|| under_way.remove(0)) {
        // The third one is gone.
        if message.to == VoterId(3) {
            continue;
        }
        let to = message.to.0 as usize - 1;
        voters[to].step(message).unwrap();
        if voters[0].is_leader() && !std::mem::replace(&mut asked, true) {
            assert_eq!(voters[0].propose(&change("a")), Some(position(2, 1)));
            assert_eq!(voters[1].propose(&change("b")), None, "it does not lead");
        }
        let (said, news) = settle(&mut voters[to]);
        under_way.extend(said);
        committed[to] += news.len();
    }
    assert_eq!(committed, [2, 2, 0]);
    let status = voters[0].status();
    assert_eq!((status.role, status.leader, status.term), (Role::Leader, Some(VoterId(1)), 1));
    assert_eq!(status.voters.iter().map(|voter| voter.end).collect::<Vec<_>>(), [2, 2, 0]);
}

#[test]
fn a_voter_whose_answer_to_a_snapshot_is_lost_hears_what_comes_next() {
    let base = position(5, 1);
    let mut applied = Image::default();
    applied.advance(base);
    let informed = |id| {
        let (voters, applied) = (THREE.to_vec(), applied.clone());
        let ballot = Ballot { term: 1, vote: None, committed: base.index };
        Machine::new(Start { id: VoterId(id), voters, ballot, base, entries: Vec::new(), applied })
    };
    // The third has nothing, and the others have no entry that it lacks.
    let mut voters = [informed(1), informed(2), machine(3, &THREE)];
    let mut lost = 0;
    for tick in 0..200 {
        voters.iter_mut().for_each(|voter| voter.tick(Instant(tick * 50_000_000)));
        loop {
            let said: Vec<Message> = voters.iter_mut().flat_map(|voter| settle(voter).0).collect();
            if said.is_empty() {
                break;
            }
            for message in said {
                let is_answer = message.from == VoterId(3) && matches!(message.body, Body::Appended { .. });
                if is_answer && lost == 0 {
                    lost += 1;
                    continue;
                }
                voters[message.to.0 as usize - 1].step(message).expect("it is heard");
            }
        }
    }
    assert_eq!(lost, 1);
    let leader = voters.iter().find(|voter| voter.is_leader()).expect("one leads");
    let ends: Vec<u64> = leader.status().voters.iter().map(|voter| voter.end).collect();
    assert!(ends[0] > base.index && ends.iter().all(|end| *end == ends[0]), "{ends:?}");
}

#[test]
fn messages_that_would_end_the_process_are_refused() {
    let mut voter = machine(2, &THREE);
    let mut hears = |from: u64, to: u64, term, body| {
        voter.step(Message { from: VoterId(from), to: VoterId(to), term, body })
    };
    let entry = |index, term| EncodedEntry { position: position(index, term), records: encode_records(&[]) };
    let append = |before, entries| Body::Append { before, committed: 9, entries };
    let heartbeat = |committed| Body::Heartbeat { committed };
    assert_eq!(hears(1, 2, 1, heartbeat(7)), Err(Refused::Lost { committed: 7, end: 0 }));
    assert!(matches!(hears(2, 2, 1, heartbeat(0)), Err(Refused::Misdirected { .. })));
    assert!(matches!(hears(1, 3, 1, heartbeat(0)), Err(Refused::Misdirected { .. })));
    let nonsense = Err(Refused::Nonsense { from: VoterId(1) });
    assert_eq!(hears(1, 2, 0, heartbeat(0)), nonsense, "no voter speaks before the first term");
    assert_eq!(hears(1, 2, u64::MAX, heartbeat(0)), nonsense);
    assert_eq!(hears(1, 2, 1, append(position(5, 0), vec![entry(6, 1)])), nonsense);
    assert_eq!(hears(1, 2, 1, append(position(0, 0), vec![entry(2, 1)])), nonsense);
    assert_eq!(hears(1, 2, 1, append(position(0, 0), vec![entry(1, 2)])), nonsense);
    let vote = Body::Vote { election: Election::Term, is_granted: true };
    assert_eq!(hears(9, 2, 1, vote), Err(Refused::Stranger { from: VoterId(9) }));
    assert_eq!(hears(1, 2, 1, append(position(0, 0), vec![entry(1, 1)])), Ok(()));
}

#[test]
fn who_has_a_snapshot_to_write_stands_for_nothing() {
    let mut voter = machine(2, &THREE);
    let mut image = Image::default();
    image.advance(position(5, 1));
    let mut hears = |body| voter.step(Message { from: VoterId(1), to: VoterId(2), term: 3, body });
    let snapshot = Body::Snapshot { position: position(5, 1), image: encode_snapshot(&image).into() };
    assert_eq!(hears(snapshot), Ok(()));
    assert_eq!(hears(Body::TimeoutNow), Err(Refused::Busy));
    let mut role_after = |ticks: std::ops::Range<u64>| {
        ticks.for_each(|tick| voter.tick(Instant(tick * 50_000_000)));
        let role = voter.status().role;
        settle(&mut voter);
        role
    };
    assert_eq!([role_after(0..100), role_after(100..200)], [Role::Follower, Role::Candidate]);
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0..6u64, 1 => select(vec![u64::MAX, u64::MAX / 4, u64::MAX / 4 + 1, 1 << 40])]
}

fn positions() -> impl Strategy<Value = Position> {
    (numbers(), numbers()).prop_map(|(index, term)| Position { index, term })
}

fn bodies() -> impl Strategy<Value = Body> {
    let entries = (positions(), numbers(), vec(0..3u64, 0..4)).prop_map(|(before, committed, terms)| {
        let mut last = before;
        let entries = terms.into_iter().map(|more| {
            last = position(last.index.wrapping_add(1), last.term.wrapping_add(more));
            EncodedEntry { position: last, records: encode_records(&change("x")) }
        });
        Body::Append { before, committed, entries: entries.collect() }
    });
    let snapshots = positions().prop_map(|position| {
        let mut image = Image::default();
        image.advance(position);
        Body::Snapshot { position, image: encode_snapshot(&image).into() }
    });
    let elections = || select(vec![Election::Pre, Election::Term, Election::Transfer]);
    prop_oneof![
        4 => entries,
        2 => numbers().prop_map(|through| Body::Appended { through }),
        1 => (numbers(), positions()).prop_map(|(before, hint)| Body::Parted { before, hint }),
        2 => numbers().prop_map(|committed| Body::Heartbeat { committed }),
        1 => Just(Body::HeartbeatAnswer),
        2 => (elections(), positions()).prop_map(|(election, last)| Body::VoteRequest { election, last }),
        3 => (elections(), any::<bool>())
            .prop_map(|(election, is_granted)| Body::Vote { election, is_granted }),
        1 => snapshots,
        1 => Just(Body::TimeoutNow),
    ]
}

#[derive(Clone, Debug)]
enum Event {
    Heard(Message),
    Ticks(u64),
    Proposed,
    Settled,
    Failed,
    Disconnected(VoterId),
}

fn events() -> impl Strategy<Value = Event> {
    let message = (0..5u64, numbers(), bodies()).prop_map(|(from, term, body)| {
        Event::Heard(Message { from: VoterId(from), to: VoterId(2), term, body })
    });
    prop_oneof![
        12 => message,
        3 => (1..15u64).prop_map(Event::Ticks),
        1 => Just(Event::Proposed),
        6 => Just(Event::Settled),
        1 => Just(Event::Failed),
        1 => (1..4u64).prop_map(|id| Event::Disconnected(VoterId(id))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(3_000) })]

    /// Whatever others say, in whatever order: no message ends the process.
    #[test]
    fn no_message_ends_the_process(events in vec(events(), 1..60), alone in 0..20u8) {
        let voters = if alone == 0 { &THREE[1..2] } else { &THREE[..] };
        let (mut machine, mut now) = (machine(2, voters), 0);
        for event in events {
            match event {
                Event::Heard(message) => {
                    prop_assert_eq!(Message::decode(&message.encode()), Ok(message.clone()));
                    let _ = machine.step(message);
                }
                Event::Ticks(ticks) => {
                    for _ in 0..ticks {
                        now += 50_000_000;
                        machine.tick(Instant(now));
                    }
                }
                Event::Proposed => drop(machine.propose(&change("y"))),
                Event::Settled => drop(settle(&mut machine)),
                Event::Failed => {
                    if machine.work().is_some() {
                        machine.restart();
                    }
                }
                Event::Disconnected(voter) => machine.disconnected(voter),
            }
        }
    }

    #[test]
    fn bytes_that_are_no_message_are_refused_in_peace(body in bodies(), cut in any::<prop::sample::Index>()) {
        let message = Message { from: VoterId(1), to: VoterId(2), term: 3, body };
        let bytes = message.encode();
        let longer = [bytes.as_slice(), &[0]].concat();
        prop_assert!(Message::decode(&bytes[..cut.index(bytes.len())]).is_err());
        prop_assert!(Message::decode(&longer).is_err());
    }
}

/// Delivers messages between two of three voters until both are silent.
fn exchange(voters: &mut [Machine; 2], mut messages: Vec<Message>) {
    while !messages.is_empty() {
        for message in std::mem::take(&mut messages) {
            if let Some(voter) = voters.get_mut(message.to.0 as usize - 1) {
                assert!(matches!(voter.step(message), Ok(()) | Err(Refused::Lost { .. })));
                messages.extend(settle(voter).0);
            }
        }
    }
}

#[test]
fn a_leader_resends_entries_that_a_rolled_back_follower_had_acknowledged() {
    let mut voters = [machine(1, &THREE), machine(2, &THREE)];
    let requests = until_it_asks(&mut voters[0]);
    exchange(&mut voters, requests);
    assert_eq!(voters[1].last(), position(1, 1));
    voters[1] = machine(2, &THREE);
    let heartbeats = until_it_asks(&mut voters[0]);
    exchange(&mut voters, heartbeats);
    assert_eq!(voters[1].last(), position(1, 1));
}

/// Leader `term` sends its first entry to voter 2.
fn first_entry(term: u64, committed: u64) -> Message {
    let entries = vec![EncodedEntry { position: position(1, term), records: encode_records(&[]) }];
    let body = Body::Append { before: position(0, 0), committed, entries };
    Message { from: VoterId(term), to: VoterId(2), term, body }
}

#[test]
fn a_heartbeat_does_not_commit_an_entry_that_a_rolled_back_follower_got_from_another_leader() {
    let mut voter = machine(2, &THREE);
    voter.step(first_entry(1, 0)).unwrap();
    settle(&mut voter);
    voter.step(Message { body: Body::Heartbeat { committed: 1 }, ..first_entry(3, 0) }).unwrap();
    assert_eq!(settle(&mut voter).1, []);
}

#[test]
fn a_rolled_back_leader_gets_no_acknowledgement_for_an_entry_that_contradicts_a_committed_one() {
    let mut voter = machine(2, &THREE);
    voter.step(first_entry(1, 1)).unwrap();
    settle(&mut voter);
    assert_eq!(voter.step(first_entry(3, 0)), Err(Refused::Diverged { index: 1 }));
}
