//! Chooses the number of shards in each log directory. [`engine::shard_count`] has the rule that fits it to the disk.
//!
//! | File | Purpose |
//! |---|---|
//! | `ceiling` | The counts that the settings, the CPUs and the memory give |
//! | `plan` | Gathers what is known about the disks, and describes the resulting counts |
//! | `probe` | Measures concurrent commits |
//! | `allowance_file` | Stores what a start found out about a directory's disk |
//! | `cpu_watch` | Logs when the shards are too few for the load |
//! | `cpu_times` | Reads the CPU time of threads, and the idle time of CPUs |

mod allowance_file;
mod ceiling;
mod cpu_times;
mod cpu_watch;
mod plan;
mod probe;
#[cfg(test)]
mod tests;

pub(super) use cpu_watch::ShardCpuWatch;
pub use plan::ShardPlan;
pub(super) use probe::DiskProbes;
