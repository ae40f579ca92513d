//! A producer's record batch, from its first record until its acknowledgement.

use std::rc::Rc;

use wire::ErrorCode;

use super::batch_template::BatchTemplate;

/// A producer's record batch. Its header and checksum are fixed when it is first sent. A retry repeats the same
/// bytes, which lets the broker detect a duplicate.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) partition: usize,
    /// The sequence number in the first record's stamp, which is the value prefix that identifies a record to the
    /// data check.
    pub(super) first_sequence: u64,
    pub(super) records: u64,
    /// Bytes of keys and values.
    pub(super) bytes: u64,
    /// The batch's encoded size before compression.
    pub(super) plain_bytes: usize,
    /// The scheduled time of each record, in an open loop.
    pub(super) planned: Vec<u64>,
    /// Whether the batch accepts no more records.
    pub(super) is_closed: bool,
    /// When the batch is ready to send: at the end of its linger time, or earlier if it is closed or reaches its
    /// `batch-records` count.
    pub(super) ready_ns: u64,
    /// When the batch's delivery timeout expires.
    pub(super) expires_ns: u64,
    /// When the batch was first sent, or 0 if it has not been sent.
    pub(super) sent_ns: u64,
    /// The producer epoch in the batch's encoded header.
    pub(super) epoch: i16,
    /// The encoded batch, kept for as long as it may have to be sent or retried.
    pub(super) template: Option<Rc<BatchTemplate>>,
    /// The error in the latest response.
    pub(super) refused: ErrorCode,
}

impl Batch {
    pub(super) fn encoded(&self) -> &Rc<BatchTemplate> {
        self.template.as_ref().expect("a batch keeps its buffer while it may be sent")
    }

    pub(super) fn template_mut(&mut self) -> &mut BatchTemplate {
        self.template.as_mut().and_then(Rc::get_mut).expect("a batch is shared only after it is sealed")
    }

    pub(super) fn end_sequence(&self) -> u64 {
        self.first_sequence + self.records
    }

    /// Returns when the batch was due: the scheduled time of its first record or, in a closed loop, when it was sent
    /// or became ready.
    pub(super) fn due_ns(&self) -> u64 {
        self.planned.first().copied().unwrap_or(if self.was_sent() { self.sent_ns } else { self.ready_ns })
    }

    pub(super) fn was_sent(&self) -> bool {
        self.sent_ns > 0
    }

    pub(super) fn close(&mut self, at_ns: u64) {
        (self.is_closed, self.ready_ns) = (true, self.ready_ns.min(at_ns));
    }
}
