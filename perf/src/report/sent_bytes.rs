//! How the brokers passed their bytes to sockets: by copying, with `SENDMSG_ZC` or by splicing.

use serde::{Deserialize, Serialize};

use super::json::RunReport;
use super::units;

/// The bytes that a broker sent to clients and other brokers during the measurement. Each byte counts once.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentBytes {
    /// Copied by plain sends.
    pub copied: u64,
    /// Sent with io_uring's `SENDMSG_ZC`, even if the kernel then copied them.
    pub sendmsg_zc: u64,
    /// Spliced from the record cache.
    pub spliced: u64,
}

impl SentBytes {
    /// The key in `report.json`, the label and the bytes of each way to send.
    pub(super) fn parts(self) -> [(&'static str, &'static str, u64); 3] {
        [
            ("copied", "copied", self.copied),
            ("sendmsg_zc", "by SENDMSG_ZC", self.sendmsg_zc),
            ("spliced", "spliced", self.spliced),
        ]
    }

    /// The sum over the brokers that reported their counters.
    pub(super) fn total(report: &RunReport) -> SentBytes {
        let single = report.broker.stages.iter().map(|stages| stages.sent_bytes);
        let nodes = report.broker.nodes.iter().map(|node| node.sent_bytes);
        let remote = report.remote_brokers().map(|broker| broker.stages.as_ref()?.sent_bytes);

        let mut total = SentBytes::default();
        for sent in single.chain(nodes).chain(remote).flatten() {
            total.copied = total.copied.saturating_add(sent.copied);
            total.sendmsg_zc = total.sendmsg_zc.saturating_add(sent.sendmsg_zc);
            total.spliced = total.spliced.saturating_add(sent.spliced);
        }
        total
    }

    /// Lists the bytes of each way to send.
    pub(super) fn sentence(self) -> String {
        self.parts().map(|(_, label, bytes)| format!("{} {label}", units::bytes(bytes))).join(" · ")
    }
}
