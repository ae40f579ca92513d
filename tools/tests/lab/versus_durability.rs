//! Compares Ringlog with brokers that ignore `flush.messages`, and checks the rows' durability labels.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use report::versus::document::VersusReport;
use wire::{ApiKey, Message, Reader, RequestHeader, ResponseHeader, Writer, create_topics, describe_configs};

use crate::harness::{Broker, directory};

/// A proxy that keeps topic settings from its broker. Like Redpanda, it may report the topic's `write.caching`.
#[derive(Clone)]
struct OtherBroker {
    backend: SocketAddr,
    write_caching: Arc<Mutex<Option<String>>>,
}

impl OtherBroker {
    fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        let mut backend = TcpStream::connect(self.backend)?;
        loop {
            let mut frame = read_frame(&mut client)?;
            let mut reader = Reader::new(&frame[4..]);
            let header = RequestHeader::decode(&mut reader).unwrap();
            let mut out = Writer::new();

            if header.api_key == ApiKey::DescribeConfigs {
                self.describe(&header, &mut out);
                client.write_all(out.head())?;
                continue;
            }
            if header.api_key == ApiKey::CreateTopics {
                let mut request = create_topics::Request::decode(header.api_version, &mut reader).unwrap();
                for config in request.topics.iter_mut().flat_map(|topic| topic.configs.drain(..)) {
                    if config.name == "write.caching" {
                        *self.write_caching.lock().unwrap() = config.value.map(str::to_owned);
                    }
                }
                header.frame(&request, &mut out);
                frame = out.head().to_vec();
            }
            backend.write_all(&frame)?;
            client.write_all(&read_frame(&mut backend)?)?;
        }
    }

    fn describe(&self, header: &RequestHeader<'_>, out: &mut Writer) {
        let mut response = describe_configs::Response::default();
        response.results.push(Default::default());
        if let Some(value) = self.write_caching.lock().unwrap().clone() {
            let configs = &mut response.results[0].configs;
            configs.push(Default::default());
            configs[0].name = "write.caching".into();
            configs[0].value = Some(value.into());
        }
        ResponseHeader { correlation_id: header.correlation_id }.frame(header.api_version, &response, out);
    }
}

/// Reads a frame with its length field.
fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = size.to_vec();
    frame.resize(4 + u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

/// Returns the comparison's report, and its table followed by its page.
fn compare(peer: &str, load_flags: &str) -> (VersusReport, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let ours = Broker::start(&[]);
    let backend = Broker::start(&[&format!("advertised.listeners=PLAINTEXT://{address}")]);
    let other = OtherBroker { backend: backend.addr(), write_caching: Arc::default() };
    thread::spawn(move || {
        for client in listener.incoming() {
            let other = other.clone();
            thread::spawn(move || other.serve(client?));
        }
    });

    let dir = directory();
    let line = format!(
        "bench versus {peer} --our-brokers {} --their-brokers {address} --pairs 1 --duration 1s --warmup 0s \
         --rate 100 --out out -- {load_flags}",
        ours.addr()
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let output = command.current_dir(dir.path()).args(line.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let read = |name| fs::read_to_string(dir.path().join("out").join(name)).unwrap();
    (serde_json::from_str(&read("versus.json")).unwrap(), read("table.md") + &read("index.html"))
}

#[test]
fn a_mode_that_the_broker_does_not_confirm_is_unknown() {
    for (promise, claim, request) in
        [("relaxed", "neither flushed", "no flush"), ("durable", "both flushed", "flush")]
    {
        let (report, texts) = compare("kafka", &format!("--promise {promise}"));
        let row = &report.rows[0];

        assert_eq!(row.title, format!("typical, durability unknown ({request} requested)"));
        assert_eq!(
            [row.ours.flushed, row.theirs.as_ref().unwrap().flushed],
            [Some(promise == "durable"), None]
        );
        assert!(report.marks().contains(&"durability unknown"));
        assert!(
            !texts.contains(claim) && !texts.contains("(page cache)") && !texts.contains("page cache ("),
            "{texts}"
        );
    }
}

#[test]
fn the_modes_of_redpanda_follow_from_write_caching_and_acks() {
    for (load_flags, title, mode) in [
        ("--promise durable", "typical, both flushed", "write.caching=false"),
        ("--promise relaxed", "typical, neither flushed", "write.caching=true"),
        ("--acks 1 --idempotence false", "typical, only Ringlog flushed", "not flushed"),
    ] {
        let (report, texts) = compare("redpanda", load_flags);
        let [row] = &report.rows[..] else { panic!("{} rows", report.rows.len()) };

        assert_eq!((row.title.as_str(), row.theirs.as_ref().unwrap().mode.as_str()), (title, mode));
        assert!(!report.marks().contains(&"durability unknown"));
        assert!(!texts.contains("flushed (flushed)") && !texts.contains("flushed (not flushed)"), "{texts}");
    }
}
