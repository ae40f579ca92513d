//! What a seed wants to happen to a quorum, as data: so that a failing run can be made smaller by leaving things out.

use std::time::Duration;

use sim_machine::random::Random;

use crate::run::Op;

/// Acts of a run: less than this, and half of it at least.
const ACTS_MAX: u64 = 80;

/// One thing that happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields are what their names say")]
pub enum Act {
    /// A client asks a voter for a change: made where that one leads.
    Change { voter: usize },
    /// The connections between two voters end, and new ones begin.
    Cut { a: usize, b: usize },
    /// What one says to the other does not come before the connection ends.
    Stall { from: usize, to: usize },
    /// Nobody hears a voter, and it hears nobody.
    Isolate { voter: usize },
    /// All connections work again.
    Heal,
    /// A voter's process stands still.
    Pause { voter: usize, ms: u64 },
    /// It ends, at once or at the n-th step from now that changes its disk; with power gone what was not flushed is gone too.
    Crash { voter: usize, step: u64, power: bool, down_ms: u64 },
    /// Operations of a voter's disk fail, this often in a million.
    Fail { voter: usize, ppm: u32 },
    /// A block of a voter's log is lost while it is down. It must not start again.
    Damage { voter: usize, draw: u64 },
    /// A leader gives its place away.
    Transfer { voter: usize },
    /// A client asks one for other voters: begun where that one leads.
    Voters { by: usize, draw: u64 },
    /// One gets an empty disk, if the others can do without what it had: it follows them without a vote.
    Exchange { voter: usize },
}

/// Everything that a seed decides before anything runs.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed of everything that the plan leaves open.
    pub seed: u64,
    /// How many voters found the quorum.
    pub voters: usize,
    /// How many there are with those that follow it, and may vote later.
    pub members: usize,
    /// In order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// The plan of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        let mut random = Random::new(seed);
        let voters = [1, 3, 3, 3, 5][random.index(5)];
        let members = voters + [0, 0, 1, 2][random.index(4)];
        let acts = random.within(ACTS_MAX / 2..ACTS_MAX);
        let ops = (0..acts).map(|_| {
            let act = draw(&mut random, members);
            // Changes come in bursts; the rest leaves time for an election now and then.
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
