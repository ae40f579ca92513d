//! The plan of a quorum simulation run, generated from a seed. The plan is plain data, so a failing run can be
//! minimized by removing actions.

use std::time::Duration;

use sim_machine::random::Random;

use crate::run::Op;

/// The exclusive upper bound on the number of actions per run. A run has at least half this many actions.
const ACTS_MAX: u64 = 80;

/// One workload step or fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Act {
    /// A client proposes a metadata change to a voter. The proposal succeeds only if that voter is the leader.
    Change { voter: usize },
    /// The connections between two voters are reset.
    Cut { a: usize, b: usize },
    /// Messages from one voter to another stall until the connection is reset.
    Stall { from: usize, to: usize },
    /// A voter is partitioned from all others.
    Isolate { voter: usize },
    /// All network faults end.
    Heal,
    /// A voter's process is paused.
    Pause { voter: usize, ms: u64 },
    /// A voter crashes, immediately or at the `step`-th disk modification from now. With `power`, unflushed data is
    /// lost.
    Crash { voter: usize, step: u64, power: bool, down_ms: u64 },
    /// A voter's disk operations fail with this probability, in parts per million.
    Fail { voter: usize, ppm: u32 },
    /// A block of a voter's log is lost while the voter is down. The voter must then refuse to start.
    Damage { voter: usize, draw: u64 },
    /// The voter transfers its leadership, if it is the leader.
    Transfer { voter: usize },
    /// A client requests a new voter set, which only the leader accepts.
    Voters { by: usize, draw: u64 },
    /// A member gets an empty disk and rejoins as an observer, if the quorum can tolerate the loss.
    Exchange { voter: usize },
}

/// The setup and actions of a simulation run, generated from a seed before the run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed for all random choices during the run.
    pub seed: u64,
    /// The number of initial voters.
    pub voters: usize,
    /// The total number of members, including observers that may become voters later.
    pub members: usize,
    /// The actions, in execution order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// Generates the plan for a seed.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        let mut random = Random::new(seed);
        let voters = [1, 3, 3, 3, 5][random.index(5)];
        let members = voters + [0, 0, 1, 2][random.index(4)];
        let acts = random.within(ACTS_MAX / 2..ACTS_MAX);
        let ops = (0..acts).map(|_| {
            let act = draw(&mut random, members);
            // Metadata changes come in bursts. The longer pauses before other actions sometimes leave time for an
            // election.
            let ms = if matches!(act, Act::Change { .. }) { 60 } else { 1_500 };
            Op { after: Duration::from_micros(random.within(0..ms * 1_000)), act }
        });
        let ops = ops.collect();
        Plan { seed, voters, members, ops }
    }
}

fn draw(random: &mut Random, members: usize) -> Act {
    let voter = random.index(members);
    let other = (voter + 1 + random.index(members.max(2) - 1)) % members;
    match random.within(0..100) {
        0..52 => Act::Change { voter },
        52..56 => Act::Voters { by: voter, draw: random.bits() },
        56..58 => Act::Exchange { voter },
        58..62 => Act::Cut { a: voter, b: other },
        62..66 => Act::Stall { from: voter, to: other },
        66..70 => Act::Isolate { voter },
        70..76 => Act::Heal,
        76..79 => Act::Pause { voter, ms: random.within(50..3_000) },
        79..92 => Act::Crash {
            voter,
            step: if random.coin() { 0 } else { random.within(1..12) },
            power: !random.chance(250_000),
            down_ms: random.within(1..2_500),
        },
        92..95 => Act::Fail { voter, ppm: if random.coin() { 0 } else { 200_000 } },
        95..97 => Act::Damage { voter, draw: random.bits() },
        _ => Act::Transfer { voter },
    }
}
