//! Reads a broker's journal backlog from its metrics.

use crate::admin;
use crate::report::backlog::JournalBacklog;

/// One broker's backlog metrics at one moment, summed over its cores.
#[derive(Debug, Clone, Copy)]
pub(super) struct BacklogReading {
    bytes: u64,
    limit_hits: u64,
}

impl BacklogReading {
    /// Parses the body of `/metrics`; `None` for a version without a backlog.
    pub(super) fn parse(page: &str) -> Option<Self> {
        let sum = |wanted: &str| {
            let samples = admin::samples(page).filter(|(name, ..)| *name == wanted);
            samples.map(|(.., value)| value as u64).reduce(u64::saturating_add)
        };
        Some(Self {
            bytes: sum("ringlog_backlog_bytes")?,
            limit_hits: sum("ringlog_backlog_limit_hits_total")?,
        })
    }

    /// The change since an earlier reading of the same broker.
    pub(super) fn since(self, start: Self) -> JournalBacklog {
        JournalBacklog {
            start_bytes: start.bytes,
            end_bytes: self.bytes,
            limit_reached: self.limit_hits > start.limit_hits,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(bytes_per_core: u64, hits: u64) -> BacklogReading {
        let core = |id| {
            format!(
                "ringlog_backlog_bytes{{core=\"{id}\"}} {bytes_per_core}\n\
                 ringlog_backlog_limit_hits_total{{core=\"{id}\"}} {hits}\n"
            )
        };
        BacklogReading::parse(&[0, 1].map(core).concat()).unwrap()
    }

    #[test]
    fn backlog_is_summed_over_cores_and_brokers_and_ignores_earlier_limit_hits() {
        let below = reading(30, 7).since(reading(10, 7));
        assert_eq!(below, JournalBacklog { start_bytes: 20, end_bytes: 60, limit_reached: false });
        let total = JournalBacklog::total([below, reading(5, 1).since(reading(0, 0))].into_iter());
        assert_eq!(total, Some(JournalBacklog { start_bytes: 20, end_bytes: 70, limit_reached: true }));
        assert!(BacklogReading::parse("ringlog_pool_bytes{core=\"0\"} 1\n").is_none());
    }
}
