//! Runs passes over a list of hardware tests in one scratch directory, and merges the results.

use std::io;
use std::path::Path;
use std::time::Instant;

use load::clock::wall_ms;
use load::floors::budget::Budget;
use load::floors::cores::Cores;
use load::floors::disk::{Blocks, Flush, overwrite, sequential};
use load::floors::echo::{Journal, Pace, echo};
use load::floors::network::{round_trip, stream};
use load::floors::processor::process;
use load::floors::sample::Sample;
use load::floors::scratch::{FileAllocation, Scratch};
use report::host::floors::rounded;
use report::latency::figures::Percentiles;
use report::run::data::{Floor, FloorUnit, Floors, FloorsSource};
use text::default_dirs::create_unique_dir;

use super::spec::{FloorSpec, Kind};

/// Returns the maximum disk space that `passes` passes over `specs` need.
#[must_use]
pub fn disk_bytes(specs: &[FloorSpec], budget: Budget, passes: u64) -> u64 {
    let new = specs.iter().filter(|spec| spec.takes_new_space()).count() as u64 * passes;
    let recycled = u64::from(specs.iter().any(FloorSpec::needs_recycled));
    (new + recycled) * budget.space_bytes
}

/// A series of hardware tests in progress. Its files are removed on drop.
#[derive(Debug)]
pub struct FloorSession {
    scratch: Scratch,
    specs: Vec<FloorSpec>,
    cores: Cores,
    budget: Budget,
    started_unix_ms: u64,
    seconds: f64,
    /// The samples of each test, one per pass.
    taken: Vec<Vec<Sample>>,
}

impl FloorSession {
    /// Creates a scratch directory in `dir` and pre-writes the file that the tests overwrite. Tests that busy-poll
    /// are skipped if the server and the client share a CPU.
    ///
    /// # Errors
    /// If a file operation fails, or direct I/O is not supported.
    pub fn prepare(
        dir: &Path,
        mut specs: Vec<FloorSpec>,
        cores: Cores,
        budget: Budget,
    ) -> io::Result<FloorSession> {
        specs.retain(|spec| cores.has_separate_cpus() || !spec.spins());
        let dir = create_unique_dir(&dir.join(format!("floors-{}", std::process::id())))?;
        let mut scratch = Scratch::new(dir, budget.space_bytes);
        if specs.iter().any(FloorSpec::needs_recycled) {
            scratch.open(FileAllocation::Recycled, false)?;
        }
        Ok(FloorSession {
            scratch,
            taken: vec![Vec::new(); specs.len()],
            specs,
            cores,
            budget,
            started_unix_ms: u64::try_from(wall_ms()).unwrap_or(0),
            seconds: 0.0,
        })
    }

    /// Runs each test once. `tell` is called with each test's label before it starts.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn pass(&mut self, tell: &mut dyn FnMut(&str)) -> io::Result<()> {
        (0..self.specs.len()).try_for_each(|at| self.take(at, tell))
    }

    /// Adds a test whose parameters are known only after the load has run, and runs it `passes` times.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn add(&mut self, spec: FloorSpec, passes: u64, tell: &mut dyn FnMut(&str)) -> io::Result<()> {
        if !self.cores.has_separate_cpus() && spec.spins() {
            return Ok(());
        }
        self.specs.push(spec);
        self.taken.push(Vec::new());
        (0..passes).try_for_each(|_| self.take(self.specs.len() - 1, tell))
    }

    /// Runs test number `at` once and stores its sample.
    fn take(&mut self, at: usize, tell: &mut dyn FnMut(&str)) -> io::Result<()> {
        let (begun, spec) = (Instant::now(), &self.specs[at]);
        tell(&spec.label);
        let sample = measure(&mut self.scratch, spec.kind, self.cores, self.budget)
            .map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", spec.label)))?;
        self.taken[at].push(sample);
        self.seconds += begun.elapsed().as_secs_f64();
        Ok(())
    }

    /// Returns the results, merged over all passes.
    #[must_use]
    pub fn finish(self, source: FloorsSource) -> Floors {
        let core = |core: Option<usize>| core.and_then(|core| u32::try_from(core).ok());
        let mut order: Vec<(&FloorSpec, &Vec<Sample>)> = self.specs.iter().zip(&self.taken).collect();
        // Sort by group for display, regardless of the order of measurement.
        order.sort_by_key(|(spec, _)| spec.group as u8);
        Floors {
            source,
            started_unix_ms: self.started_unix_ms,
            seconds: rounded(self.seconds),
            server_core: core(self.cores.server),
            client_core: core(self.cores.client),
            rows: order.into_iter().map(|(spec, samples)| row(spec, samples)).collect(),
        }
    }
}

