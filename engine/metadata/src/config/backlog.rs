//! The limit of the journal backlog.

/// The value of `journal.backlog_bytes`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BacklogLimit {
    /// The limit follows the free disk space, and a clean shutdown copies a bounded part of the backlog to segments.
    #[default]
    FollowsDisk,
    /// The backlog may reach this size, and a clean shutdown copies all of it. 0 disables the backlog.
    Bytes(u64),
    /// There is no limit, and a clean shutdown leaves the backlog in place.
    Unlimited,
}

impl BacklogLimit {
    pub(super) fn from_setting(value: Option<i64>) -> BacklogLimit {
        match value.map(u64::try_from) {
            None => BacklogLimit::FollowsDisk,
            Some(Ok(bytes)) => BacklogLimit::Bytes(bytes),
            Some(Err(_)) => BacklogLimit::Unlimited,
        }
    }

    /// One core's share of the limit.
    #[must_use]
    pub fn share(self, cores: u16) -> BacklogLimit {
        match self {
            BacklogLimit::Bytes(bytes) => BacklogLimit::Bytes(bytes.div_ceil(u64::from(cores))),
            BacklogLimit::FollowsDisk | BacklogLimit::Unlimited => self,
        }
    }
}
