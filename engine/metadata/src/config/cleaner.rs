//! Settings of log compaction.

use std::time::Duration;

/// The log cleaner's settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanerSettings {
    /// `log.cleaner.enable`.
    pub enabled: bool,
    /// `log.cleaner.dedupe.buffer.size`: the memory for the offset map of one compaction round, in bytes.
    pub dedupe_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`: the offset map's maximum load, in parts per million.
    pub load_ppm: u32,
    /// `log.cleaner.io.max.bytes.per.second`, for reads and writes combined. `u64::MAX` means no limit.
    pub io_bytes_per_second: u64,
    /// `log.cleaner.backoff.ms`: how long the cleaner sleeps when no log needs compaction.
    pub backoff: Duration,
}

impl CleanerSettings {
    /// Returns one core's share of the I/O limit. It is divided evenly, because all cores may compact at once.
    #[must_use]
    pub fn share(self, cores: u16) -> CleanerSettings {
        let cores = u64::from(cores.max(1));
        let io_bytes_per_second = match self.io_bytes_per_second {
            u64::MAX => u64::MAX,
            limit => (limit / cores).max(1),
        };
        CleanerSettings { io_bytes_per_second, ..self }
    }
}

impl Default for CleanerSettings {
    /// Kafka's defaults.
    fn default() -> CleanerSettings {
        CleanerSettings {
            enabled: true,
            dedupe_bytes: 128 * 1024 * 1024,
            load_ppm: 900_000,
            io_bytes_per_second: u64::MAX,
            backoff: Duration::from_secs(15),
        }
    }
}
