//! Three fake brokers whose behaviour a test script controls. They are proxies to one in-memory (null) broker that
//! holds all logs, so replication is instantaneous.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use base::record::BatchHeader;
use load::null::NullBroker;
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, RequestHeader, ResponseHeader, Writer, fetch,
    metadata, produce,
};

use super::state::{BROKERS, Broker, ClusterState, Health};

pub(super) struct ScriptedCluster(Arc<Shared>);

struct Shared {
    logs: NullBroker,
    addresses: [SocketAddr; BROKERS],
    state: Mutex<ClusterState>,
    changed: Condvar,
    script: fn(&mut ClusterState),
}

impl ScriptedCluster {
    /// Starts the brokers. `script` runs once at startup, and again for each batch, after it is appended and before
    /// its response is sent.
    pub(super) fn start(script: fn(&mut ClusterState)) -> ScriptedCluster {
        let listeners = [(); BROKERS].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let shared = Arc::new(Shared {
            logs: NullBroker::start(true).expect("a null broker"),
            addresses: listeners.each_ref().map(|listener| listener.local_addr().expect("an address")),
            state: Mutex::new(ClusterState::new()),
            changed: Condvar::new(),
            script,
        });
        script(&mut shared.state());
        for (id, listener) in listeners.into_iter().enumerate() {
            let shared = Arc::clone(&shared);
            thread::spawn(move || accept(id, &listener, &shared));
        }
        ScriptedCluster(shared)
    }

    pub(super) fn bootstrap(&self) -> String {
        self.0.addresses[0].to_string()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ClusterState> {
        self.0.state()
    }
}

impl Drop for ScriptedCluster {
    fn drop(&mut self) {
        self.state().brokers.iter_mut().for_each(|broker| broker.health = Health::Dead);
        self.0.changed.notify_all();
        // Connect to each listener to wake its thread, which is blocked in `accept`.
        self.0.addresses.iter().for_each(|address| drop(TcpStream::connect(address)));
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, ClusterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits while the broker is stalled, and fails if it is dead.
    fn running(&self, id: usize) -> io::Result<Broker> {
        let state =
            self.changed.wait_while(self.state(), |state| state.brokers[id].health == Health::Stalled);
        let broker = state.unwrap_or_else(PoisonError::into_inner).brokers[id];
        if broker.health == Health::Dead { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(broker) }
    }
}

fn accept(id: usize, listener: &TcpListener, shared: &Arc<Shared>) {
    while let Ok((client, _)) = listener.accept()
        && shared.state().brokers[id].health != Health::Dead
    {
        let logs = TcpStream::connect(shared.logs.address()).expect("the null broker accepts");
        let connection = Connection { id, shared: Arc::clone(shared), logs };
        thread::spawn(move || connection.serve(&client));
    }
}

/// One client's connection to broker `id`. All frames include their length prefix.
struct Connection {
    id: usize,
    shared: Arc<Shared>,
    logs: TcpStream,
}

impl Connection {
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        loop {
            let frame = read_frame(client)?;
            let broker = self.shared.running(self.id)?;
            let mut body = Reader::new(&frame[4..]);
            let header = RequestHeader::decode(&mut body).expect("a request header");
            let response = match header.api_key {
                ApiKey::Produce => self.produce(&header, &decode(&header, &mut body), &broker),
                ApiKey::Fetch => self.fetch(&header, decode(&header, &mut body), broker.fetch_delay)?,
                ApiKey::Metadata => self.metadata(&header, &self.forward(&frame)?),
                _ => self.forward(&frame)?,
            };
            self.shared.running(self.id)?;
            client.write_all(&response)?;
            if header.api_key == ApiKey::Produce {
                thread::sleep(broker.throttle);
            }
        }
    }

    fn forward(&self, frame: &[u8]) -> io::Result<Vec<u8>> {
        (&self.logs).write_all(frame)?;
        read_frame(&self.logs)
    }

    fn call<'a>(&self, header: &RequestHeader<'_>, request: &impl Message<'a>) -> io::Result<Vec<u8>> {
        let mut out = Writer::new();
        header.frame(request, &mut out);
        self.forward(out.head())
    }

