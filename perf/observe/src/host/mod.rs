//! Samples the kernel's counters on each machine that runs a broker or generates load.
//!
//! | File | Purpose |
//! |---|---|
//! | `local` | The probe for the brokers on this machine |
//! | `ssh` | The probes for SSH hosts |
//! | `cpu`, `disk`, `process` | Steal time and CPU use, disk activity, and the use of one process |
//! | `page` | The part of the admin endpoint's `/host` page that describes a broker's machine |

pub(crate) mod cpu;
pub(crate) mod disk;
mod local;
pub(crate) mod page;
pub(crate) mod process;
mod ssh;

pub(crate) use local::LocalHostProbe;
pub(crate) use ssh::SshHostProbes;
