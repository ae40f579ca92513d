//! Finds the cluster and repairs the local metadata at startup, before any core exists.
//!
//! | file | responsibility |
//! |---|---|
//! | `membership` | creating or joining a cluster at startup |
//! | `quorum_recovery` | carrying out a requested quorum recovery, unless a lost voter has returned |
//! | `voter_probe` | finding out whether the voters that a recovery replaces are running |
//! | `upgraded_voters` | leaving old data unchanged until a majority of the voters is upgraded |
//! | `sole_voter` | checking that no broker has later metadata than the only voter |
//! | `metadata_repair` | replacing corrupt metadata files with a copy from the active controller |
//! | `confirm_copies` | waiting until other brokers confirm the replicas whose files are missing |

pub(crate) mod confirm_copies;
pub(crate) mod membership;
pub(crate) mod metadata_repair;
pub(crate) mod quorum_recovery;
pub(crate) mod sole_voter;
mod upgraded_voters;
pub(crate) mod voter_probe;
