//! Unit tests of the Raft state machine's outputs and message validation. The simulator tests whole quorums.

use base::{Instant, VoterId};
use metadata::storage::encode_snapshot;
use metadata::{Ballot, ConfigResource, EncodedEntry, Image, MetadataRecord, Position, encode_records};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const THREE: [VoterId; 3] = [VoterId(1), VoterId(2), VoterId(3)];

fn machine(id: u64, voters: &[VoterId]) -> RaftMachine {
    let (ballot, applied) = (Ballot::default(), Image::default());
    let (voters, base) = (voters.to_vec(), Position::default());
    RaftMachine::new(RaftInitialState { id: VoterId(id), voters, ballot, base, entries: Vec::new(), applied })
}

fn change(value: &str) -> Vec<MetadataRecord> {
    let (name, value) = ("n".to_owned(), value.to_owned());
    vec![MetadataRecord::ConfigSet { resource: ConfigResource::AllBrokers, name, value }]
}

fn position(index: u64, term: u64) -> Position {
    Position { index, term }
}

/// Completes all pending work and returns the sent messages and committed entries.
fn process_ready(machine: &mut RaftMachine) -> (Vec<RaftMessage>, Vec<EncodedEntry>) {
    let (mut sent, mut committed) = (Vec::new(), Vec::new());
    while let Some(work) = machine.take_work() {
        sent.extend(work.messages);
        sent.extend(work.messages_after_write);
        committed.extend(machine.finish_work());
    }
    (sent, committed)
}

/// Advances time until the voter sends messages, and returns them.
fn tick_until_messages(machine: &mut RaftMachine) -> Vec<RaftMessage> {
    for tick in 0..100 {
        machine.tick(Instant(tick * 50_000_000));
        let (sent, _) = process_ready(machine);
        if !sent.is_empty() {
            return sent;
        }
    }
    panic!("the voter sent no message within 100 ticks");
}

#[test]
fn a_sole_voter_leads_immediately_without_persisting_its_term_and_vote() {
    let mut alone = machine(1, &THREE[..1]);
    assert!(alone.is_leader() && alone.next_tick().is_none());
    let change = change("a");
    assert_eq!(alone.propose(&change), Some(position(2, 1)));
    let work = alone.take_work().expect("the empty first entry and the proposal are pending");
    assert_eq!((work.ballot, work.messages, work.messages_after_write), (None, vec![], vec![]));
    assert_eq!(work.entries.iter().map(|e| e.position).collect::<Vec<_>>(), [position(1, 1), position(2, 1)]);
    let committed = alone.finish_work();
    assert_eq!(committed, work.entries, "a sole voter commits every entry it writes");
    assert_eq!(committed[1].decode().unwrap().records, change);
    assert!(alone.take_work().is_none());
}

#[test]
fn an_unwritten_entry_is_replaced_in_a_later_term() {
    let mut alone = machine(1, &THREE[..1]);
    assert_eq!(alone.propose(&change("a")), Some(position(2, 1)));
    alone.take_work().expect("a write is pending");
    alone.restart();
    assert_eq!(alone.propose(&change("b")), Some(position(2, 2)));
    let (_, committed) = process_ready(&mut alone);
    assert_eq!(committed[1].decode().unwrap().records, change("b"));
}

#[test]
fn a_leader_whose_election_timer_stands_still_sends_heartbeats_and_abandons_a_transfer() {
    let mut leader = machine(1, &THREE);
    tick_until_messages(&mut leader);
    let grant = |election| RaftMessageBody::Vote { election, is_granted: true };
    let receive = |leader: &mut RaftMachine, body| {
        leader.step(RaftMessage { from: VoterId(2), to: VoterId(1), term: 1, body }).unwrap();
        process_ready(leader);
    };
    receive(&mut leader, grant(ElectionKind::PreVote));
    receive(&mut leader, grant(ElectionKind::Regular));

    let pass = |leader: &mut RaftMachine, ticks: std::ops::Range<u64>| {
        let sent = ticks.flat_map(|tick| {
            leader.tick_heartbeats(Instant(tick * 50_000_000));
            process_ready(leader).0
        });
        sent.filter(|message| matches!(message.body, RaftMessageBody::Heartbeat { .. })).count()
    };
    assert_eq!(pass(&mut leader, 100..200), 100, "every second tick, to two voters");
    assert!(leader.is_leader());

    receive(&mut leader, RaftMessageBody::HeartbeatResponse);
    leader.transfer_leadership_to(VoterId(3));
    assert_eq!(leader.propose(&change("a")), None);
    pass(&mut leader, 200..220);
    assert!(leader.propose(&change("a")).is_some(), "the transfer still blocks proposals");
}

