//! Starts the simulated machine once: runs recovery, which may be interrupted, checks the corruption that recovery
//! reports, verifies the acknowledged data, and starts the background jobs and clients.

use base::PartitionKey;
use base::io::IO_BYTES_MAX;
use sim_machine::disk::SimDisk;
use sim_machine::faults::{Buggify, CrashPoint};
use sim_machine::start::{Recovered, recover_each};
use storage::partition::HostedPartition;
use storage::shard::{KnownCorruption, RecoveryReport, Shard, SharedDirectory};

use super::io_limits::IoLimitPlan;
use super::machine::{BEAT, Machine, NO_ERRORS};
use super::maintenance;
use super::plan::{Crash, FaultProfile};
use super::topic::CheckResult;

const POOL_BYTES: usize = 16 * IO_BYTES_MAX;

/// The limit on open segment files per shard when `few_files` is enabled.
const FEW_FILES: usize = 2;

/// The number of starts that may fail before disk errors are turned off.
const STARTS_MAX: u32 = 3;

/// A running machine.
pub(super) struct MachineIncarnation {
    pub(super) shards: Vec<Shard<SimDisk>>,
}

/// The legitimate outcomes of a start.
enum Start {
    Up(Vec<Shard<SimDisk>>, RecoveryReport),
    /// The machine crashed during recovery.
    Stopped,
    /// Recovery failed with this error.
    Refused(String),
}

impl Machine {
    /// Starts the machine, after any interrupted recoveries. Returns `None` if injected corruption legitimately
    /// prevents startup.
    pub(super) fn start(&mut self, crash: Option<&Crash>) -> Result<Option<MachineIncarnation>, String> {
        let (mut cut, mut told_torn) = (false, false);
        // A start that hit disk errors may have moved an unreadable journal file aside. The next start may then
        // report that file.
        let mut erred = false;
        for (steps, side) in crash.iter().flat_map(|c| &c.recoveries) {
            let step = self.world.persist_steps() + steps;
            self.world.set_crash_point(Some(CrashPoint { step, side: *side }));
            let booted = self.boot();
            erred |= self.world.has_errors();
            match booted {
                Start::Stopped => {
                    cut = true;
                    self.story.recoveries_cut += 1;
                    self.story.stops_at_steps += 1;
                }
                Start::Up(shards, report) => {
                    told_torn |= report.extents_torn > 0;
                    self.hear(&shards, &report, erred)?;
                }
                Start::Refused(_) => {}
            }
            self.fall(true);
        }
        let mut tries = 0;
        let (shards, report) = loop {
            let booted = self.boot();
            erred |= self.world.has_errors();
            match booted {
                Start::Up(shards, report) => break (shards, report),
                Start::Stopped => return Err("a machine stopped that was not told to".to_owned()),
                Start::Refused(error) if self.atlas.has_any() => {
                    self.world.note(&[9], || format!("it does not start: {error}"));
                    self.story.damages_told += 1;
                    return Ok(None);
                }
                Start::Refused(error) if self.scene.weather == FaultProfile::Fair || tries > STARTS_MAX => {
                    return Err(format!("it does not start: {error}"));
                }
                Start::Refused(_) => {
                    tries += 1;
                    self.story.starts_failed += 1;
                    if tries == STARTS_MAX {
                        self.heal();
                    }
                    self.world.kill();
                    self.stopped(false);
                }
            }
        };
        let told = self.hear(&shards, &report, erred)?;
        // An incomplete direct segment write (extent) is acceptable if this or an earlier start reported it, or if a
        // start was interrupted.
        let torn = told_torn || report.extents_torn > 0 || cut;
        // Turn off disk faults during verification.
        self.set_errors(&NO_ERRORS);
        self.verify(&shards, &report, told, torn)?;
        self.set_errors(&self.errors);
        Ok(Some(self.live(shards)))
    }

    /// Checks that recovery reports journal corruption only if some was injected, and quarantines only affected
    /// partitions. Returns whether it reported any.
    fn hear(
        &mut self,
        shards: &[Shard<SimDisk>],
        report: &RecoveryReport,
        erred: bool,
    ) -> Result<bool, String> {
        self.story.extents_read += report.extents_read;
        self.story.extents_torn += report.extents_torn;
        self.story.states += report.states;
        let fenced: Vec<PartitionKey> = shards
            .iter()
            .flat_map(Shard::known_corruptions)
            .filter_map(|part| match part {
                KnownCorruption::Journal(key, _) => Some(key),
                KnownCorruption::Range(..) => None,
            })
            .collect();
        let found = report.frames_corrupt > 0 || !fenced.is_empty();
        let told = found || report.journals_set_aside > 0;
        self.story.damages_told += u64::from(told);
        // Recovery also moves a journal file aside if a block is unreadable, so disk errors can cause that without
        // injected corruption.
        let may_keep = self.atlas.has_any() || self.atlas.has_unreadable_backlog_page || erred;
        if found && !self.atlas.has_any() || told && !may_keep {
            return Err(format!("recovery takes a crash for damage: {report:?}"));
        }
        if let Some(missing) = report.partitions_quarantined.iter().find(|key| !fenced.contains(key)) {
            return Err(format!("{missing} is told as damaged and not listed"));
        }
        if let Some(intact) = fenced.iter().find(|key| !self.atlas.is_suspect(key)) {
            return Err(format!("{intact} is fenced, and no damage was done to it: {report:?}"));
        }
        self.topics.iter().filter(|t| fenced.contains(&t.key())).for_each(|t| t.given_up.set(true));
        Ok(told)
    }

