//! How the brokers passed their bytes to sockets: by copying, with `SENDMSG_ZC` or by splicing.

use serde::{Deserialize, Serialize};
use text::units;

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
    pub fn parts(self) -> [(&'static str, &'static str, u64); 3] {
        [
            ("copied", "copied", self.copied),
            ("sendmsg_zc", "by SENDMSG_ZC", self.sendmsg_zc),
            ("spliced", "spliced", self.spliced),
        ]
    }

    /// Lists the bytes of each way to send.
    pub fn sentence(self) -> String {
        self.parts().map(|(_, label, bytes)| format!("{} {label}", units::bytes(bytes))).join(" · ")
    }
}