#[test]
fn a_vote_is_persisted_before_it_is_sent() {
    let mut voter = machine(2, &THREE);
    let (from, to, last) = (VoterId(1), VoterId(2), position(0, 0));
    voter
        .step(RaftMessage {
            from,
            to,
            term: 4,
            body: RaftMessageBody::VoteRequest { election: ElectionKind::Regular, last },
        })
        .unwrap();
    let work = voter.take_work().unwrap();
    assert_eq!(work.ballot, Some(Ballot { term: 4, vote: Some(from), committed: 0 }));
    assert_eq!(work.messages, []);
    let body = RaftMessageBody::Vote { election: ElectionKind::Regular, is_granted: true };
    assert_eq!(work.messages_after_write, [RaftMessage { from: to, to: from, term: 4, body }]);
}

#[test]
fn the_stored_commit_index_excludes_an_entry_that_is_being_replaced() {
    let mut voter = machine(2, &THREE);
    let mut deliver = |from: u64, term, committed| {
        let entry = EncodedEntry { position: position(1, term), records: encode_records(&change("x")) };
        let body = RaftMessageBody::Append { before: position(0, 0), committed, entries: vec![entry] };
        voter.step(RaftMessage { from: VoterId(from), to: VoterId(2), term, body }).unwrap();
        let work = voter.take_work().unwrap();
        let written = (work.ballot.unwrap().committed, work.entries.len());
        voter.finish_work();
        written
    };
    assert_eq!(deliver(1, 1, 0), (0, 1));
    // The stored commit index must stay 0. It is written before the replacement entry, and the process may crash
    // between the two writes.
    assert_eq!(deliver(3, 2, 1), (0, 1));
}

#[test]
fn two_of_three_voters_elect_a_leader_and_commit() {
    let mut voters = THREE.map(|id| machine(id.0, &THREE));
    let mut in_flight = tick_until_messages(&mut voters[0]);
    let mut committed = [0, 0, 0];
    let mut has_proposed = false;
    while let Some(message) = (!in_flight.is_empty()).then(|| in_flight.remove(0)) {
        // Voter 3 is down.
        if message.to == VoterId(3) {
            continue;
        }
        let to = message.to.0 as usize - 1;
        voters[to].step(message).unwrap();
        if voters[0].is_leader() && !std::mem::replace(&mut has_proposed, true) {
            assert_eq!(voters[0].propose(&change("a")), Some(position(2, 1)));
            assert_eq!(voters[1].propose(&change("b")), None, "a follower rejects proposals");
        }
        let (sent, entries) = process_ready(&mut voters[to]);
        in_flight.extend(sent);
        committed[to] += entries.len();
    }
    assert_eq!(committed, [2, 2, 0]);
    let status = voters[0].status();
    assert_eq!((status.role, status.leader, status.term), (RaftRole::Leader, Some(VoterId(1)), 1));
    assert_eq!(status.voters.iter().map(|voter| voter.end).collect::<Vec<_>>(), [2, 2, 0]);
}

#[test]
fn replication_resumes_after_a_lost_snapshot_response() {
    let base = position(5, 1);
    let mut applied = Image::default();
    applied.advance(base);
    let caught_up = |id| {
        let (voters, applied) = (THREE.to_vec(), applied.clone());
        let ballot = Ballot { term: 1, vote: None, committed: base.index };
        RaftMachine::new(RaftInitialState {
            id: VoterId(id),
            voters,
            ballot,
            base,
            entries: Vec::new(),
            applied,
        })
    };
    // Voter 3 has an empty log and the other voters have no cached entries, so voter 3 needs a snapshot.
    let mut voters = [caught_up(1), caught_up(2), machine(3, &THREE)];
    let mut lost = 0;
    for tick in 0..200 {
        voters.iter_mut().for_each(|voter| voter.tick(Instant(tick * 50_000_000)));
        loop {
            let sent: Vec<RaftMessage> = voters.iter_mut().flat_map(|voter| process_ready(voter).0).collect();
            if sent.is_empty() {
                break;
            }
            for message in sent {
                let is_response = message.from == VoterId(3)
                    && matches!(message.body, RaftMessageBody::AppendAccepted { .. });
                if is_response && lost == 0 {
                    lost += 1;
                    continue;
                }
                voters[message.to.0 as usize - 1].step(message).expect("the message is accepted");
            }
        }
    }
    assert_eq!(lost, 1);
    let leader = voters.iter().find(|voter| voter.is_leader()).expect("a leader was elected");
    let ends: Vec<u64> = leader.status().voters.iter().map(|voter| voter.end).collect();
    assert!(ends[0] > base.index && ends.iter().all(|end| *end == ends[0]), "{ends:?}");
}

