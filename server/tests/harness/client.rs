//! A minimal blocking Kafka client for tests.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, RequestHeader, ResponseHeader, Writer, create_topics,
    delete_topics, fetch, list_offsets, metadata, produce,
};

use super::{PATIENCE, values};

/// The error for a broker that is unreachable or has closed the connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Gone;

/// A client connection to a broker.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    correlation: i32,
    /// The most recent response.
    answer: Vec<u8>,
}

impl Client {
    pub(crate) fn connect(addr: SocketAddr) -> Client {
        Client::over(TcpStream::connect(addr).unwrap())
    }

    /// Like [`Client::connect`], but returns an error if the broker is down, as do the other `try_` methods.
    pub(crate) fn try_connect(addr: SocketAddr) -> Result<Client, Gone> {
        TcpStream::connect(addr).map(Client::over).map_err(|_| Gone)
    }

    /// Creates a client from a connected stream.
    pub(crate) fn over(stream: TcpStream) -> Client {
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        Client { stream, correlation: 0, answer: Vec::new() }
    }

    /// Encodes a request, including its length prefix.
    pub(crate) fn frame<'a, M: Message<'a>>(&mut self, version: i16, body: &M) -> Vec<u8> {
        self.correlation += 1;
        let header = RequestHeader {
            api_key: M::KEY,
            api_version: version,
            correlation_id: self.correlation,
            client_id: Some("test".into()),
        };
        let mut w = Writer::new();
        header.frame(body, &mut w);
        w.into_head()
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> Result<(), Gone> {
        self.stream.write_all(bytes).map_err(|_| Gone)
    }

    pub(crate) fn send<'a, M: Message<'a>>(&mut self, version: i16, body: &M) {
        let frame = self.frame(version, body);
        self.send_bytes(&frame);
    }

    fn read_frame(&mut self) -> io::Result<()> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = i32::from_be_bytes(length) as usize;
        // Allocate a zeroed buffer, because in a debug build `resize` can take so long for a large response that the
        // broker disconnects this client as stalled.
        if length > self.answer.capacity() {
            self.answer = vec![0; length];
        }
        self.answer.resize(length, 0);
        self.stream.read_exact(&mut self.answer)
    }

    /// Returns the correlation ID and body of the most recent response.
    fn opened(&self, key: ApiKey, version: i16) -> (i32, &[u8]) {
        let mut r = Reader::new(&self.answer);
        let header = ResponseHeader::decode(key, version, &mut r).unwrap();
        (header.correlation_id, &self.answer[r.position()..])
    }

    /// Reads the next response and returns it without its length prefix.
    pub(crate) fn receive_frame(&mut self) -> Vec<u8> {
        self.read_frame().unwrap();
        self.answer.clone()
    }

    /// Reads the next response and returns its body. It reuses the client's buffer, so it does not allocate after
    /// warm-up.
    pub(crate) fn try_receive(&mut self, key: ApiKey, version: i16) -> Result<&[u8], Gone> {
        self.read_frame().map_err(|_| Gone)?;
        Ok(self.opened(key, version).1)
    }

    /// Returns the response to the last request, or `None` if the broker closed the connection.
    pub(crate) fn receive_unless_closed(&mut self, key: ApiKey, version: i16) -> Option<Vec<u8>> {
        let mut first = [0];
        match self.stream.peek(&mut first).unwrap() {
            0 => None,
            _ => Some(self.receive(key, version, self.correlation)),
        }
    }

    /// Reads the next response, asserts that it has the given correlation ID, and returns its body.
    pub(crate) fn receive(&mut self, key: ApiKey, version: i16, correlation: i32) -> Vec<u8> {
        self.read_frame().unwrap();
        let (answered, body) = self.opened(key, version);
        assert_eq!(answered, correlation, "answers leave in request order");
        body.to_vec()
    }

    /// Sends a request and returns the response body.
    pub(crate) fn call<'a, M: Message<'a>>(&mut self, version: i16, body: &M) -> Vec<u8> {
        self.send(version, body);
        self.receive(M::KEY, version, self.correlation)
    }