fn measure(scratch: &mut Scratch, kind: Kind, cores: Cores, budget: Budget) -> io::Result<Sample> {
    let file_bytes = scratch.file_bytes();
    match kind {
        Kind::Sequential { transfer, space, block, depth } => {
            let file = scratch.open(space, false)?;
            let again = space == FileAllocation::Recycled;
            let blocks = Blocks { bytes: block, depth, file_bytes, again };
            sequential(&file, transfer, blocks, budget.throughput, budget.move_bytes_max)
        }
        Kind::Overwrite { flush, block } => {
            let file = scratch.open(FileAllocation::Recycled, flush == Flush::Dsync)?;
            overwrite(&file, flush, block, file_bytes, cores.server, budget.latency)
        }
        Kind::RoundTrip { server, client } => round_trip(server, client, cores, budget.latency),
        Kind::Stream { direction, block } => {
            stream(direction, block, cores, budget.throughput, budget.move_bytes_max)
        }
        Kind::Process { work, block } => {
            process(work, block, cores.server, budget.throughput / 2, budget.move_bytes_max)
        }
        Kind::Echo { record, pace } => {
            let journal = Journal { file: scratch.open(FileAllocation::Recycled, false)?, file_bytes };
            let time = match pace {
                Pace::One(_) => budget.latency,
                Pace::Rate { .. } => budget.at_rate,
                Pace::Saturated => budget.throughput * 2,
            };
            echo(&journal, record, pace, cores, time, budget.move_bytes_max)
        }
    }
}

fn row(spec: &FloorSpec, samples: &[Sample]) -> Floor {
    let mut whole = Sample::default();
    samples.iter().for_each(|sample| whole.append(sample));
    let headline = |sample: &Sample| match spec.unit {
        FloorUnit::MbPerS => rounded(sample.mb_per_s()),
        FloorUnit::P50Us | FloorUnit::Ratio => rounded(sample.p50_us()),
    };
    let latency = Percentiles::of(Some(&whole.latency));
    let tail = latency.and_then(|l| Some(rounded(l.p9999? / l.p50?)));
    Floor {
        id: spec.id.clone(),
        group: spec.group,
        label: spec.label.clone(),
        unit: spec.unit,
        value: headline(&whole),
        passes: samples.iter().map(headline).collect(),
        operations: whole.operations,
        bytes: whole.bytes,
        wall_s: rounded(whole.wall.as_secs_f64()),
        latency_us: latency,
        tail_ratio: tail,
    }
}

#[cfg(test)]
mod tests {
    use super::super::spec::{all, at_rate};
    use super::*;

    /// Creates a temporary directory in the build directory, because direct I/O needs a real disk and `/tmp` may not
    /// be on one.
    fn on_a_disk() -> tempfile::TempDir {
        let binary = std::env::current_exe().expect("a test binary");
        tempfile::tempdir_in(binary.parent().expect("in a directory")).expect("a directory on a disk")
    }

    #[test]
    fn every_test_runs_in_every_pass_and_files_are_removed() {
        let dir = on_a_disk();
        let brief = std::time::Duration::from_millis(30);
        let budget = Budget {
            throughput: brief,
            latency: brief,
            at_rate: brief,
            space_bytes: 8 << 20,
            ..Budget::quick()
        };
        let specs = all(2_000.0, 1_024);
        assert_eq!(disk_bytes(&specs, budget, 2), (2 * 6 + 1) * (8 << 20));
        let mut session =
            FloorSession::prepare(dir.path(), specs, Cores::default(), budget).expect("scratch space");
        let mut told = 0;
        for _ in 0..2 {
            session.pass(&mut |_| told += 1).expect("a pass");
        }
        session.add(at_rate(1_000.0, 512), 2, &mut |_| told += 1).expect("a floor that comes late");
        let measured = session.specs.len();
        let floors = session.finish(FloorsSource::Alone);
        assert_eq!((floors.rows.len(), told), (measured, 2 * measured));
        for row in &floors.rows {
            assert!(row.value > 0.0 && row.operations > 0, "{row:?}");
            assert_eq!(row.passes.len(), 2, "{row:?}");
        }
        assert_eq!(std::fs::read_dir(dir.path()).expect("the directory").count(), 0);
    }
}
