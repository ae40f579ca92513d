//! Checks that the simulator detects deliberately planted bugs. Each `base::Bug` except the [`SCRIPTED`] ones is
//! enabled by itself, and must cause a failure within [`SEEDS_MAX`] seeds from any starting seed.
//!
//! The suite takes minutes on two cores, so it runs only by name: `cargo test-sim --test planted -- --nocapture`.
//! `SIM_BASES=1` uses a single starting seed, as `.ci/run` does. `SIM_BUG=Name` tests
//! only that bug, and `CI_SAMPLE=n` one of the [`SAMPLES`] samples.

#![cfg(debug_assertions)]

#[path = "scenarios/allocator.rs"]
mod allocator;
mod sample;
#[path = "scenarios/silent_faults.rs"]
mod silent_faults;

use std::cmp::Reverse;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use base::{Bug, plant};
use sample::Sample;
use silent_faults::{BASES, SEEDS_MAX};
use sim::quorum;
use sim::run::cluster::features::{Feature, FeatureOverrides};
use sim::run::plan::Plan;
use sim::run::search::cores;
use sim::run::{SimulationPlan, broker, cluster, transactions};

/// The number of samples into which the bugs are divided for the short CI run.
const SAMPLES: usize = 20;

/// The result of one search: the bug, the seeds and the time needed to detect it, and the failure.
struct Found {
    bug: Bug,
    seeds: Option<u64>,
    seconds: f64,
    failure: String,
}

/// The bugs that short seed searches miss. Each has a scripted test in `clusters/planted_bugs.rs`,
/// `clusters/deferred_file_work.rs`, `clusters/overload/rules.rs` or `scenarios/universe.rs`.
const SCRIPTED: [Bug; 63] = [
    Bug::RollWithoutFlush,
    Bug::RenameUnflushedSnapshot,
    Bug::QueueLiveName,
    Bug::ShrinkBeforeRenameIsDurable,
    Bug::MoveWithoutIntent,
    Bug::DenyUnsettled,
    Bug::AcceptStaleIsrChange,
    Bug::AcceptStaleProposal,
    Bug::AcceptStaleResponse,
    Bug::SendUncommittedMetadata,
    Bug::IgnoreReplacedDisk,
    Bug::RelaxTransactionLog,
    Bug::IgnoreForeignClaim,
    Bug::KeepFullFollower,
    Bug::ForgetFullDisk,
    Bug::SendToFullFollower,
    Bug::KeepSlowFollower,
    Bug::KeepFarSlowerFollower,
    Bug::IgnoreFollowerCapacity,
    Bug::ForgetFarSlowerFollower,
    Bug::IgnoreRelapse,
    Bug::DropSecondReplica,
    Bug::ExpelRespondingFollower,
    Bug::WaitForSilentFollower,
    Bug::NeverPace,
    Bug::PaceForOutgrownFollower,
    Bug::AbandonOnlyFollower,
    Bug::FreezeDemand,
    Bug::AdmitEverything,
    Bug::HoldLightProducers,
    Bug::ShareOneWindow,
    Bug::KeepStreamMinimum,
    Bug::IgnoreCommitTime,
    Bug::StarveCatchUp,
    Bug::IgnoreRoundTrip,
    Bug::ShareCoordinatorStreams,
    Bug::IgnoreSlowDisk,
    Bug::BlameDiskForCpu,
    Bug::IgnorePeerLatency,
    Bug::IgnoreLoadedPeer,
    Bug::SilenceBlockedVoter,
    Bug::PersistEachRaftMessage,
    Bug::LeadUntilPersisted,
    Bug::HandOverUnreplicatedAcks,
    Bug::AcknowledgeAloneDuringHandover,
    Bug::BlameFollowerForLeaderReads,
    Bug::IgnoreOtherLeaders,
    Bug::AbandonEqualFollower,
    Bug::ExpelSuccessors,
    Bug::AbandonDrain,
    Bug::BlameBusiestLeader,
    Bug::ForgiveRejectingFollower,
    Bug::IgnoreIdleFollower,
    Bug::HideRejectedAppends,
    Bug::IgnoreAckBacklog,
    Bug::ForgetInheritedAcks,
    Bug::KeepAbandonedDrain,
    Bug::DropStarvedCore,
    Bug::ReplaceStarvedController,
    Bug::TrustSmallPackets,
    Bug::IgnoreHungShard,
    Bug::QueueMetadataBehindRecords,
    Bug::RaiseRoundTripUnderLoad,
];

