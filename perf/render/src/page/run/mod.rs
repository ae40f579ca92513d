//! The page of a single run. `layout` puts its sections in order, and each other file renders one subject.

pub(super) mod attribution;
pub(super) mod breakdown;
pub(super) mod brokers;
pub(super) mod cluster;
pub(super) mod disk;
pub(super) mod drain;
pub(super) mod events;
pub(super) mod facts;
pub(super) mod faults;
pub(super) mod floors;
pub(super) mod generator;
pub(super) mod groups;
pub(super) mod header;
pub(super) mod hosts;
pub(super) mod layout;
mod named;
pub(super) mod profile;
pub(super) mod stages;
pub(super) mod transactions;
pub(super) mod warm;
