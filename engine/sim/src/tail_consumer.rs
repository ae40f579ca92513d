//! A consumer that keeps one connection and follows the ends of several logs, with or without a fetch session.

use base::record::BatchHeader;
use wire::{ApiKey, ErrorCode, List, Message, Reader, fetch};

use crate::node::Connection;

/// The last version that identifies topics by name.
const VERSION: i16 = 12;

/// What a consumer knows about one partition.
#[derive(Clone, Debug, Default)]
pub struct TailedPartition {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub index: i32,
    /// The offset to fetch next.
    pub offset: i64,
    /// The current leader epoch to send, if any.
    pub leader_epoch: Option<i32>,
    /// Whether fetches leave the partition out, as Java's do while it has buffered records.
    pub is_paused: bool,
    /// The last reported error.
    pub error: ErrorCode,
    /// The last reported high watermark.
    pub high_watermark: i64,
    /// The last reported log start offset.
    pub log_start: i64,
    /// The batches in the latest response.
    pub records: Vec<u8>,
    /// The offset that the broker's session has.
    in_session: Option<i64>,
}

/// A consumer on one connection. Like librdkafka, it rotates the order of its partitions.
pub struct TailConsumer {
    /// The connection.
    pub connection: Connection,
    /// The assigned partitions.
    pub partitions: Vec<TailedPartition>,
    /// Whether the isolation level is `read_committed`.
    pub is_read_committed: bool,
    /// The session ID and the next epoch.
    session: (i32, i32),
    sent: usize,
}

impl TailConsumer {
    /// Creates a consumer at offset 0 of each partition.
    pub fn new<'a>(
        connection: Connection,
        wants_session: bool,
        partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> TailConsumer {
        let tailed = |(topic, index): (&str, i32)| TailedPartition {
            topic: topic.into(),
            index,
            ..Default::default()
        };
        let (partitions, session) =
            (partitions.map(tailed).collect(), (0, if wants_session { 0 } else { -1 }));
        TailConsumer { connection, partitions, is_read_committed: false, session, sent: 0 }
    }

    /// Whether the next fetch is incremental.
    #[must_use]
    pub fn has_session(&self) -> bool {
        self.session.0 != 0
    }

    /// Sends a fetch that waits for one byte.
    pub fn send(&mut self, max_wait_ms: i32) {
        let (is_full, mut listed, mut forgotten) = (!self.has_session(), Vec::new(), Vec::new());
        for tailed in &mut self.partitions {
            tailed.records.clear();
            let wanted = (!tailed.is_paused).then_some(tailed.offset);
            let known = std::mem::replace(&mut tailed.in_session, wanted).filter(|_| !is_full);
            let (topic, partition, partition_max_bytes) = (tailed.topic.as_str(), tailed.index, 1 << 20);
            match wanted {
                _ if wanted == known => {}
                Some(fetch_offset) => listed.push((
                    topic,
                    [fetch::Partition {
                        partition,
                        current_leader_epoch: tailed.leader_epoch.unwrap_or(-1),
                        fetch_offset,
                        partition_max_bytes,
                        ..Default::default()
                    }],
                )),
                None => forgotten.push((topic, [partition])),
            }
        }
        let turn = self.sent % listed.len().max(1);
        listed.rotate_left(turn);
        self.sent += 1;
        let topics: Vec<_> = listed
            .iter()
            .map(|(topic, one)| fetch::Topic { topic, partitions: List::of(one), ..Default::default() })
            .collect();
        let forgotten: Vec<_> = forgotten
            .iter()
            .map(|(topic, one)| fetch::ForgottenTopic {
                topic,
                partitions: List::of(one),
                ..Default::default()
            })
            .collect();
        let request = fetch::Request {
            max_wait_ms,
            min_bytes: 1,
            isolation_level: self.is_read_committed.into(),
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics: List::of(&topics),
            forgotten_topics_data: List::of(&forgotten),
            ..Default::default()
        };
        self.connection.send(VERSION, &request);
    }

    /// Applies the response. Returns its number of batches, or `None` if the connection or the session has ended.
    ///
    /// # Panics
    /// If the response is malformed, or lists a partition that was not requested.
    pub async fn receive(&mut self) -> Option<usize> {
        let body =
            self.connection.receive(ApiKey::Fetch, VERSION, self.connection.correlation()).await.ok()?;
        let response =
            fetch::Response::decode(VERSION, &mut Reader::new(&body)).expect("the response parses");
        let epoch = self.session.1;
        self.session = (response.session_id, if response.session_id == 0 { epoch.min(0) } else { epoch + 1 });
        let mut batches = 0;
        for topic in &response.responses {
            for data in &topic.partitions {
                let mut requested = self.partitions.iter_mut().filter(|tailed| tailed.in_session.is_some());
                let tailed = requested
                    .find(|tailed| tailed.index == data.partition_index && tailed.topic == topic.topic)
                    .expect("the partition was requested");
                (tailed.error, tailed.high_watermark, tailed.log_start) =
                    (data.error_code, data.high_watermark, data.log_start_offset);
                let mut rest = data.records.as_bytes().unwrap_or_default();
                tailed.records = rest.to_vec();
                while let Some(header) = BatchHeader::peek(rest) {
                    tailed.offset = header.next_offset().0;
                    rest = &rest[header.total_bytes().expect("a valid batch")..];
                    batches += 1;
                }
            }
        }
        (response.error_code == ErrorCode::None).then_some(batches)
    }

    /// Sends a fetch and applies its response.
    pub async fn fetch(&mut self, max_wait_ms: i32) -> Option<usize> {
        self.send(max_wait_ms);
        self.receive().await
    }
}