/// The bugs that need a whole broker, but no cluster.
const BROKER_BUGS: [Bug; 7] = [
    Bug::CommitTooEarly,
    Bug::LoseCommits,
    Bug::ForgetCommitEnds,
    Bug::ForgetGenerations,
    Bug::ForgetHoldings,
    Bug::AnswerForMoved,
    Bug::MoveWithoutGeneration,
];

/// Returns the simulation features that are needed to trigger a cluster bug. With only these enabled, the search
/// needs fewer seeds and each run is faster.
fn cluster_features(bug: Bug) -> Option<&'static [Feature]> {
    use Feature::*;
    Some(match bug {
        Bug::CountUnflushed
        | Bug::AcknowledgeAlone
        | Bug::KeepOneVoter
        | Bug::KeepDead
        | Bug::ForgetLostCopies
        | Bug::FollowWithoutProducers => &[Crashes, Isolation],
        Bug::LeadOutOfSync => &[UncleanElection, Reassignment, Crashes],
        Bug::AdoptWithoutProducers => &[Transactions, Reassignment],
        Bug::ForgetEvictedProducers => &[MemoryLimits],
        Bug::ShowAllAfterRestart => &[Outages, Divergence],
        Bug::ShrinkTooEarly => &[CutLinks, SlowDisks],
        Bug::CountJoinedLate => {
            &[Crashes, Restarts, CutLinks, Reassignment, Pauses, FlakyNetwork, SlowDisks, DiskErrors]
        }
        Bug::ReadUncommitted
        | Bug::ShareLeaderEpoch
        | Bug::TrustFollowersEnd
        | Bug::NeverCut
        | Bug::AnswerForReplaced
        | Bug::ShowAllAsLeader
        | Bug::CompareEndsAlone
        | Bug::FollowOlderLeader => &[Divergence],
        Bug::JoinIsrEarly => &[Reassignment, Isolation],
        Bug::ElectUnasked | Bug::ForgetUnclean | Bug::KeepShown | Bug::TruncateLastCopy => &[UncleanElection],
        Bug::LoadUnsettled | Bug::CommitAlone => &[Groups, Crashes, Isolation],
        Bug::EndMoveTooSoon | Bug::KeepRemovedInSync | Bug::AddInSync | Bug::LeadRemoved | Bug::KeepMoved => {
            &[Reassignment]
        }
        Bug::MarkAllButOne | Bug::CommitAbortedOffsets | Bug::ForgetDecidedEnds => &[Transactions, Crashes],
        Bug::DeleteAlone | Bug::KeepDeleted | Bug::RefuseOverlappingBatch => &[DeleteRecords, Reassignment],
        Bug::RememberCompactedAborts => &[Transactions, Compaction],
        Bug::CommitUnderAnyEpoch => &[Transactions, Divergence],
        Bug::KeepStaleReplica => &[Transactions, Compaction, Rollback],
        Bug::MoveWithoutLastPass => &[LogDirs],
        Bug::MoveUnflushedCopy => &[LogDirs, Crashes, Outages],
        Bug::TrustRestartedReplica => &[Rollback],
        Bug::ConfirmUnstoredAck => &[ShareGroups, Crashes, Outages],
        Bug::StoreAcquiredAsFinished => &[ShareGroups, Elections, Restarts],
        Bug::ReleaseForeignLocks | Bug::OmitDeadLetter => &[ShareGroups],
        Bug::ShareAbortedRecords => &[ShareGroups, Transactions],
        Bug::KeepTruncatedShareState => &[ShareGroups, UncleanElection],
        Bug::SkipAddedPartition => &[GroupOperations],
        Bug::ReassignRevokingTask | Bug::AcceptZombieCommit => &[StreamsGroups],
        Bug::ForgetActiveTasks => &[StreamsGroups, Elections, Restarts],
        Bug::ExpireBeforeUpload | Bug::CommitUnverifiedUpload | Bug::RemoteReadUnchecked => &[Tiering],
        Bug::UploadWithoutAborted | Bug::UploadUnstable => &[Tiering, Transactions],
        Bug::DeleteRetainedObject => &[Tiering, DeleteRecords],
        _ => return None,
    })
}

