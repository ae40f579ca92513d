//! The nested topic and partition arrays that Produce and Fetch responses share.

use crate::codec::{Shape, Writer};

/// Writes the array counts and each topic's tagged fields, and asserts that the declared counts are met.
#[derive(Debug)]
pub(super) struct Topics {
    shape: Shape,
    topics_left: usize,
    partitions_left: usize,
}

impl Topics {
    pub(super) fn begin(topics: usize, shape: Shape, w: &mut Writer) -> Self {
        w.count(Some(topics), shape);
        Self { shape, topics_left: topics, partitions_left: 0 }
    }

    /// Starts a topic by writing its partition count. The caller has already written its name or ID.
    pub(super) fn topic(&mut self, partitions: usize, w: &mut Writer) {
        assert_eq!(self.partitions_left, 0, "partitions of the previous topic are missing");
        assert!(self.topics_left > 0, "more topics than announced");
        self.topics_left -= 1;
        self.partitions_left = partitions;
        w.count(Some(partitions), self.shape);
        self.close_if_done(w);
    }

    /// Counts a partition that was just written.
    pub(super) fn partition(&mut self, w: &mut Writer) {
        assert!(self.partitions_left > 0, "more partitions than announced");
        self.partitions_left -= 1;
        self.close_if_done(w);
    }

    pub(super) fn end(&self) {
        assert_eq!((self.topics_left, self.partitions_left), (0, 0), "topics or partitions are missing");
    }

    fn close_if_done(&self, w: &mut Writer) {
        if self.partitions_left == 0 && self.shape.flexible {
            w.uvarint(0);
        }
    }
}
