//! Defines the hardware tests (*floors*), and selects those relevant to a load.

use load::floors::disk::{Flush, Transfer};
use load::floors::echo::Pace as EchoPace;
use load::floors::network::{Direction, Wait};
use load::floors::processor::CpuOperation;
use load::floors::scratch::FileAllocation;
use load::plan::{Mode, Pace, Plan};
use report::run::data::{FloorGroup, FloorUnit};
use text::units;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Maximum record size in an echo test, which equals the maximum size of a group commit.
const ECHO_RECORD_BYTES_MAX: usize = MIB;

/// The name and parameters of one hardware test.
#[derive(Clone, PartialEq, Debug)]
pub struct FloorSpec {
    /// The test's stable identifier.
    pub id: String,
    /// The resource that the test measures.
    pub group: FloorGroup,
    /// The test's display name.
    pub label: String,
    /// The unit of the test's main result.
    pub unit: FloorUnit,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Kind {
    Sequential { transfer: Transfer, space: FileAllocation, block: usize, depth: usize },
    Overwrite { flush: Flush, block: usize },
    RoundTrip { server: Wait, client: Wait },
    Stream { direction: Direction, block: usize },
    Process { work: CpuOperation, block: usize },
    Echo { record: usize, pace: EchoPace },
}

impl FloorSpec {
    fn new(id: String, group: FloorGroup, unit: FloorUnit, label: String, kind: Kind) -> FloorSpec {
        FloorSpec { id, group, label, unit, kind }
    }

    /// Returns whether the test writes a new file, which stays until the session ends.
    pub(super) fn takes_new_space(&self) -> bool {
        matches!(
            self.kind,
            Kind::Sequential { space: FileAllocation::Extending | FileAllocation::Allocated, .. }
        )
    }

    /// Returns whether the test uses the pre-written file.
    pub(super) fn needs_recycled(&self) -> bool {
        matches!(
            self.kind,
            Kind::Sequential { space: FileAllocation::Recycled, .. }
                | Kind::Overwrite { .. }
                | Kind::Echo { .. }
        )
    }

