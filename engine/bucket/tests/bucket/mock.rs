//! A scripted HTTP server on the loopback interface.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use bucket::BucketClient;
use metadata::config::{RedactedString, TieringSettings};

/// A test fails instead of hanging if the client stays silent for this long.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct MockServer(TcpListener);

/// A request that awaits its response.
pub(crate) struct Exchange {
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
    stream: TcpStream,
}

impl MockServer {
    pub(crate) fn start() -> MockServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let option = rustix::net::sockopt::Timeout::Recv;
        rustix::net::sockopt::set_socket_timeout(&listener, option, Some(TIMEOUT)).unwrap();
        MockServer(listener)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.0.local_addr().unwrap())
    }

    /// Settings with this server as the endpoint, and with keys, so that no credentials are looked up.
    pub(crate) fn settings(&self) -> TieringSettings {
        TieringSettings {
            endpoint: Some(self.url()),
            access_key_id: Some("KEYID".to_owned()),
            secret_access_key: Some(RedactedString("hunter2".to_owned())),
            ..crate::settings("s3://bucket/prefix/")
        }
    }

    pub(crate) fn client(&self) -> BucketClient {
        BucketClient::open(&self.settings(), &[], 1).unwrap().unwrap()
    }

    /// Returns the first byte that a new connection sends, whatever its protocol.
    pub(crate) fn first_byte(&self) -> u8 {
        let ((mut stream, _), mut byte) = (self.0.accept().unwrap(), [0]);
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.read_exact(&mut byte).unwrap();
        byte[0]
    }

    pub(crate) fn accept(&self) -> Exchange {
        let (stream, _) = self.0.accept().unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (mut reader, mut head) = (BufReader::new(&stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(reader.read_line(&mut head).unwrap() > 0, "incomplete request: {head}");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();
        Exchange { head, body, stream }
    }
}

impl Exchange {
    /// Responds and closes the connection. Headers may follow the status code in `head`. Returns the request's head.
    pub(crate) fn respond(self, head: &str, body: &str) -> String {
        self.send(&format!(
            "HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        ))
    }

    pub(crate) fn send(mut self, response: &str) -> String {
        self.write(response);
        self.head
    }

    /// Sends bytes, and keeps the connection open.
    pub(crate) fn write(&mut self, response: &str) {
        self.stream.write_all(response.as_bytes()).unwrap();
    }

    pub(crate) fn is_closed_by_client(&mut self) -> bool {
        self.stream.read(&mut [0]).is_ok_and(|bytes| bytes == 0)
    }
}