/// Returns a plan that can expose `bug`. For example, bugs in corruption handling need a faulty disk, and group bugs
/// need a whole broker.
fn plan(bug: Bug, seed: u64) -> Box<dyn SimulationPlan> {
    if let Some(features) = cluster_features(bug) {
        return Box::new(cluster::plan::Plan::with(seed, &FeatureOverrides::only(features)));
    }
    match bug {
        Bug::TruncateDamage | Bug::ReadUnchecked | Bug::LeaveLastFrameUnconfirmed => {
            Box::new(Plan::rough(seed))
        }
        Bug::ResurrectRecycled | Bug::TrustFreshBlocks | Bug::SpoilSeam => Box::new(Plan::large(seed)),
        Bug::FlushBeforeExtents => Box::new(Plan::recycled(seed)),
        Bug::DropTombstonesEarly => Box::new(Plan::compacted(seed)),
        Bug::MapTruncatedBatches
        | Bug::ForgetDeferredRanges
        | Bug::ReleaseRetainedEarly
        | Bug::BackfillWithoutFlush
        | Bug::DeferSharedBlock => Box::new(Plan::of(seed).with_backlog()),
        Bug::ReuseBeforeSegmentsAreDurable
        | Bug::FlushNewestRelaxedFile
        | Bug::ChangeLaneUnflushed
        | Bug::OmitRelaxedMark => Box::new(Plan::relaxed(seed)),
        Bug::AcknowledgeUnwritten => Box::new(Plan::relaxed(seed).with_kills()),
        Bug::TrimTooSoon => Box::new(Plan::tight(seed)),
        _ if BROKER_BUGS.contains(&bug) => Box::new(broker::plan::Plan::of(seed)),
        Bug::ForgetVote
        | Bug::AnswerBeforeWriting
        | Bug::ApplyUncommitted
        | Bug::ProposeOnCommitted
        | Bug::KeepReplaced
        | Bug::ChangeVotersAtOnce
        | Bug::CountEmptyVoter
        | Bug::BelieveLastVoters
        | Bug::CountRemovedVoter => Box::new(quorum::Plan::of(seed)),
        Bug::ReadOpenTransactions
        | Bug::SettleTooEarly
        | Bug::ForgetAborted
        | Bug::ForgetOpenTransactions
        | Bug::ReplayWithoutMarkers
        | Bug::NameAbortedTooLate
        | Bug::KeepAborted
        | Bug::RelaxTransactions
        | Bug::TransactionsNotCut => Box::new(transactions::Plan::of(seed)),
        _ => Box::new(Plan::of(seed)),
    }
}

/// Returns the number of seeds within which `bug` must be detected. Four bugs get twice as many, because they need
/// rare events:
///
/// - `ForgetGenerations` needs a group generation to rise shortly before a crash.
/// - `FlushBeforeExtents` needs a power loss between an acknowledgement and the next flush of any file.
/// - `ProposeOnCommitted` needs an uncommitted change from an earlier leader that conflicts with the next change.
/// - `BelieveLastVoters` needs an uncommitted voter change that another leader overwrites while the voter is down.
fn seeds_max(bug: Bug) -> u64 {
    let is_rare = matches!(
        bug,
        Bug::ForgetGenerations | Bug::FlushBeforeExtents | Bug::ProposeOnCommitted | Bug::BelieveLastVoters
    );
    if is_rare { 2 * SEEDS_MAX } else { SEEDS_MAX }
}

/// Returns whether the search for `bug` simulates whole brokers. Such a run takes as long as dozens of storage runs.
fn has_slow_runs(bug: Bug) -> bool {
    BROKER_BUGS.contains(&bug) || cluster_features(bug).is_some()
}

/// Returns the bugs of a sample. They are drawn in the order of their expected cost, which spreads the expensive
/// searches evenly over the samples.
fn sampled_bugs(sample: Sample) -> Vec<Bug> {
    let mut bugs: Vec<Bug> = Bug::ALL.iter().copied().filter(|bug| !SCRIPTED.contains(bug)).collect();
    bugs.sort_by_key(|&bug| {
        Reverse((has_slow_runs(bug), seeds_max(bug), cluster_features(bug).map(<[_]>::len)))
    });
    sample.draw(bugs, SAMPLES, 0)
}

/// Prints the search time of each sample whose bugs were all searched.
fn print_sample_times(found: &[Found]) {
    for number in 0..SAMPLES {
        let bugs = sampled_bugs(Sample::Numbered(number));
        if bugs.iter().all(|bug| found.iter().any(|f| f.bug == *bug)) {
            let seconds: f64 = found.iter().filter(|f| bugs.contains(&f.bug)).map(|f| f.seconds).sum();
            println!("sample {number} took {seconds:.1} s: {bugs:?}");
        }
    }
}

