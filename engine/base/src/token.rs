//! Correlation IDs for a coordinator's requests and log appends.

/// Identifies a request that awaits its response. The caller chooses the value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u64);

/// Identifies an append. IDs increase in append order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AppendId(pub u64);
