//! Deliberate bugs that test whether the simulator detects failures.
//!
//! A checker that never fails proves nothing. With the `planted` feature, a test enables one bug at a time and
//! expects the simulator to find it (`engine/sim/tests/planted.rs`). Without that feature or without debug
//! assertions, [`planted`] is the constant `false` and the bugs compile to nothing.
//!
//! Bugs that only omit a disk operation are not listed here, because the simulated disk can skip operations itself.

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A deliberate bug that a test can enable.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// Every variant.
            pub const ALL: &'static [Bug] = &[$(Bug::$name,)*];
        }
    };
}

bugs! {
    /// A journal frame is acknowledged before an earlier one.
    AcknowledgeOutOfOrder,
    /// A journal frame for relaxed topics is acknowledged before it is written.
    AcknowledgeUnwritten,
    /// Journal space is released once its batches are written to their segments, before the segments are flushed.
    ReuseBeforeSegmentsAreDurable,
    /// A checkpoint that flushes files individually does not sync the directory entries of new files.
    ForgetNewNames,
    /// A journal frame's flush starts without waiting for the frame's direct segment writes (extents), which that
    /// flush must also cover.
    FlushBeforeExtents,
    /// Writes to newly allocated segment blocks are treated like in-place overwrites, which need no flush of their
    /// own.
    TrustFreshBlocks,
    /// When two batches are merged into one direct segment write (extent), the end of the first batch is corrupted in
    /// the block that they share.
    SpoilSeam,
    /// An empty partition starts again at offset 0 after a restart.
    ReuseOffsets,
    /// A checkpoint omits the producer state.
    ForgetProducers,
    /// An eviction discards the state of its producers.
    ForgetEvictedProducers,
    /// Replay does not update the producer state.
    ReplayWithoutProducers,
    /// Producers expire as soon as they are idle.
    ExpireProducersTooSoon,
    /// The checksums of a frame's payloads are not verified.
    IgnoreFrameChecksum,
    /// Journal replay continues after a torn frame.
    ContinueBehindTear,
    /// A torn write is classified as corruption.
    TearIsDamage,
    /// A journal frame records the previous frame as durable before that frame is flushed.
    FlushMarkTooEarly,
    /// A checkpoint stores zeros instead of the last, partially filled block of an active segment.
    ForgetOpenBlock,
    /// The log start offset is raised only in memory.
    LogStartInMemory,
    /// A lower log start offset replaces a higher one.
    LogStartGoesBack,
    /// Replay does not update the leader epoch cache.
    ReplayWithoutEpochs,
    /// Retention and expiry trust a wall clock that has jumped.
    BelieveClockJump,
    /// An offset commit takes effect before its record is durable.
    CommitTooEarly,
    /// Any checkpoint releases all journal files, including those that it does not cover.
    TrimTooSoon,
    /// A flushed frame that fails verification is discarded as a torn write.
    TruncateDamage,
    /// Batches read from disk are not checked against their CRC.
    ReadUnchecked,
    /// Recovery does not verify the direct segment writes (extents) that were in flight, so the old contents of a
    /// reused segment file reappear as records.
    ResurrectRecycled,
    /// A checkpoint omits a partition.
    ForgetSnapshotEntry,
    /// Replay keeps the first offset commit for a partition instead of the last.
    LoseCommits,
    /// Replay ignores the tombstones of committed offsets.
    ForgetCommitEnds,
    /// Replay resets a classic group's generation to 0.
    ForgetGenerations,
    /// Replay drops the current assignments of KIP-848 group members.
    ForgetHoldings,
    /// Compaction also removes the latest record of a key.
    DropLatest,
    /// Compaction removes a tombstone the first time that it sees it.
    DropTombstonesEarly,
    /// Recovery rolls back a committed replacement of segments by their compacted version.
    UndoSwap,
    /// Retention uses a clock that is two hours fast.
    RetainByFastClock,
    /// Size-based retention keeps only a quarter of `retention.bytes`.
    RetainTooLittle,
    /// Truncation does not raise the partition's ownership generation, so its older journal entries stay valid.
    CutWithoutGeneration,
    /// The reported end offset of a leader epoch is one too low.
    EpochEndsTooEarly,
    /// A move to another core does not raise the partition's ownership generation, so its older journal entries stay
    /// valid.
    MoveWithoutGeneration,
    /// A core keeps serving a partition that has moved to another core.
    AnswerForMoved,
    /// The producer state still includes truncated batches.
    ProducersNotCut,
    /// A voter of the metadata quorum does not persist its vote.
    ForgetVote,
    /// A voter sends Raft responses before persisting the state that they confirm.
    AnswerBeforeWriting,
    /// A voter applies entries that are written but not committed.
    ApplyUncommitted,
    /// The active controller bases proposals on the committed metadata, ignoring uncommitted entries in its log.
    ProposeOnCommitted,
    /// A metadata entry that a new Raft leader overwrote stays in the log.
    KeepReplaced,
    /// A voter change takes effect immediately, without a majority of the old voters.
    ChangeVotersAtOnce,
    /// A new voter is assumed to have all entries already.
    CountEmptyVoter,
    /// After a restart, the last voter change in the log is treated as committed.
    BelieveLastVoters,
    /// A removed voter still counts towards the quorum.
    CountRemovedVoter,
    /// A follower acknowledges replicated batches before they are durable.
    CountUnflushed,
    /// The high watermark does not wait for a replica that is joining the ISR until the ISR change is committed.
    CountJoinedLate,
    /// The high watermark stops waiting for a replica that is leaving the ISR before the ISR change is committed.
    ShrinkTooEarly,
    /// After a restart, a replica's high watermark starts at its log end offset.
    ShowAllAfterRestart,
    /// Consumers can read above the high watermark.
    ReadUncommitted,
    /// A leader change does not increase the leader epoch.
    ShareLeaderEpoch,
    /// A live replica outside the ISR can be elected in a normal election.
    LeadOutOfSync,
    /// An unclean election happens although the topic does not allow it.
    ElectUnasked,
    /// An unclean election is not marked as such in the metadata.
    ForgetUnclean,
    /// The old high watermark still prevents truncation after an unclean election.
    KeepShown,
    /// A follower truncates acknowledged records without keeping a copy for the operator.
    TruncateLastCopy,
    /// A restarted replica leads without a comparison of logs, and followers ignore their stored high watermark.
    TrustRestartedReplica,
    /// A new coordinator loads its log without waiting for the high watermark to reach the log end.
    LoadUnsettled,
    /// A follower adds a segment that it copied from the leader to its log, without updating the producer state.
    AdoptWithoutProducers,
    /// A reassignment completes before the new replicas have caught up.
    EndMoveTooSoon,
    /// A removed replica stays in the ISR.
    KeepRemovedInSync,
    /// An added replica joins the ISR immediately.
    AddInSync,
    /// A broker stays the leader after its replica has been reassigned away.
    LeadRemoved,
    /// A cluster that grows from one broker never adds voters.
    KeepOneVoter,
    /// A leader assumes that a follower's log matches its own, without comparing leader epochs.
    TrustFollowersEnd,
    /// A produce with `acks=all` is acknowledged once only the leader has the batch.
    AcknowledgeAlone,
    /// An offset commit is acknowledged once only the leader has its record.
    CommitAlone,
    /// DeleteRecords completes once only the leader has deleted the records.
    DeleteAlone,
    /// A follower never advances its log start offset.
    KeepDeleted,
    /// A follower does not update its producer state for replicated batches.
    FollowWithoutProducers,
    /// A new leader raises its high watermark to the end of its durable log.
    ShowAllAsLeader,
    /// A fetch between the high watermark and the log end offset fails as out of range.
    DenyUnsettled,
    /// A follower never truncates its log.
    NeverCut,
    /// Replication requests are not sent again if their connection closed while they were in flight.
    ForgetLostCopies,
    /// Replicas that were reassigned to other brokers are not removed.
    KeepMoved,
    /// The files of a replica that moves to another log directory are not flushed there.
    MoveUnflushedCopy,
    /// A move between log directories omits the bytes that were appended while the files were being copied.
    MoveWithoutLastPass,
    /// A move between log directories is proposed to the quorum without first being recorded on the local disk.
    MoveWithoutIntent,
    /// A waiting produce is acknowledged although a later leader has replaced its batch.
    AnswerForReplaced,
    /// A dead broker is never fenced, so its partitions get no new leader.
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
    /// A leader accepts late responses to replication requests that it has already abandoned.
    AcceptStaleResponse,
    /// A follower joins the ISR before it has reached the high watermark.
    JoinIsrEarly,
    /// The active controller accepts a change that was decided on outdated metadata.
    AcceptStaleProposal,
    /// `read_committed` consumers can read open transactions.
    ReadOpenTransactions,
    /// The last stable offset advances past a transaction as soon as the transaction's marker is appended.
    SettleTooEarly,
    /// A segment's list of aborted transactions is lost when the segment is closed.
    ForgetAborted,
    /// A checkpoint omits the open transactions.
    ForgetOpenTransactions,
    /// Replay ignores transaction markers.
    ReplayWithoutMarkers,
    /// Compaction keeps aborted records, but drops the information that they were aborted.
    KeepAborted,
    /// An aborted transaction is remembered after compaction has removed it, so the producer's later transactions
    /// count as aborted too.
    RememberCompactedAborts,
    /// An append counts as committed once the high watermark passes it, even if the leader epoch has changed since
    /// the append.
    CommitUnderAnyEpoch,
    /// A follower refuses a batch from the leader that begins before the follower's log end offset.
    RefuseOverlappingBatch,
    /// A follower keeps its log although it missed tombstones or markers that the leader has removed.
    KeepStaleReplica,
    /// Truncation discards the transactions that were open at the new log end.
    TransactionsNotCut,
    /// A `read_committed` fetch omits aborted transactions whose markers are beyond the fetched range.
    NameAbortedTooLate,
    /// One partition of a multi-partition transaction gets no marker.
    MarkAllButOne,
    /// A new transaction coordinator does not finish the commits and aborts that its predecessor decided.
    ForgetDecidedEnds,
    /// Offsets from an aborted transaction are committed.
    CommitAbortedOffsets,
    /// A partition switches between the relaxed and the durable journal files before its relaxed entries are flushed.
    ChangeLaneUnflushed,
    /// Journal frames for durable topics do not record which frames for relaxed topics precede them.
    OmitRelaxedMark,
    /// A flush of the journal files for relaxed topics covers only the newest file.
    FlushNewestRelaxedFile,
    /// Transactional batches and markers of relaxed topics are acknowledged without a flush.
    RelaxTransactions,
    /// `__transaction_state` obeys a `flush.messages` setting that allows acknowledgement without a flush.
    RelaxTransactionLog,
    /// A segment range that is still read from the journal also returns truncated batches that once had the same
    /// positions.
    MapTruncatedBatches,
    /// A checkpoint omits the segment ranges that have not been copied from the journal yet.
    ForgetDeferredRanges,
    /// A journal file is released although it holds batches that have not been copied to their segment yet.
    ReleaseRetainedEarly,
    /// Blocks that were copied from the journal to their segment stop counting as deferred before they are flushed.
    BackfillWithoutFlush,
    /// A segment range whose copy from the journal is deferred also includes the block that its first batch shares
    /// with earlier batches.
    DeferSharedBlock,
    /// A share acknowledgement is confirmed before it is durable.
    ConfirmUnstoredAck,
    /// A share group's stored snapshot marks records as finished although consumers have only acquired them.
    StoreAcquiredAsFinished,
    /// Closing a share session also releases the record locks of other members.
    ReleaseForeignLocks,
    /// A `read_committed` share group receives aborted records.
    ShareAbortedRecords,
    /// A record that reaches the delivery limit is not written to the dead-letter topic.
    OmitDeadLetter,
    /// A share group keeps its delivery state for offsets that a truncation has removed from the log.
    KeepTruncatedShareState,
    /// A share group applies `share.auto.offset.reset` to a partition that was added after the group began to read
    /// the topic, and so can skip records.
    SkipAddedPartition,
    /// A streams task is reassigned before the member that runs it has revoked it.
    ReassignRevokingTask,
    /// Replay drops the active tasks of streams group members.
    ForgetActiveTasks,
    /// A streams group accepts offset commits from any older member epoch.
    AcceptZombieCommit,
    /// Local retention deletes segments that have not been uploaded.
    ExpireBeforeUpload,
    /// An upload that failed or timed out is committed as if it had been verified.
    CommitUnverifiedUpload,
    /// An uploaded object omits its aborted transactions.
    UploadWithoutAborted,
    /// Records above the last stable offset are uploaded.
    UploadUnstable,
    /// The object that holds the log start offset is deleted with the expired ones.
    DeleteRetainedObject,
    /// Objects are deleted although a copy of the cluster has claimed the store.
    IgnoreForeignClaim,
    /// Blocks read from the object store are not checked against their CRC.
    RemoteReadUnchecked,
    /// A roll completes without flushing the closed segment's files.
    RollWithoutFlush,
    /// A roll gives the producer snapshot its name without flushing it.
    RenameUnflushedSnapshot,
    /// A replica's directory is queued for removal under the name that a returning replica uses again.
    QueueLiveName,
    /// A queued file is truncated before its new name is durable.
    ShrinkBeforeRenameIsDurable,
    /// An idle journal does not record that its last frame was flushed.
    LeaveLastFrameUnconfirmed,
    /// Journal files keep deleted records until later frames overwrite them.
    KeepJournalResidue,
    /// A follower with a full disk stays in the ISR until it lags.
    KeepFullFollower,
    /// A follower may rejoin the ISR as soon as its full disk has some space.
    ForgetFullDisk,
    /// A follower with a full disk is sent batches that it will refuse.
    SendToFullFollower,
    /// A follower that is marked as slow stays in the ISR until it lags.
    KeepSlowFollower,
    /// No follower is judged far slower than the others.
    KeepFarSlowerFollower,
    /// A follower is judged far slower although the other could not carry much more.
    IgnoreFollowerCapacity,
    /// A far slower follower counts as recovered although it still is.
    ForgetFarSlowerFollower,
    /// A relapse does not lengthen the time until a disk or follower counts as recovered.
    IgnoreRelapse,
    /// A slow follower leaves the ISR although it is the second replica.
    DropSecondReplica,
    /// A follower that keeps responding gets no more time than a silent one.
    ExpelRespondingFollower,
    /// A silent follower gets as much time as one that keeps responding.
    WaitForSilentFollower,
    /// Producers are never paced for a follower that is catching up.
    NeverPace,
    /// Producers are paced for a follower that could not stay in sync.
    PaceForOutgrownFollower,
    /// Producers are not paced for a slow follower although it is the only one.
    AbandonOnlyFollower,
    /// The demand is not measured again while producers are paced.
    FreezeDemand,
    /// Every produce request is admitted at once.
    AdmitEverything,
    /// Light producers wait for a full window like all others.
    HoldLightProducers,
    /// All produce requests share one window, whichever followers they wait for.
    ShareOneWindow,
    /// A stream's minimum window does not shrink on a congested link.
    KeepStreamMinimum,
    /// A stream's minimum window also shrinks for the time that commits take.
    IgnoreCommitTime,
    /// Catch-up gets no share of a stream that in-sync batches fill.
    StarveCatchUp,
    /// The network's round trip counts as zero.
    IgnoreRoundTrip,
    /// The round trip estimate rises with the broker's own queues.
    RaiseRoundTripUnderLoad,
    /// Internal topics share their streams with other topics.
    ShareCoordinatorStreams,
    /// No disk is reported as slow.
    IgnoreSlowDisk,
    /// A wait for the CPU counts as disk latency.
    BlameDiskForCpu,
    /// A disk counts as slow although the other brokers have the same latency.
    IgnorePeerLatency,
    /// A disk gets no more time while another broker's disk is loaded too.
    IgnoreLoadedPeer,
    /// A voter sends no heartbeats while it waits for its disk.
    SilenceBlockedVoter,
    /// A silent core loses its connections although the other cores of its broker are heard.
    DropStarvedCore,
    /// A voter's election timer runs while a connected voter is silent.
    ReplaceStarvedController,
    /// A connection is confirmed by a small frame.
    TrustSmallPackets,
    /// A broker does not notice that one of its shards hangs.
    IgnoreHungShard,
    /// The metadata log waits behind records on a saturated disk.
    QueueMetadataBehindRecords,
    /// A voter persists one Raft message at a time.
    PersistEachRaftMessage,
    /// A replaced leader keeps its partitions until it has persisted the change.
    LeadUntilPersisted,
    /// A planned change replaces a leader without a drain.
    HandOverUnreplicatedAcks,
    /// A leader keeps accepting `acks=1` batches during its drain.
    AcknowledgeAloneDuringHandover,
    /// A slow leader removes the followers that lag behind its `acks=1` records, so that none can take over.
    ExpelSuccessors,
    /// A slow leader stops preparing its handover when the other leaders have no more load to judge it by.
    AbandonDrain,
    /// A leader acknowledges `acks=1` batches however far its followers are behind.
    IgnoreAckBacklog,
    /// A drain waits only for the records of the current leader epoch.
    ForgetInheritedAcks,
    /// A leader keeps holding producers after the requester of its drain has given up.
    KeepAbandonedDrain,
    /// A broker that rejects appends for lack of space reports a full disk only below the free-space floor.
    HideRejectedAppends,
    /// A broker counts as far slower because it leads most of an `acks=1` load, which saturates its link.
    BlameBusiestLeader,
    /// A slow follower counts as fast again while it promptly rejects batches.
    ForgiveRejectingFollower,
    /// A follower's idle time does not show that it could carry more than a slow one.
    IgnoreIdleFollower,
    /// The time that a leader takes to read batches from its disk counts as its follower's silence.
    BlameFollowerForLeaderReads,
    /// A leader judges a follower by its own share, although the follower carries more for another leader.
    IgnoreOtherLeaders,
    /// Producers are not paced for a follower as fast as the in-sync one, if they send much more without it.
    AbandonEqualFollower,
}

#[cfg(all(feature = "planted", debug_assertions))]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Enables one bug on this thread, or disables it with `None`.
#[cfg(all(feature = "planted", debug_assertions))]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Returns whether `bug` is enabled on this thread.
#[cfg(all(feature = "planted", debug_assertions))]
#[must_use]
pub fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always returns false, because this build has no planted bugs.
#[cfg(not(all(feature = "planted", debug_assertions)))]
#[must_use]
#[inline(always)]
pub const fn planted(_: Bug) -> bool {
    false
}
