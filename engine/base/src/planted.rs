//! Bugs on purpose: each at one named site, none of them in any build but the simulator's own test.
//!
//! A checker that never fails proves nothing. The feature `planted` lets a test break the engine in one way
//! at a time and see that the simulator finds it (`engine/sim/tests/planted.rs`). Without the feature, and in
//! every build without debug assertions, [`planted`] is the constant `false`, and a site compiles to nothing.
//!
//! A bug that only leaves out an operation of the disk needs no site: the simulator has a disk that says it did it.

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// What can be broken.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &'static [Bug] = &[$(Bug::$name,)*];
        }
    };
}

bugs! {
    /// A frame is acknowledged before an earlier one.
    AcknowledgeOutOfOrder,
    /// A frame of relaxed topics is acknowledged before it is written.
    AcknowledgeUnwritten,
    /// The place of frames in the system's memory is used again once their batches are written to segments, before those are durable.
    ReuseBeforeSegmentsAreDurable,
    /// A checkpoint that flushes its files one by one leaves out their names.
    ForgetNewNames,
    /// The one flush for a frame and the batches that lie in their segments does not wait until these are written.
    FlushBeforeExtents,
    /// Blocks that a segment's file only has are taken for blocks that are overwritten in place.
    TrustFreshBlocks,
    /// The block that two batches of one extent share has other bytes for the end of the first.
    SpoilSeam,
    /// A partition without records starts again at offset 0 after a restart.
    ReuseOffsets,
    /// A checkpoint remembers no producer.
    ForgetProducers,
    /// Replay does not tell the producers what they wrote.
    ReplayWithoutProducers,
    /// Producers are forgotten as soon as they are idle.
    ExpireProducersTooSoon,
    /// A frame's checksums are not checked.
    IgnoreFrameChecksum,
    /// Replay goes on behind a torn frame.
    ContinueBehindTear,
    /// What is torn is taken for damage.
    TearIsDamage,
    /// A frame says that the one before it is flushed when it is only written.
    FlushMarkTooEarly,
    /// The open block is not in the checkpoint.
    ForgetOpenBlock,
    /// A log start is raised in memory only.
    LogStartInMemory,
    /// A lower log start replaces a higher one.
    LogStartGoesBack,
    /// Replay assigns no leader epochs.
    ReplayWithoutEpochs,
    /// Age is counted by a wall clock that jumped.
    BelieveClockJump,
    /// An offset is committed before its record is durable.
    CommitTooEarly,
    /// Journal files are free as soon as any checkpoint is written.
    TrimTooSoon,
    /// What was durable once and does not verify is cut off as torn.
    TruncateDamage,
    /// What a reader gets is not held against its checksum.
    ReadUnchecked,
    /// After a crash the end of a segment is taken for the batches that were on their way to it, unread: what the
    /// file held in an earlier use comes back as data.
    ResurrectRecycled,
    /// A checkpoint leaves out a partition.
    ForgetSnapshotEntry,
    /// After a restart the first commit counts, not the last.
    LoseCommits,
    /// After a restart the end of what was committed is forgotten.
    ForgetCommitEnds,
    /// After a restart a classic group begins again with its first generation.
    ForgetGenerations,
    /// After a restart a group of the new protocol does not know what its members have.
    ForgetHoldings,
    /// Compaction drops the latest record of a key too.
    DropLatest,
    /// It drops a tombstone when it first meets it.
    DropTombstonesEarly,
    /// Recovery undoes a swap that counts.
    UndoSwap,
    /// Retention goes by a clock that is two hours fast.
    RetainByFastClock,
    /// Retention by size forgets what must stay.
    RetainTooLittle,
    /// A log is cut under the generation that it had.
    CutWithoutGeneration,
    /// An epoch ends an offset before the next begins.
    EpochEndsTooEarly,
    /// A partition goes to another core under the generation that it had.
    MoveWithoutGeneration,
    /// A core goes on to answer for a partition that has gone to another.
    AnswerForMoved,
    /// Producers remember batches that were cut.
    ProducersNotCut,
    /// A voter of the metadata quorum forgets its vote when it stops.
    ForgetVote,
    /// It answers before that is written which it answers for.
    AnswerBeforeWriting,
    /// It applies what is written, and not committed yet.
    ApplyUncommitted,
    /// A leader proposes what fits what is committed, and not what its log comes to.
    ProposeOnCommitted,
    /// A metadata entry that another leader replaced stays in the log.
    KeepReplaced,
    /// Other voters decide at once, without a majority of those before.
    ChangeVotersAtOnce,
    /// A new voter counts as if it had all entries.
    CountEmptyVoter,
    /// After a restart the last change of the voters in the log counts, committed or not.
    BelieveLastVoters,
    /// A voter that was removed goes on to count for those who were there.
    CountRemovedVoter,
    /// A follower counts as soon as it has appended what its leader sent.
    CountUnflushed,
    /// A replica that joins counts only once that is committed.
    CountJoinedLate,
    /// One that leaves counts no more before that is committed.
    ShrinkTooEarly,
    /// After a restart readers see all that a replica has.
    ShowAllAfterRestart,
    /// Readers see what other replicas do not have yet.
    ReadUncommitted,
    /// A partition has another leader under the same epoch.
    ShareLeaderEpoch,
    /// A replica leads that is there, and not in sync.
    LeadOutOfSync,
    /// A replica that is not in sync leads though its topic does not allow that.
    ElectUnasked,
    /// Nobody knows later that it was not in sync.
    ForgetUnclean,
    /// What readers have seen keeps a log from being cut also after an unclean election.
    KeepShown,
    /// A follower truncates acknowledged records without setting them aside.
    TruncateLastCopy,
    /// A restarted replica leads without a comparison of logs, and followers ignore their stored high watermark.
    TrustRestartedReplica,
    /// A coordinator loads what a new leader shows already.
    LoadUnsettled,
    /// A segment that came file to file is adopted without what it did to producers.
    AdoptWithoutProducers,
    /// Replicas go to other brokers before those have anything.
    EndMoveTooSoon,
    /// A replica that was removed counts as in sync.
    KeepRemovedInSync,
    /// One that is added does from the beginning.
    AddInSync,
    /// A leader goes on to lead what has moved away from it.
    LeadRemoved,
    /// A cluster that grew from one broker has no other voter.
    KeepOneVoter,
    /// A leader takes what its follower has for its own, up to where that ends.
    TrustFollowersEnd,
    /// Who waits for all replicas is answered when the leader has it.
    AcknowledgeAlone,
    /// A commit is answered when the leader of its partition has it.
    CommitAlone,
    /// Records are deleted when the leader has deleted them.
    DeleteAlone,
    /// A follower deletes nothing.
    KeepDeleted,
    /// A follower does not remember which producers wrote what it copies.
    FollowWithoutProducers,
    /// A new leader shows all that it has.
    ShowAllAsLeader,
    /// It says that what it cannot show yet is gone.
    DenyUnsettled,
    /// A follower cuts nothing.
    NeverCut,
    /// Followers are not asked again for what was on its way when a connection ended.
    ForgetLostCopies,
    /// Replicas that went to other brokers stay.
    KeepMoved,
    /// The files of a replica that moves to another log directory are not flushed there.
    MoveUnflushedCopy,
    /// A move between log directories omits the bytes that were written during the online copy.
    MoveWithoutLastPass,
    /// A move between log directories is proposed without a stored intent.
    MoveWithoutIntent,
    /// Who waits is answered for what a later leader has put in the place of what he sent.
    AnswerForReplaced,
    /// Nobody takes the place of a broker that is gone.
    KeepDead,
    /// A follower accepts replication requests from a deposed leader.
    FollowOlderLeader,
    /// A follower compares only its log end offset with the leader's, not the last epoch.
    CompareEndsAlone,
    /// The controller accepts an ISR change from a deposed leader.
    AcceptStaleIsrChange,
    /// An observer receives metadata entries that are not committed.
    SendUncommittedMetadata,
    /// A broker that returns with an empty disk is treated as if it had only restarted.
    IgnoreReplacedDisk,
    /// A leader accepts responses to replication requests that it has given up.
    AcceptStaleResponse,
    /// A follower joins the ISR before it has reached the high watermark.
    JoinIsrEarly,
    /// The active controller accepts a change that was decided on outdated metadata.
    AcceptStaleProposal,
    /// Who reads committed records sees what is open.
    ReadOpenTransactions,
    /// A transaction has ended as soon as its marker is appended.
    SettleTooEarly,
    /// Nobody knows what was aborted in a segment that is closed.
    ForgetAborted,
    /// A checkpoint says of no transaction that it is open.
    ForgetOpenTransactions,
    /// Replay ends no transaction.
    ReplayWithoutMarkers,
    /// Compaction leaves what was aborted, and forgets that it was.
    KeepAborted,
    /// An abort outlives its compacted marker, and covers the producer's later transactions.
    RememberCompactedAborts,
    /// An append counts as committed once the high watermark passes it, under any leader.
    CommitUnderAnyEpoch,
    /// A follower refuses a leader's batch that begins before its log end.
    RefuseOverlappingBatch,
    /// A follower keeps its log although it missed tombstones or markers that the leader has removed.
    KeepStaleReplica,
    /// Transactions that were open where a log is cut are open no more.
    TransactionsNotCut,
    /// Who reads committed records is told of what was aborted by markers that he is given, and of nothing else.
    NameAbortedTooLate,
    /// Of several partitions of a transaction one gets no marker.
    MarkAllButOne,
    /// A new coordinator does not end what the one before it had decided on.
    ForgetDecidedEnds,
    /// Offsets count though their transaction was aborted.
    CommitAbortedOffsets,
    /// A partition changes lanes before its entries in the relaxed lane are flushed.
    ChangeLaneUnflushed,
    /// Durable frames do not record which relaxed frames precede them.
    OmitRelaxedMark,
    /// A flush of the relaxed lane omits all but its newest file.
    FlushNewestRelaxedFile,
    /// Transactional batches and markers of relaxed topics are acknowledged without a flush.
    RelaxTransactions,
    /// `__transaction_state` follows a relaxed `flush.messages`.
    RelaxTransactionLog,
    /// A deferred range also uses the batches that had its positions before a truncation.
    MapTruncatedBatches,
    /// A checkpoint omits the deferred ranges.
    ForgetDeferredRanges,
    /// A journal file is released although a deferred range needs it.
    ReleaseRetainedEarly,
    /// A deferred range shrinks although the backfilled blocks were not flushed.
    BackfillWithoutFlush,
    /// A deferred range includes the block that its first batch shares with earlier batches.
    DeferSharedBlock,
    /// A share acknowledgement is confirmed before it is durable.
    ConfirmUnstoredAck,
    /// A share snapshot stores acquired records as finished.
    StoreAcquiredAsFinished,
    /// Closing a share session also releases the locks of other members.
    ReleaseForeignLocks,
    /// A `read_committed` share group receives aborted records.
    ShareAbortedRecords,
    /// A record that reaches the delivery limit gets no dead letter.
    OmitDeadLetter,
    /// Share state above the end of a truncated log is kept.
    KeepTruncatedShareState,
    /// A share group applies `share.auto.offset.reset` to a partition that was added to its topic.
    SkipAddedPartition,
    /// A streams task is reassigned before its owner has revoked it.
    ReassignRevokingTask,
    /// Replay drops the active tasks of streams group members.
    ForgetActiveTasks,
    /// A streams group accepts offset commits from any older member epoch.
    AcceptZombieCommit,
}

#[cfg(all(feature = "planted", debug_assertions))]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Breaks this thread's engine in one way, or mends it.
#[cfg(all(feature = "planted", debug_assertions))]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether this thread's engine is broken in this way.
#[cfg(all(feature = "planted", debug_assertions))]
#[must_use]
pub fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Whether the engine is broken in this way: it is not.
#[cfg(not(all(feature = "planted", debug_assertions)))]
#[must_use]
#[inline(always)]
pub const fn planted(_: Bug) -> bool {
    false
}