#[test]
fn messages_that_would_make_raft_panic_are_rejected() {
    let mut voter = machine(2, &THREE);
    let mut deliver = |from: u64, to: u64, term, body| {
        voter.step(RaftMessage { from: VoterId(from), to: VoterId(to), term, body })
    };
    let entry = |index, term| EncodedEntry { position: position(index, term), records: encode_records(&[]) };
    let append = |before, entries| RaftMessageBody::Append { before, committed: 9, entries };
    let heartbeat = |committed| RaftMessageBody::Heartbeat { committed };
    assert_eq!(deliver(1, 2, 1, heartbeat(7)), Err(RaftMessageError::EntriesLost { committed: 7, end: 0 }));
    assert!(matches!(deliver(2, 2, 1, heartbeat(0)), Err(RaftMessageError::Misdirected { .. })));
    assert!(matches!(deliver(1, 3, 1, heartbeat(0)), Err(RaftMessageError::Misdirected { .. })));
    let invalid = Err(RaftMessageError::InvalidPosition { from: VoterId(1) });
    assert_eq!(deliver(1, 2, 0, heartbeat(0)), invalid, "term 0 is invalid");
    assert_eq!(deliver(1, 2, u64::MAX, heartbeat(0)), invalid);
    assert_eq!(deliver(1, 2, 1, append(position(5, 0), vec![entry(6, 1)])), invalid);
    assert_eq!(deliver(1, 2, 1, append(position(0, 0), vec![entry(2, 1)])), invalid);
    assert_eq!(deliver(1, 2, 1, append(position(0, 0), vec![entry(1, 2)])), invalid);
    let vote = RaftMessageBody::Vote { election: ElectionKind::Regular, is_granted: true };
    assert_eq!(deliver(9, 2, 1, vote), Err(RaftMessageError::UnknownVoter { from: VoterId(9) }));
    assert_eq!(deliver(1, 2, 1, append(position(0, 0), vec![entry(1, 1)])), Ok(()));
}

#[test]
fn a_voter_with_an_unwritten_snapshot_starts_no_election() {
    let mut voter = machine(2, &THREE);
    let mut image = Image::default();
    image.advance(position(5, 1));
    let mut deliver = |body| voter.step(RaftMessage { from: VoterId(1), to: VoterId(2), term: 3, body });
    let snapshot =
        RaftMessageBody::Snapshot { position: position(5, 1), image: encode_snapshot(&image).into() };
    assert_eq!(deliver(snapshot), Ok(()));
    assert_eq!(deliver(RaftMessageBody::TimeoutNow), Err(RaftMessageError::WritePending));
    let mut role_after = |ticks: std::ops::Range<u64>| {
        ticks.for_each(|tick| voter.tick(Instant(tick * 50_000_000)));
        let role = voter.status().role;
        process_ready(&mut voter);
        role
    };
    assert_eq!([role_after(0..100), role_after(100..200)], [RaftRole::Follower, RaftRole::Candidate]);
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0..6u64, 1 => select(vec![u64::MAX, u64::MAX / 4, u64::MAX / 4 + 1, 1 << 40])]
}

fn positions() -> impl Strategy<Value = Position> {
    (numbers(), numbers()).prop_map(|(index, term)| Position { index, term })
}

fn bodies() -> impl Strategy<Value = RaftMessageBody> {
    let entries = (positions(), numbers(), vec(0..3u64, 0..4)).prop_map(|(before, committed, terms)| {
        let mut last = before;
        let entries = terms.into_iter().map(|more| {
            last = position(last.index.wrapping_add(1), last.term.wrapping_add(more));
            EncodedEntry { position: last, records: encode_records(&change("x")) }
        });
        RaftMessageBody::Append { before, committed, entries: entries.collect() }
    });
    let snapshots = positions().prop_map(|position| {
        let mut image = Image::default();
        image.advance(position);
        RaftMessageBody::Snapshot { position, image: encode_snapshot(&image).into() }
    });
    let elections = || select(vec![ElectionKind::PreVote, ElectionKind::Regular, ElectionKind::Transfer]);
    prop_oneof![
        4 => entries,
        2 => numbers().prop_map(|through| RaftMessageBody::AppendAccepted { through }),
        1 => (numbers(), positions()).prop_map(|(before, hint)| RaftMessageBody::AppendRejected { before, hint }),
        2 => numbers().prop_map(|committed| RaftMessageBody::Heartbeat { committed }),
        1 => Just(RaftMessageBody::HeartbeatResponse),
        2 => (elections(), positions()).prop_map(|(election, last)| RaftMessageBody::VoteRequest { election, last }),
        3 => (elections(), any::<bool>())
            .prop_map(|(election, is_granted)| RaftMessageBody::Vote { election, is_granted }),
        1 => snapshots,
        1 => Just(RaftMessageBody::TimeoutNow),
    ]
}