    pub(crate) fn try_call<'a, M: Message<'a>>(&mut self, version: i16, body: &M) -> Result<&[u8], Gone> {
        let frame = self.frame(version, body);
        self.try_send(&frame)?;
        self.try_receive(M::KEY, version)
    }

    pub(crate) fn correlation(&self) -> i32 {
        self.correlation
    }

    /// Returns whether the broker closes the connection without sending any more data.
    pub(crate) fn is_closed(&mut self) -> bool {
        use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, Interrupted};
        let mut byte = [0];
        loop {
            match self.stream.read(&mut byte) {
                Ok(0) => return true,
                Ok(_) => {
                    eprintln!("still open: it sent {byte:?}");
                    return false;
                }
                Err(e) if e.kind() == Interrupted => {}
                Err(e) if matches!(e.kind(), ConnectionReset | BrokenPipe | ConnectionAborted) => {
                    return true;
                }
                Err(e) => {
                    eprintln!("still open: {e}");
                    return false;
                }
            }
        }
    }

    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> ErrorCode {
        let configs = configs
            .iter()
            .map(|(name, value)| create_topics::TopicConfig { name, value: Some(value) })
            .collect();
        let topic = create_topics::Topic {
            name,
            num_partitions: partitions,
            replication_factor: -1,
            configs,
            ..Default::default()
        };
        let body = self.call(7, &create_topics::Request { topics: vec![topic], ..Default::default() });
        let response = create_topics::Response::decode(7, &mut Reader::new(&body)).unwrap();
        response.topics[0].error_code
    }

    pub(crate) fn delete_topic(&mut self, name: &str) -> ErrorCode {
        let request =
            delete_topics::Request { topic_names: vec![name], timeout_ms: 1000, ..Default::default() };
        let body = self.call(4, &request);
        delete_topics::Response::decode(4, &mut Reader::new(&body)).unwrap().responses[0].error_code
    }

    /// Produces one batch, and returns the error code and base offset.
    pub(crate) fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        acks: i16,
        batch: &[u8],
    ) -> (ErrorCode, i64) {
        self.send_produce(9, topic, partition, acks, batch);
        let body = self.receive(ApiKey::Produce, 9, self.correlation);
        produced(9, &body)
    }

    pub(crate) fn send_produce(
        &mut self,
        version: i16,
        topic: &str,
        partition: i32,
        acks: i16,
        batch: &[u8],
    ) {
        let frame = self.produce_frame(version, topic, partition, acks, batch);
        self.send_bytes(&frame);
    }

    pub(crate) fn produce_frame(
        &mut self,
        version: i16,
        topic: &str,
        partition: i32,
        acks: i16,
        batch: &[u8],
    ) -> Vec<u8> {
        let partitions = [produce::PartitionData { index: partition, records: Records::copied(batch) }];
        let topics =
            [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
        let request =
            produce::Request { acks, timeout_ms: 1000, topic_data: List::of(&topics), ..Default::default() };
        self.frame(version, &request)
    }

    /// Fetches one partition, and returns the error code, high watermark and record bytes.
    pub(crate) fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        from: i64,
        want: Want,
    ) -> (ErrorCode, i64, Vec<u8>) {
        self.send_fetch(topic, partition, from, want);
        let body = self.receive(ApiKey::Fetch, 12, self.correlation);
        let (error, high_watermark, records) = fetched(&body);
        (error, high_watermark, records.to_vec())
    }

    pub(crate) fn send_fetch(&mut self, topic: &str, partition: i32, from: i64, want: Want) {
        let frame = self.fetch_frame(topic, partition, from, want);
        self.send_bytes(&frame);
    }

    pub(crate) fn fetch_frame(&mut self, topic: &str, partition: i32, from: i64, want: Want) -> Vec<u8> {
        let partitions = [fetch::Partition {
            partition,
            fetch_offset: from,
            partition_max_bytes: want.partition_max_bytes,
            ..Default::default()
        }];
        let topics = [fetch::Topic { topic, partitions: List::of(&partitions), ..Default::default() }];
        let request = fetch::Request {
            max_wait_ms: want.max_wait_ms,
            min_bytes: want.min_bytes,
            max_bytes: want.max_bytes,
            topics: List::of(&topics),
            ..Default::default()
        };
        self.frame(12, &request)
    }

    /// Sends a pre-encoded Fetch request without allocating, and returns the size of the fetched records.
    pub(crate) fn fetch_again(&mut self, frame: &[u8]) -> usize {
        self.send_bytes(frame);
        let (error, _, records) = fetched(self.try_receive(ApiKey::Fetch, 12).expect("an answer"));
        assert!(error == ErrorCode::None && !records.is_empty(), "{error:?}");
        records.len()
    }

    /// Returns all records of a partition, starting at offset `from`.
    pub(crate) fn read_from(
        &mut self,
        topic: &str,
        partition: i32,
        mut from: i64,
    ) -> Result<Vec<(i64, Vec<u8>)>, ErrorCode> {
        let mut all = Vec::new();
        loop {
            let (error, end, records) = self.fetch(topic, partition, from, Want::default());
            if error != ErrorCode::None {
                return Err(error);
            }
            all.extend(values(&records).into_iter().filter(|(offset, _)| *offset >= from));
            from = all.last().map_or(from, |(offset, _)| offset + 1);
            if from >= end {
                return Ok(all);
            }
            assert!(!records.is_empty(), "nothing at {from}");
        }
    }

    /// Returns all batches of a partition without decompressing them.
    pub(crate) fn batches(&mut self, topic: &str, partition: i32) -> Vec<Vec<u8>> {
        let want = Want { partition_max_bytes: 32 << 20, ..Want::default() };
        let (mut from, mut batches) = (0, Vec::new());
        loop {
            let (code, end, bytes) = self.fetch(topic, partition, from, want);
            assert_eq!(code, ErrorCode::None);
            let mut rest = &bytes[..];
            while let Some(header) = base::record::BatchHeader::peek(rest) {
                let (batch, after) = rest.split_at(header.total_bytes().unwrap());
                assert!(base::record::crc_matches(batch), "a batch came back with another checksum");
                from = header.next_offset().0;
                batches.push(batch.to_vec());
                rest = after;
            }
            if from >= end {
                return batches;
            }
        }
    }

    pub(crate) fn list_offset(
        &mut self,
        topic: &str,
        partition: i32,
        timestamp: i64,
    ) -> list_offsets::PartitionResponse {
        let partition =
            list_offsets::Partition { partition_index: partition, timestamp, ..Default::default() };
        let topic = list_offsets::Topic { name: topic, partitions: vec![partition] };
        let request = list_offsets::Request { replica_id: -1, topics: vec![topic], ..Default::default() };
        let body = self.call(9, &request);
        let response = list_offsets::Response::decode(9, &mut Reader::new(&body)).unwrap();
        response.topics[0].partitions[0].clone()
    }

    pub(crate) fn metadata_of(&mut self, topic: &str) -> (ErrorCode, usize) {
        let topic = metadata::RequestTopic { name: Some(topic), ..Default::default() };
        let request = metadata::Request {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let body = self.call(12, &request);
        let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
        (response.topics[0].error_code, response.topics[0].partitions.len())
    }
}

/// The size and wait limits of a fetch.
#[derive(Clone, Copy)]
pub(crate) struct Want {
    pub(crate) max_wait_ms: i32,
    pub(crate) min_bytes: i32,
    pub(crate) max_bytes: i32,
    pub(crate) partition_max_bytes: i32,
}

impl Default for Want {
    fn default() -> Want {
        Want { max_wait_ms: 0, min_bytes: 1, max_bytes: 50 << 20, partition_max_bytes: 1 << 20 }
    }
}

pub(crate) fn produced(version: i16, body: &[u8]) -> (ErrorCode, i64) {
    let response = produce::Response::decode(version, &mut Reader::new(body)).unwrap();
    let topic = response.responses.iter().next().unwrap();
    let partition = topic.partition_responses.iter().next().unwrap();
    (partition.error_code, partition.base_offset)
}

pub(crate) fn fetched(body: &[u8]) -> (ErrorCode, i64, &[u8]) {
    let response = fetch::Response::decode(12, &mut Reader::new(body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::None);
    let topic = response.responses.iter().next().unwrap();
    let partition = topic.partitions.iter().next().unwrap();
    (partition.error_code, partition.high_watermark, partition.records.as_bytes().unwrap_or_default())
}
