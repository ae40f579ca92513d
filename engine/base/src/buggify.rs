//! Rare and legal ways through the engine, made usual: each at one named site.
//!
//! What hardly ever happens is hardly ever tested: a checkpoint right behind another, a journal file left
//! half empty, a page that is not in the cache. At each [`Site`] the engine may go the rare way at any time
//! and everything that it promises still holds. With the feature `buggify` the simulator says when, from its
//! seed ([`decide`]): no chance is drawn here. Without the feature, and in every build without debug assertions,
//! [`buggify`] is the constant `false`, and a site compiles to nothing. The idea, and the word, are FoundationDB's.

/// Whether this build includes buggify sites. Only the simulator activates them.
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
    /// A batch starts a new journal frame although the open frame has space.
    FrameAlone,
    /// A batch that qualifies for a direct write to its segment goes through the journal.
    NoExtent,
    /// A segment is rolled before it is full.
    SegmentFull,
    /// The journal switches to the next file before the current one is full.
    JournalFull,
    /// Another journal file is prepared before the existing ones are half used.
    JournalAhead,
    /// The relaxed lane is flushed on the next tick.
    FlushRelaxed,
    /// Acknowledged batches are evicted from memory as soon as they are written to their segment.
    EvictTails,
    /// A segment write becomes due after a single batch.
    WriteAtOnce,
    /// Segment space is not preallocated.
    NothingAhead,
    /// Written segments are flushed before another file is opened.
    FlushWritten,
    /// Segments and directories are flushed individually, however many there are.
    FlushEach,
    /// Idle files are closed before another is opened.
    CloseIdle,
    /// A checkpoint is due immediately.
    CheckpointAtOnce,
    /// A checkpoint yields after each partition that it captures.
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
    /// All cached pages are evicted.
    DropPages,
    /// The disk is treated as slow, so repeated reads go through the OS page cache.
    SlowDisk,
    /// A read starts with the smallest possible size.
    ReadLittle,
    /// A read uses neither the position of an earlier read nor the offset index.
    NoHint,
    /// A group timer fires late.
    TimerLate,
    /// A quorum voter caches no applied entries, so lagging brokers receive a snapshot.
    ForgetEntries,
    /// A new metadata log file is started before the current one is full.
    MetadataLogFull,
    /// A new transactional ID starts a few producer epochs before they are exhausted.
    HighProducerEpoch,
    /// A segment write is deferred although the disk is idle or the batches are tiny.
    DeferCopy,
    /// Backfill waits for the next tick.
    HoldBackfill,
    /// The map of a journal file is evicted after one use.
    DropMaps,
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