    /// Returns whether the server or client busy-polls, so that each needs its own CPU.
    pub(super) fn spins(&self) -> bool {
        match self.kind {
            Kind::RoundTrip { server, client } => server == Wait::Spin || client == Wait::Spin,
            Kind::Echo { pace, .. } => pace != EchoPace::One(Wait::Block),
            _ => false,
        }
    }
}

/// Formats a size compactly, such as `64k` or `1m`.
fn short(bytes: usize) -> String {
    if bytes.is_multiple_of(MIB) { format!("{}m", bytes / MIB) } else { format!("{}k", bytes / KIB) }
}

fn size(bytes: usize) -> String {
    units::bytes(bytes as u64)
}

fn write(space: FileAllocation, block: usize, depth: usize) -> FloorSpec {
    let state = match space {
        FileAllocation::Extending => "appending to a new file",
        FileAllocation::Allocated => "allocated file, never written",
        FileAllocation::Recycled => "recycled file, pre-written",
    };
    FloorSpec::new(
        format!("write_{}_{}_d{depth}", space.word(), short(block)),
        FloorGroup::Disk,
        FloorUnit::MbPerS,
        format!("direct write {} × {depth}, {state}", size(block)),
        Kind::Sequential { transfer: Transfer::Write, space, block, depth },
    )
}

fn read(block: usize, depth: usize) -> FloorSpec {
    FloorSpec::new(
        format!("read_{}_d{depth}", short(block)),
        FloorGroup::Disk,
        FloorUnit::MbPerS,
        format!("direct read {} × {depth}", size(block)),
        Kind::Sequential { transfer: Transfer::Read, space: FileAllocation::Recycled, block, depth },
    )
}

fn overwrite(flush: Flush, block: usize) -> FloorSpec {
    let (word, label) = match flush {
        Flush::Fdatasync => ("fdatasync", format!("overwrite {} + fdatasync", size(block))),
        Flush::Dsync => ("dsync", format!("overwrite {}, O_DSYNC", size(block))),
    };
    FloorSpec::new(
        format!("overwrite_{word}_{}", short(block)),
        FloorGroup::Disk,
        FloorUnit::P50Us,
        label,
        Kind::Overwrite { flush, block },
    )
}

fn round_trip(server: Wait, client: Wait) -> FloorSpec {
    let (word, label) = match (server, client) {
        (Wait::Spin, _) => ("spin", "both ends spin"),
        (Wait::Block, Wait::Spin) => ("server_sleeps", "server sleeps, client spins"),
        (Wait::Block, Wait::Block) => ("sleep", "both ends sleep"),
    };
    FloorSpec::new(
        format!("round_trip_{word}"),
        FloorGroup::Network,
        FloorUnit::P50Us,
        format!("TCP round trip, 1 KiB request, 64 B reply, {label}"),
        Kind::RoundTrip { server, client },
    )
}

fn stream(direction: Direction, block: usize) -> FloorSpec {
    let (word, label) = match direction {
        Direction::In => ("in", "to the server"),
        Direction::Out => ("out", "from the server"),
    };
    FloorSpec::new(
        format!("stream_{word}_{}", short(block)),
        FloorGroup::Network,
        FloorUnit::MbPerS,
        format!("TCP stream {label}, {} per call", size(block)),
        Kind::Stream { direction, block },
    )
}

fn process(work: CpuOperation) -> FloorSpec {
    let (id, label) = match work {
        CpuOperation::Checksum => ("crc32c", "CRC-32C, 1 MiB in cache"),
        CpuOperation::Encrypt => ("aes_gcm", "AES-256-GCM, 16 KiB records in cache"),
        CpuOperation::Copy => ("copy", "memcpy, 1 MiB from and to memory"),
    };
    FloorSpec::new(
        id.to_string(),
        FloorGroup::Processor,
        FloorUnit::MbPerS,
        format!("{label}, one core"),
        Kind::Process { work, block: MIB },
    )
}

fn echo(record: usize, pace: EchoPace) -> FloorSpec {
    let record = record.clamp(1, ECHO_RECORD_BYTES_MAX);
    let (id, unit, label) = match pace {
        EchoPace::One(Wait::Block) => {
            ("echo_one_sleep".to_string(), FloorUnit::P50Us, "depth 1, server sleeps".to_string())
        }
        EchoPace::One(Wait::Spin) => {
            ("echo_one_spin".to_string(), FloorUnit::P50Us, "depth 1, server spins".to_string())
        }
        EchoPace::Rate { records_per_s } => {
            let rate = units::grouped(records_per_s.round() as u64);
            ("echo_rate".to_string(), FloorUnit::P50Us, format!("open loop, {rate} records/s"))
        }
        EchoPace::Saturated => (
            format!("echo_saturated_{record}"),
            FloorUnit::MbPerS,
            "saturated, up to 1 MiB per flush".to_string(),
        ),
    };
    FloorSpec::new(
        id,
        FloorGroup::Echo,
        unit,
        format!("durable echo of {}, {label}", size(record)),
        Kind::Echo { record, pace },
    )
}

/// Returns all tests. The fixed-rate echo sends `records_per_s` records of `record_bytes` bytes per second.
#[must_use]
pub fn all(records_per_s: f64, record_bytes: usize) -> Vec<FloorSpec> {
    let mut specs = vec![
        overwrite(Flush::Fdatasync, 4 * KIB),
        overwrite(Flush::Fdatasync, 16 * KIB),
        overwrite(Flush::Dsync, 4 * KIB),
        overwrite(Flush::Dsync, 16 * KIB),
    ];
    for block in [256 * KIB, MIB] {
        specs.extend([1, 4].map(|depth| write(FileAllocation::Recycled, block, depth)));
        specs.extend([1, 4].map(|depth| read(block, depth)));
    }
    specs.extend([
        round_trip(Wait::Block, Wait::Block),
        round_trip(Wait::Block, Wait::Spin),
        round_trip(Wait::Spin, Wait::Spin),
    ]);
    for direction in [Direction::In, Direction::Out] {
        specs.extend([64 * KIB, MIB].map(|block| stream(direction, block)));
    }
    specs.extend([
        process(CpuOperation::Checksum),
        process(CpuOperation::Copy),
        process(CpuOperation::Encrypt),
    ]);
    specs.extend([
        echo(record_bytes, EchoPace::One(Wait::Block)),
        echo(record_bytes, EchoPace::One(Wait::Spin)),
        at_rate(records_per_s, record_bytes),
        echo(16 * KIB, EchoPace::Saturated),
        echo(256 * KIB, EchoPace::Saturated),
    ]);
    // Tests that allocate space run last, because they leave background work for the file system.
    for block in [256 * KIB, MIB] {
        specs.extend([1, 4].map(|depth| write(FileAllocation::Allocated, block, depth)));
        specs.push(write(FileAllocation::Extending, block, 1));
    }
    specs
}

/// Returns a durable echo test at a fixed rate of `records_per_s` records of `record_bytes` bytes.
#[must_use]
pub fn at_rate(records_per_s: f64, record_bytes: usize) -> FloorSpec {
    echo(record_bytes, EchoPace::Rate { records_per_s })
}

/// Returns the tests that bound this load's results. With `--rate-of-max`, the caller adds [`at_rate`] once the rate
/// is known.
#[must_use]
pub fn for_load(plan: &Plan) -> Vec<FloorSpec> {
    let record = plan.value_bytes_mean() as usize;
    let mut specs = Vec::new();
    if plan.mode.produces() {
        specs.push(overwrite(Flush::Fdatasync, 4 * KIB));
        match plan.pace {
            Pace::Open { records_per_s, .. } => {
                specs.push(round_trip(Wait::Spin, Wait::Spin));
                specs.push(at_rate(records_per_s, record));
            }
            Pace::OfMax { .. } => specs.push(round_trip(Wait::Spin, Wait::Spin)),
            Pace::Closed if plan.depth * plan.producers == 1 => {
                let record = record.max(plan.batch_bytes.min(ECHO_RECORD_BYTES_MAX));
                specs.push(round_trip(Wait::Block, Wait::Spin));
                specs.push(round_trip(Wait::Spin, Wait::Spin));
                specs.push(echo(record, EchoPace::One(Wait::Block)));
                specs.push(echo(record, EchoPace::One(Wait::Spin)));
            }
            Pace::Closed => {
                specs.extend([256 * KIB, MIB].map(|block| write(FileAllocation::Recycled, block, 4)));
                specs.extend([64 * KIB, MIB].map(|block| stream(Direction::In, block)));
                specs.push(echo(plan.batch_bytes.max(record), EchoPace::Saturated));
            }
        }
    }
    if plan.mode.fetches() && plan.pace == Pace::Closed || !plan.mode.produces() {
        specs.extend([64 * KIB, MIB].map(|block| stream(Direction::Out, block)));
    }
    if plan.mode == Mode::FetchCold {
        specs.extend([256 * KIB, MIB].map(|block| read(block, 4)));
    }
    specs
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn test_ids_are_unique() {
        let specs = all(20_000.0, 1_024);
        let ids: HashSet<&str> = specs.iter().map(|spec| spec.id.as_str()).collect();
        assert_eq!(ids.len(), specs.len());
        for id in ["write_extending_1m_d1", "overwrite_dsync_16k", "stream_out_64k", "echo_one_spin"] {
            assert!(ids.contains(id), "{id}");
        }
    }
}