#[derive(Clone, Debug)]
enum Event {
    Received(RaftMessage),
    Ticks(u64),
    Proposed,
    Processed,
    Failed,
    Disconnected(VoterId),
}

fn events() -> impl Strategy<Value = Event> {
    let message = (0..5u64, numbers(), bodies()).prop_map(|(from, term, body)| {
        Event::Received(RaftMessage { from: VoterId(from), to: VoterId(2), term, body })
    });
    prop_oneof![
        12 => message,
        3 => (1..15u64).prop_map(Event::Ticks),
        1 => Just(Event::Proposed),
        6 => Just(Event::Processed),
        1 => Just(Event::Failed),
        1 => (1..4u64).prop_map(|id| Event::Disconnected(VoterId(id))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(3_000) })]

    #[test]
    fn no_message_causes_a_panic(events in vec(events(), 1..60), alone in 0..20u8) {
        let voters = if alone == 0 { &THREE[1..2] } else { &THREE[..] };
        let (mut machine, mut now) = (machine(2, voters), 0);
        for event in events {
            match event {
                Event::Received(message) => {
                    prop_assert_eq!(RaftMessage::decode(&message.encode()), Ok(message.clone()));
                    let _ = machine.step(message);
                }
                Event::Ticks(ticks) => {
                    for _ in 0..ticks {
                        now += 50_000_000;
                        machine.tick(Instant(now));
                    }
                }
                Event::Proposed => drop(machine.propose(&change("y"))),
                Event::Processed => drop(process_ready(&mut machine)),
                Event::Failed => {
                    if machine.take_work().is_some() {
                        machine.restart();
                    }
                }
                Event::Disconnected(voter) => machine.disconnected(voter),
            }
        }
    }

    #[test]
    fn truncated_or_padded_messages_are_rejected(body in bodies(), length in any::<prop::sample::Index>()) {
        let message = RaftMessage { from: VoterId(1), to: VoterId(2), term: 3, body };
        let bytes = message.encode();
        let longer = [bytes.as_slice(), &[0]].concat();
        prop_assert!(RaftMessage::decode(&bytes[..length.index(bytes.len())]).is_err());
        prop_assert!(RaftMessage::decode(&longer).is_err());
    }
}

/// Delivers messages between voters 1 and 2 of a three-voter quorum, until neither sends any more.
fn exchange(voters: &mut [RaftMachine; 2], mut messages: Vec<RaftMessage>) {
    while !messages.is_empty() {
        for message in std::mem::take(&mut messages) {
            if let Some(voter) = voters.get_mut(message.to.0 as usize - 1) {
                assert!(matches!(voter.step(message), Ok(()) | Err(RaftMessageError::EntriesLost { .. })));
                messages.extend(process_ready(voter).0);
            }
        }
    }
}

#[test]
fn a_leader_resends_entries_that_a_rolled_back_follower_had_acknowledged() {
    let mut voters = [machine(1, &THREE), machine(2, &THREE)];
    let requests = tick_until_messages(&mut voters[0]);
    exchange(&mut voters, requests);
    assert_eq!(voters[1].last(), position(1, 1));
    voters[1] = machine(2, &THREE);
    let heartbeats = tick_until_messages(&mut voters[0]);
    exchange(&mut voters, heartbeats);
    assert_eq!(voters[1].last(), position(1, 1));
}

/// Builds the message in which the leader of `term` sends its first entry to voter 2. The leader's voter ID equals
/// its term.
fn first_entry(term: u64, committed: u64) -> RaftMessage {
    let entries = vec![EncodedEntry { position: position(1, term), records: encode_records(&[]) }];
    let body = RaftMessageBody::Append { before: position(0, 0), committed, entries };
    RaftMessage { from: VoterId(term), to: VoterId(2), term, body }
}

#[test]
fn a_heartbeat_does_not_commit_a_rolled_back_followers_entry_from_another_leader() {
    let mut voter = machine(2, &THREE);
    voter.step(first_entry(1, 0)).unwrap();
    process_ready(&mut voter);
    voter
        .step(RaftMessage { body: RaftMessageBody::Heartbeat { committed: 1 }, ..first_entry(3, 0) })
        .unwrap();
    assert_eq!(process_ready(&mut voter).1, []);
}

#[test]
fn a_follower_rejects_a_rolled_back_leaders_entry_that_contradicts_a_committed_entry() {
    let mut voter = machine(2, &THREE);
    voter.step(first_entry(1, 1)).unwrap();
    process_ready(&mut voter);
    assert_eq!(voter.step(first_entry(3, 0)), Err(RaftMessageError::Diverged { index: 1 }));
}