    fn boot(&mut self) -> Start {
        self.story.clock_distrusted_starts +=
            u64::from(self.world.begin_incarnation(self.scene.settings.clock_synchronised));
        // Disable allocation failures during recovery. No other task runs that could free memory, so recovery would
        // wait forever.
        self.world.faults(|f| {
            f.buggify = Buggify { refuse_memory: false, ..self.scene.buggify };
            f.files_max = self.scene.buggify.few_files.then_some(FEW_FILES);
        });
        self.scene.backlog.draw_limit(&self.world).apply_to_shard(&mut self.scene.settings);
        self.scene.settings.scheduler = IoLimitPlan::of_seed(self.scene.world_seed).apply(&self.world);
        // The removal queue does not outlive the process. A step that a crash interrupted would block it forever.
        self.scene.settings.directory = SharedDirectory::default();

        let hosted: Vec<HostedPartition> = self.topics.iter().map(|t| t.hosted.borrow().clone()).collect();
        let (world, cores, settings) = (self.world.clone(), self.cores, self.scene.settings.clone());
        let cleaner = self.scene.cleaner;
        let started = self.world.run_until_crash_point(async move {
            let disks: Vec<SimDisk> = (0..cores).map(|_| world.disk(POOL_BYTES)).collect();
            let recovered = recover_each(&disks, &hosted, world.now()).await;
            let Recovered { cores, report } = recovered.map_err(|e| format!("recovery: {e}"))?;
            let mut shards = Vec::new();
            for core in cores {
                let shard = core.open(settings.clone(), world.now()).await;
                let shard = shard.map_err(|e| format!("open: {e}"))?;
                shard.cleaner().set_cleaner(cleaner);
                shards.push(shard);
            }
            Ok((shards, report))
        });
        match started {
            Some(Ok((shards, report))) => {
                self.world.read_clock(self.scene.settings.clock_synchronised);
                // Update the ledgers now. After a restart the broker may use an earlier wall-clock time than before,
                // and it keeps using its first clock reading for a while.
                self.tell_time();
                self.world.note(&[10, report.frames, report.batches], || format!("it is up: {report:?}"));
                Start::Up(shards, report)
            }
            Some(Err(error)) => Start::Refused(error),
            None => Start::Stopped,
        }
    }

    /// Checks every partition against its acknowledged batches.
    fn verify(
        &self,
        shards: &[Shard<SimDisk>],
        report: &RecoveryReport,
        told: bool,
        torn: bool,
    ) -> CheckResult {
        for topic in self.topics.iter().filter(|t| !t.given_up.get()) {
            let shard = shards[usize::from(topic.hosted.borrow().core.0)].clone();
            let (client, world) = (topic.clone(), self.world.clone());
            let promised = topic.ledger.borrow().promised_end();
            let end = shard.bounds(topic.key()).map_or(0, |bounds| bounds.high_watermark.0);
            match self.world.run_until(async move { client.verify(world, shard).await }) {
                Ok(()) => {}
                Err(e) if told && end < promised && !torn && !self.atlas.may_reuse_offsets() => {
                    return Err(format!("{e}, and offsets from {end} on are given again: {report:?}"));
                }
                Err(_) if told && self.atlas.is_suspect(&topic.key()) => topic.given_up.set(true),
                Err(_) if torn && topic.is_damaged(&self.world) => topic.given_up.set(true),
                Err(e) if self.atlas.is_suspect(&topic.key()) => {
                    return Err(format!("{e}, in silence: {report:?}"));
                }
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Starts the background jobs of every shard and the clients of every topic.
    fn live(&self, shards: Vec<Shard<SimDisk>>) -> MachineIncarnation {
        self.world.faults(|f| f.buggify = self.scene.buggify);
        for shard in &shards {
            self.world.run_jobs(shard, BEAT, self.scene.settings.clock_synchronised);
        }
        let life = MachineIncarnation { shards };
        if self.scene.weather != FaultProfile::Full {
            self.guard(maintenance::see_time_written(self.world.clone(), life.shards[0].clone()));
        }
        for topic in self.topics.iter().filter(|t| !t.given_up.get()) {
            let shard = self.shard_of(&life, topic).clone();
            self.guard(topic.clone().produce(self.world.clone(), shard));
        }
        life
    }
}
