//! How a Fetch request uses fetch sessions (KIP-227).

/// The first Fetch version that identifies topics by ID.
pub(crate) const VERSION_WITH_IDS: i16 = 13;

/// Whether a fetch is sessionless, opens a session or continues one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchSessionMode {
    /// A full fetch without a session.
    Sessionless,
    /// A full fetch that opens a session, if the session cache has capacity.
    NewSession,
    /// An incremental fetch within an existing session.
    Incremental {
        /// The session ID.
        id: i32,
        /// The session epoch of this request.
        epoch: i32,
    },
}
