//! The sizes and actions of a run with tiered storage.

use std::time::Duration;

use engine::node::TieringSizes;
use sim_machine::random::Random;

use crate::bucket::BucketFaults;
use crate::run::Op;
use crate::run::cluster::features::Feature;
use crate::run::cluster::plan::Act;

/// The probability of a fault that affects only some requests.
const FAULT_PPM: u32 = 250_000;

/// An action that concerns tiered storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum TieringAct {
    /// The bucket has a fault for a while.
    Fault { fault: BucketFault, ms: u64 },
    /// A topic starts or stops uploading, changes its local retention, or has tiering disabled.
    Alter { draw: u64 },
    /// A tiered topic is deleted.
    DeleteTopic,
    /// A transaction stays open for a while, and the records after it fill the small disks.
    Stall { ms: u64, end: StallEnd },
}

/// How a stalled transaction ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StallEnd {
    /// The producer commits it.
    Commit,
    /// The producer aborts it.
    Abort,
    /// The producer restarts.
    Fence,
    /// The producer never returns.
    Timeout,
}

/// A way in which the bucket misbehaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BucketFault {
    /// Every request is refused.
    Down,
    /// Every request times out.
    Hanging,
    /// Every write is refused.
    ReadOnly,
    /// Requests take hundreds of milliseconds.
    Slow,
    /// Some requests are refused or time out.
    Flaky,
    /// Some writes time out, and take effect seconds later.
    LateWrites,
    /// Some uploads are acknowledged but not stored.
    LostUploads,
    /// Some reads return a flipped bit.
    CorruptReads,
    /// Some uploads arrive with a flipped bit, and some writes take effect late.
    CorruptUploads,
}

impl BucketFault {
    const ALL: [BucketFault; 9] = [
        BucketFault::Down,
        BucketFault::Hanging,
        BucketFault::ReadOnly,
        BucketFault::Slow,
        BucketFault::Flaky,
        BucketFault::LateWrites,
        BucketFault::LostUploads,
        BucketFault::CorruptReads,
        BucketFault::CorruptUploads,
    ];

    pub(super) fn inject(self, faults: &mut BucketFaults) {
        match self {
            BucketFault::Down => faults.is_down = true,
            BucketFault::Hanging => faults.is_hanging = true,
            BucketFault::ReadOnly => faults.is_read_only = true,
            BucketFault::Slow => faults.latency_us = 1_000..400_000,
            BucketFault::Flaky => (faults.error_ppm, faults.hang_ppm) = (FAULT_PPM, FAULT_PPM / 5),
            BucketFault::LateWrites => faults.late_ppm = FAULT_PPM,
            BucketFault::LostUploads => faults.lost_put_ppm = FAULT_PPM,
            BucketFault::CorruptReads => faults.corrupt_get_ppm = FAULT_PPM,
            BucketFault::CorruptUploads => {
                (faults.corrupt_put_ppm, faults.late_ppm) = (FAULT_PPM, FAULT_PPM / 2)
            }
        }
    }
}

/// The limit on both tiers of the topic whose records expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Retention {
    Ms(i64),
    Bytes(u64),
}

/// The parameters of a run with [`Feature::Tiering`].
#[derive(Clone, Copy, Debug)]
pub(in crate::run::cluster) struct TieringPlan {
    pub(in crate::run::cluster) sizes: TieringSizes,
    pub(super) retention: Retention,
    /// The seed of the bucket and of the tiering workload.
    pub(in crate::run::cluster) seed: u64,
}

impl TieringPlan {
    /// Draws the parameters, and inserts the actions among the others.
    pub(in crate::run::cluster) fn draw(seed: u64, ops: &mut Vec<Op<Act>>) -> TieringPlan {
        let mut random = Feature::Tiering.random(seed).split();
        for _ in 0..random.within(4..12) {
            let op = Op {
                after: Duration::from_millis(random.within(0..400)),
                act: Act::Tiering(draw_act(&mut random)),
            };
            ops.insert(random.index(ops.len() + 1), op);
        }
        // Some batches are larger than the smaller blocks, objects and budgets.
        let object_bytes = 1 << random.within(11..16);
        let sizes = TieringSizes {
            object_bytes,
            block_bytes: object_bytes / 4,
            fanout: 2 + random.index(2),
            upload_bytes: object_bytes << random.within(1..4),
            read_bytes: 1 << random.within(16..19),
        };
        let retention = [Retention::Ms(3_000), Retention::Bytes(8 << 10)][random.index(2)];
        TieringPlan { sizes, retention, seed: random.bits() }
    }
}

fn draw_act(random: &mut Random) -> TieringAct {
    match random.index(10) {
        0 => TieringAct::DeleteTopic,
        1..5 => TieringAct::Alter { draw: random.bits() },
        _ => {
            let fault = BucketFault::ALL[random.index(BucketFault::ALL.len())];
            TieringAct::Fault { fault, ms: random.within(200..6_000) }
        }
    }
}