fn find(bug: Bug, base: u64) -> Found {
    let started = Instant::now();
    plant(Some(bug));
    let shown = silent_faults::find(base, seeds_max(bug), |seed| plan(bug, seed));
    plant(None);

    let (seeds, failure) = shown.map_or((None, String::new()), |(seeds, failure)| (Some(seeds), failure));
    Found { bug, seeds, seconds: started.elapsed().as_secs_f64(), failure }
}

#[test]
fn every_searched_bug_is_in_exactly_one_sample() {
    let all = sampled_bugs(Sample::All);
    let drawn: Vec<Bug> = (0..SAMPLES).map(Sample::Numbered).flat_map(sampled_bugs).collect();

    for bug in Bug::ALL {
        let count = |bugs: &[Bug]| bugs.iter().filter(|other| *other == bug).count();
        let expected = usize::from(!SCRIPTED.contains(bug));
        assert_eq!((count(&all), count(&drawn)), (expected, expected), "{bug:?}");
    }
}

#[test]
fn no_sample_has_more_than_its_share_of_slow_searches() {
    let slow_searches = |sample| sampled_bugs(sample).into_iter().filter(|bug| has_slow_runs(*bug)).count();
    let share = slow_searches(Sample::All).div_ceil(SAMPLES);

    for sample in (0..SAMPLES).map(Sample::Numbered) {
        assert!(slow_searches(sample) <= share, "{sample:?}: {:?}", sampled_bugs(sample));
    }
}

#[test]
fn every_planted_bug_is_detected() {
    let mut bugs = sampled_bugs(Sample::from_env());
    if let Ok(name) = std::env::var("SIM_BUG") {
        bugs.retain(|bug| format!("{bug:?}") == name);
        assert!(!bugs.is_empty(), "SIM_BUG={name} is unknown, scripted or not in the sample");
    }
    let bases: usize = std::env::var("SIM_BASES").map_or(BASES.len(), |n| n.parse().unwrap());
    assert!((1..=BASES.len()).contains(&bases), "SIM_BASES is 1 to {}", BASES.len());

    // Failed assertions are expected here, so suppress their messages.
    std::panic::set_hook(Box::new(|_| {}));
    let pairs = bugs.iter().flat_map(|bug| BASES[..bases].iter().map(|base| (*bug, *base)));
    let (pairs, found) = (Mutex::new(pairs), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..cores() {
            scope.spawn(|| {
                loop {
                    let pair = pairs.lock().unwrap_or_else(PoisonError::into_inner).next();
                    let Some((bug, base)) = pair else { return };
                    let result = find(bug, base);
                    println!("{bug:?} from {base}: {:?} in {:.1} s", result.seeds, result.seconds);
                    found.lock().unwrap_or_else(PoisonError::into_inner).push(result);
                }
            });
        }
    });
    drop(std::panic::take_hook());

    let found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    print_sample_times(&found);
    println!("| planted bug | median seeds to find | most | as |\n|---|---|---|---|");
    let mut missed = Vec::new();
    for bug in &bugs {
        let mut of: Vec<&Found> = found.iter().filter(|f| f.bug == *bug).collect();
        of.sort_by_key(|f| f.seeds.unwrap_or(u64::MAX));
        let told = |f: &Found| f.seeds.map_or("never".to_owned(), |n| n.to_string());
        let (median, last) = (of[of.len() / 2], of[of.len() - 1]);
        let words: String = median.failure.lines().next().unwrap_or_default().chars().take(90).collect();
        println!("| {bug:?} | {} | {} | {words} |", told(median), told(last));
        if last.seeds.is_none() {
            missed.push(bug);
        }
    }

    assert!(Bug::ALL.len() >= 20, "too few bugs to prove anything");
    assert!(missed.is_empty(), "not found from every base within its seeds: {missed:?}");
}

/// The simulated clients compare every fetched record with what was produced, so they detect corruption that the
/// broker misses.
#[test]
fn clients_detect_corrupt_records_that_the_broker_did_not_verify() {
    plant(Some(Bug::ReadUnchecked));
    let shown = silent_faults::find(BASES[0], SEEDS_MAX, |seed| Box::new(broker::plan::Plan::rough(seed)));
    plant(None);
    println!("{shown:?}");
    let (_, failure) = shown.expect("damage that is given away as records shows");
    assert!(failure.contains("was never sent") || failure.contains("other bytes"), "{failure}");
}
