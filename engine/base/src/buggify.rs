//! Lets the simulator force the engine onto rare but valid code paths, so that tests cover them.
//!
//! Some situations hardly ever occur on their own: two checkpoints in a row, a journal file that is left half empty,
//! or a page that is missing from the cache. At each [`Site`], the engine may take such a path at any time without
//! breaking its guarantees.
//!
//! With the `buggify` feature, the simulator installs a hook ([`decide`]) that makes each choice from its seed. This
//! module uses no randomness itself. Without that feature or without debug assertions, [`buggify`] is the constant
//! `false` and the sites compile to nothing. The technique and its name come from FoundationDB.

/// Whether this build can force rare code paths at each [`Site`]. Only the simulator does so.
pub const HAS_SITES: bool = cfg!(all(feature = "buggify", debug_assertions));

macro_rules! sites {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A place at which the engine can be forced onto a rare path.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Site {
            $($(#[$doc])* $name,)*
        }

        impl Site {
            /// All sites, indexed by their discriminant.
            pub const ALL: &'static [Site] = &[$(Site::$name,)*];
        }
    };
}

sites! {
    /// A batch starts a new journal frame although the frame that is being filled still has space.
    FrameAlone,
    /// A batch that qualifies for a direct write to its segment goes through the journal.
    NoExtent,
    /// A segment is rolled before it is full.
    SegmentFull,
    /// The journal switches to the next file before the current one is full.
    JournalFull,
    /// Another journal file is prepared before the existing ones are half used, or zero-filled although the disk is busy.
    JournalAhead,
    /// The journal files of relaxed topics are flushed on the next tick.
    FlushRelaxed,
    /// Acknowledged batches are evicted from memory as soon as they are written to their segment.
    EvictTails,
    /// A segment write becomes due after a single batch.
    WriteAtOnce,
    /// Segment space is not preallocated.
    NothingAhead,
    /// Segment files with unflushed writes are flushed before another file is opened.
    FlushWritten,
    /// Segments and directories are flushed individually instead of by a file system sync, or the reverse.
    FlushEach,
    /// Idle files are closed before another is opened.
    CloseIdle,
    /// A checkpoint is due immediately.
    CheckpointAtOnce,
    /// A checkpoint yields to other tasks after it captures the state of each partition.
    CapturePauses,
    /// A new segment does not reuse a recycled file.
    FreePoolEmpty,
    /// Small segment files are also kept for reuse.
    KeepSmallFiles,
    /// Small files are also deleted by gradual truncation.
    CutSmallFiles,
    /// A partition's closed segments appear to be locked by another job, so the caller must retry.
    Tended,
    /// Compaction yields after each batch.
    CleanerPauses,
    /// All cached pages in the buffer pool are evicted.
    DropPages,
    /// Written bytes do not enter the record cache, as if its memory were not ready.
    SkipCache,
    /// A read starts with the smallest possible size.
    ReadLittle,
    /// A read seeks without hints: it uses neither the file position of an earlier read nor the offset index.
    NoHint,
    /// A group timer fires late.
    TimerLate,
    /// A quorum voter caches no applied entries, so lagging brokers receive a snapshot.
    ForgetEntries,
    /// A new metadata log file is started before the current one is full.
    MetadataLogFull,
    /// A new transactional ID starts with a producer epoch just below the maximum, so that its epochs are soon
    /// exhausted.
    HighProducerEpoch,
    /// The copy of batches from the journal to their segment is deferred, although the disk is idle or the batches
    /// are tiny.
    DeferCopy,
    /// Backfill, which copies deferred batches from the journal to their segments, waits for the next tick.
    HoldBackfill,
    /// The map that locates the batches in a journal file is evicted from its cache after one use.
    DropMaps,
    /// A segment is rolled to release its preallocated space, although the disk has enough free space.
    TrimSegment,
    /// A fetch reads whole pages of a journal file, although no other partition is being read.
    ShareJournalPages,
    /// Backfill reads one batch at a time, or writes what it has read without waiting for more.
    BackfillLittle,
}

/// A callback that decides, each time a site is reached, whether to take the rare path.
#[cfg(all(feature = "buggify", debug_assertions))]
pub type BuggifyHook = Box<dyn FnMut(Site) -> bool>;

#[cfg(all(feature = "buggify", debug_assertions))]
thread_local! {
    static DECIDE: std::cell::RefCell<Option<BuggifyHook>> = const { std::cell::RefCell::new(None) };
}

/// Installs the hook for this thread, and returns the previous one. Without a hook, the rare paths are never forced.
#[cfg(all(feature = "buggify", debug_assertions))]
pub fn decide(by: Option<BuggifyHook>) -> Option<BuggifyHook> {
    DECIDE.replace(by)
}

/// Returns whether to take the rare path at `site` this time.
#[cfg(all(feature = "buggify", debug_assertions))]
#[must_use]
pub fn buggify(site: Site) -> bool {
    DECIDE.with_borrow_mut(|decide| decide.as_mut().is_some_and(|decide| decide(site)))
}

/// Always returns false, because the `buggify` feature is disabled.
#[cfg(not(all(feature = "buggify", debug_assertions)))]
#[must_use]
#[inline(always)]
pub const fn buggify(_: Site) -> bool {
    false
}