    /// Replaces the brokers and leaders in the null broker's response.
    fn metadata(&self, header: &RequestHeader<'_>, frame: &[u8]) -> Vec<u8> {
        let mut response: metadata::Response<'_> = decode_response(header, frame);
        let brokers = self.shared.addresses.iter().zip(0..).map(|(address, node_id)| metadata::Broker {
            node_id,
            host: address.ip().to_string().into(),
            port: address.port().into(),
            rack: None,
        });
        (response.brokers, response.controller_id) = (brokers.collect(), 0);
        let leaders = self.shared.state().leaders;
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            (partition.leader_id, partition.error_code) = match leaders[partition.partition_index as usize] {
                Some(leader) => (leader as i32, ErrorCode::None),
                None => (-1, ErrorCode::LeaderNotAvailable),
            };
        }
        encode_response(header, &response)
    }

    fn produce(
        &self,
        header: &RequestHeader<'_>,
        request: &produce::Request<'_>,
        broker: &Broker,
    ) -> Vec<u8> {
        thread::sleep(broker.delay);
        let topic = request.topic_data.iter().next().expect("one topic");
        let results = topic.partition_data.iter().map(|partition| {
            let (index, batch) = (partition.index, partition.records.as_bytes().expect("records"));
            let mut state = self.shared.state();
            let store = || self.store(header, &topic, index, batch);
            let batch = BatchHeader::peek(batch).expect("a batch");
            let appended = state.append(self.id, (topic.topic_id.as_u128(), index), batch, store);
            (self.shared.script)(&mut state);
            self.shared.changed.notify_all();
            produce::PartitionResponse {
                index,
                error_code: appended.err().unwrap_or(ErrorCode::None),
                base_offset: appended.unwrap_or(-1),
                ..Default::default()
            }
        });
        let results: Vec<_> = results.collect();
        let topics = [produce::TopicResponse {
            name: topic.name.into(),
            topic_id: topic.topic_id,
            partition_responses: List::of(&results),
        }];
        let throttle_time_ms = broker.throttle.as_millis() as i32;
        encode_response(
            header,
            &produce::Response { responses: List::of(&topics), throttle_time_ms, ..Default::default() },
        )
    }

    /// Appends a batch to the null broker's log and returns its base offset.
    fn store(
        &self,
        header: &RequestHeader<'_>,
        topic: &produce::TopicData<'_>,
        index: i32,
        batch: &[u8],
    ) -> i64 {
        let partitions = [produce::PartitionData { index, records: Records::copied(batch) }];
        let topics = [produce::TopicData {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_data: List::of(&partitions),
        }];
        let request = produce::Request { acks: -1, topic_data: List::of(&topics), ..Default::default() };
        let frame = self.call(header, &request).expect("the null broker responds");
        let response: produce::Response<'_> = decode_response(header, &frame);
        let topic = response.responses.iter().next().expect("one topic");
        topic.partition_responses.iter().next().expect("one partition").base_offset
    }

    fn fetch(
        &self,
        header: &RequestHeader<'_>,
        mut request: fetch::Request<'_>,
        delay: Option<Duration>,
    ) -> io::Result<Vec<u8>> {
        if let Some(rejection) = self.reject_moved_partitions(header, &request) {
            return Ok(rejection);
        }
        if let Some(delay) = delay {
            thread::sleep(delay);
            // A one-byte limit yields exactly one batch, because the first batch is returned even if it exceeds the
            // limit.
            request.max_bytes = 1;
        }
        self.call(header, &request)
    }

    fn reject_moved_partitions(
        &self,
        header: &RequestHeader<'_>,
        request: &fetch::Request<'_>,
    ) -> Option<Vec<u8>> {
        let (topic, state) = (request.topics.iter().next()?, self.shared.state());
        let moved = topic.partitions.iter().filter(|wanted| !state.leads(self.id, wanted.partition));
        let errors = moved.map(|wanted| fetch::PartitionData {
            partition_index: wanted.partition,
            error_code: ErrorCode::NotLeaderOrFollower,
            ..Default::default()
        });
        let errors: Vec<_> = errors.collect();
        let topics = [fetch::TopicResponse {
            topic: topic.topic.into(),
            topic_id: topic.topic_id,
            partitions: List::of(&errors),
        }];
        let response = fetch::Response { responses: List::of(&topics), ..Default::default() };
        (!errors.is_empty()).then(|| encode_response(header, &response))
    }
}

fn read_frame(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn decode<'a, M: Message<'a>>(header: &RequestHeader<'_>, body: &mut Reader<'a>) -> M {
    M::decode(header.api_version, body).expect("a valid message")
}

fn decode_response<'a, M: Message<'a>>(header: &RequestHeader<'_>, frame: &'a [u8]) -> M {
    let mut body = Reader::new(&frame[4..]);
    ResponseHeader::decode(header.api_key, header.api_version, &mut body).expect("a response header");
    decode(header, &mut body)
}

fn encode_response<'a>(header: &RequestHeader<'_>, response: &impl Message<'a>) -> Vec<u8> {
    let mut out = Writer::new();
    ResponseHeader { correlation_id: header.correlation_id }.frame(header.api_version, response, &mut out);
    out.head().to_vec()
}
