//! What a report says about the producers and consumers. Each file has the data of one section.

pub mod drain;
pub mod events;
mod fault_cause;
pub mod fault_outcome;
pub mod faults;
pub mod generator;
mod group_notes;
pub mod groups;
pub mod send_delay;
pub mod tail;
