//! What a report says about the machines of a run. Each file has the data of one section, except that [`machine`]
//! reads the fingerprint of this machine.

pub mod disk;
pub mod floors;
pub mod health;
pub mod machine;
pub mod usage;
