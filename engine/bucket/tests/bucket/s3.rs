//! `s3://` URLs.

use base::io::{ObjectStore, StoreError};
use bucket::BucketClient;
use bytes::Bytes;
use metadata::config::TieringSettings;

use crate::mock::MockServer;
use crate::wait;

const STORED: &str = "200 OK\r\netag: \"1\"";
const PARTIAL: &str = "206 Partial Content\r\ncontent-range: bytes 2-5/10";
const TLS_HANDSHAKE: u8 = 22;

fn error(code: &str) -> String {
    format!(
        "<Error><Code>{code}</Code><AWSAccessKeyId>KEYID</AWSAccessKeyId><Token-0>hunter2</Token-0></Error>"
    )
}

/// Reads bytes 2 to 5 of an object from a server that gives this response.
fn read(head: &str, body: &str) -> Result<Bytes, StoreError> {
    let server = MockServer::start();
    let client = server.client();
    let result = client.get("a/b", 2..6);
    let request = server.accept().respond(head, body);
    assert!(
        request.starts_with("GET /bucket/prefix/a/b ") && request.contains("range: bytes=2-5"),
        "{request}"
    );
    wait(result)
}

/// Opens a client that addresses `server` over HTTPS, with these values for `HTTPS_PROXY` and `NO_PROXY`.
fn https_client(server: &MockServer, proxy: &str, no_proxy: &str) -> BucketClient {
    let endpoint = Some(server.url().replace("http:", "https:"));
    let env = [("HTTPS_PROXY", proxy), ("NO_PROXY", no_proxy)]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    BucketClient::open(&TieringSettings { endpoint, ..server.settings() }, &env, 1).unwrap().unwrap()
}

fn reason<T: std::fmt::Debug>(result: Result<T, StoreError>) -> String {
    match result {
        Err(StoreError::Unavailable(reason)) => reason,
        other => panic!("expected Unavailable, got {other:?}"),
    }
}

#[test]
fn settings_override_the_environment_and_the_payload_is_always_signed() {
    let (server, other) = (MockServer::start(), MockServer::start());
    let env = [
        ("AWS_ENDPOINT_URL_S3", other.url().as_str()),
        ("AWS_ACCESS_KEY_ID", "OTHER"),
        ("AWS_SESSION_TOKEN", "other-token"),
        ("AWS_REGION", "eu-west-1"),
        ("AWS_UNSIGNED_PAYLOAD", "true"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let client = BucketClient::open(&server.settings(), &env, 1).unwrap().unwrap();
    let result = client.put("a/b", vec![Bytes::from("a"), Bytes::new(), Bytes::from("bc")]);
    let exchange = server.accept();
    assert_eq!(exchange.body, b"abc");
    let request = exchange.respond(STORED, "");
    wait(result).unwrap();
    let hash = "x-amz-content-sha256: ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    for expected in ["PUT /bucket/prefix/a/b ", "Credential=KEYID/", "/eu-west-1/s3/", hash] {
        assert!(request.contains(expected), "{request}");
    }
    assert!(!request.contains("other-token"), "{request}");
}

#[test]
fn a_throttled_upload_is_sent_again_in_full() {
    let server = MockServer::start();
    let (client, contents) =
        (server.client(), (0..1_000_000_u32).map(|i| (i % 251) as u8).collect::<Bytes>());
    let result = client.put("a", vec![contents.slice(..700_001), contents.slice(700_001..)]);
    server.accept().respond("503 Slow Down", &error("SlowDown"));
    let retry = server.accept();
    assert!(retry.body == contents);
    retry.respond(STORED, "");
    wait(result).unwrap();
}

#[test]
fn only_a_missing_key_is_not_found() {
    assert_eq!(read("404 Not Found", &error("NoSuchKey")), Err(StoreError::NotFound));
    assert!(reason(read("404 Not Found", &error("NoSuchBucket"))).contains("create the bucket"));
    assert!(reason(read("404 Not Found", "no such route")).contains("404"));
}

#[test]
fn a_read_returns_exactly_its_range() {
    assert_eq!(read(PARTIAL, "2345").unwrap(), "2345");
    assert_eq!(read("206 Partial Content\r\ncontent-range: bytes 2-3/4", "23"), Err(StoreError::TooShort));
    assert_eq!(read("416 Range Not Satisfiable", &error("InvalidRange")), Err(StoreError::TooShort));
    reason(read(PARTIAL, "23456"));
    reason(read("200 OK", "0123"));
}

#[test]
fn an_interrupted_read_is_retried_and_an_oversized_response_is_refused() {
    let server = MockServer::start();
    let client = server.client();
    let result = client.get("a", 2..6);
    server.accept().send(&format!("HTTP/1.1 {PARTIAL}\r\ncontent-length: 4\r\n\r\n23"));
    server.accept().respond(PARTIAL, "2345");
    assert_eq!(wait(result).unwrap(), "2345");
    let result = client.get("a", 2..6);
    server.accept().send(&format!("HTTP/1.1 {PARTIAL}\r\ncontent-length: 1000000000000\r\n\r\n"));
    assert!(reason(wait(result)).contains("exceeds"));
}

#[test]
fn errors_name_the_remedy_and_no_secret() {
    let text = reason(read("403 Forbidden", &error("SignatureDoesNotMatch")));
    assert!(text.contains("(SignatureDoesNotMatch): check the access key"), "{text}");
    assert!(!text.contains("KEYID") && !text.contains("hunter2"), "{text}");
    let text = reason(read("301 Moved Permanently\r\nx-amz-bucket-region: eu-west-1", ""));
    assert!(text.contains("set tiering.region to eu-west-1"), "{text}");

    let server = MockServer::start();
    let endpoint = Some(server.url().replace("://", "://KEYID:hunter2@"));
    let refused = BucketClient::open(&TieringSettings { endpoint, ..server.settings() }, &[], 1).unwrap_err();
    assert!(!format!("{refused} {:?}", server.client()).contains("hunter2"));
}

#[test]
fn retries_are_bounded() {
    let server = MockServer::start();
    let client = server.client();
    let result = client.list("a", 1);
    for _ in 0..4 {
        server.accept().respond("500 Internal Server Error", &error("InternalError"));
    }
    assert_eq!(reason(wait(result)), "the server responded with 500 Internal Server Error (InternalError)");
}

#[test]
fn a_listing_follows_pages_up_to_its_limit() {
    let page = |keys: &[&str]| {
        let entry = |key| {
            format!(
                "<Contents><Key>prefix/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )
        };
        let entries: String = keys.iter().map(entry).collect();
        format!(
            "<ListBucketResult>{entries}<NextContinuationToken>more</NextContinuationToken></ListBucketResult>"
        )
    };
    let server = MockServer::start();
    let client = server.client();
    let result = client.list("t", 3);
    let first = server.accept().respond("200 OK", &page(&["t/", "t/0/a"]));
    assert!(first.contains("prefix=prefix%2Ft%2F&max-keys=3"), "{first}");
    let second = server.accept().respond("200 OK", &page(&["t/0/b", "t/1/a", "t/1/b"]));
    assert!(second.contains("continuation-token=more"), "{second}");
    assert_eq!(wait(result).unwrap(), ["t/0/a", "t/0/b", "t/1/a"]);
}

#[test]
fn deleting_a_missing_key_succeeds_unless_the_bucket_is_missing() {
    let server = MockServer::start();
    let client = server.client();
    for (code, succeeds) in [("NoSuchKey", true), ("NoSuchBucket", false)] {
        let result = client.delete(vec!["a".to_owned()]);
        assert!(
            server.accept().respond("404 Not Found", &error(code)).starts_with("DELETE /bucket/prefix/a ")
        );
        assert_eq!(wait(result).is_ok(), succeeds, "{code}");
    }
}

#[test]
fn stalled_uploads_do_not_delay_reads_and_dropping_them_closes_their_connections() {
    let server = MockServer::start();
    let client = server.client();
    let uploads: Vec<_> = (0..100).map(|i| client.put(&format!("{i}"), vec![Bytes::from("x")])).collect();
    let stalled: Vec<_> = (0..8).map(|_| server.accept()).collect();
    let result = client.get("a", 2..6);
    assert!(server.accept().respond(PARTIAL, "2345").starts_with("GET "), "a ninth upload started");
    assert_eq!(wait(result).unwrap(), "2345");
    drop(uploads);
    assert!(stalled.into_iter().all(|mut exchange| exchange.is_closed_by_client()));
}

#[test]
fn concurrent_deletions_leave_slots_for_reads() {
    let server = MockServer::start();
    let client = server.client();
    let _deletions: Vec<_> = (0..8).map(|_| client.delete(vec!["a".to_owned(); 8])).collect();
    let _stalled: Vec<_> = (0..8).map(|_| server.accept()).collect();
    let result = client.get("a", 2..6);
    assert!(server.accept().respond(PARTIAL, "2345").starts_with("GET "), "a ninth deletion started");
    assert_eq!(wait(result).unwrap(), "2345");
}

#[test]
fn https_requests_use_the_proxy() {
    let (server, proxy) = (MockServer::start(), MockServer::start());
    let client = https_client(&server, &proxy.url(), "");
    let _result = client.get("a", 0..1);
    assert!(proxy.accept().head.starts_with(&server.url().replace("http://", "CONNECT ")));
}

#[test]
fn a_malformed_proxy_fails_only_the_requests_that_must_use_it() {
    for scheme in ["htp", "socks5"] {
        let server = MockServer::start();
        let proxy = server.url().replace("http://", &format!("{scheme}://user:hunter2@"));
        let [proxied, direct] = ["", "127.0.0.1"].map(|no_proxy| https_client(&server, &proxy, no_proxy));
        let error = reason(wait(proxied.get("a", 0..1)));
        assert!(error.contains("HTTPS_PROXY must") && !error.contains("hunter2"), "{error}");
        let _result = direct.get("a", 0..1);
        assert_eq!(server.first_byte(), TLS_HANDSHAKE);
    }
}

#[test]
fn a_refusal_by_the_proxy_names_its_variable() {
    let (server, proxy) = (MockServer::start(), MockServer::start());
    let client = https_client(&server, &proxy.url(), "");
    let result = client.get("a", 0..1);
    // The request is retried three times.
    for _ in 0..4 {
        proxy.accept().respond("407 Proxy Authentication Required", "");
    }
    assert!(reason(wait(result)).ends_with("check HTTPS_PROXY and NO_PROXY"));
}

#[test]
fn a_container_credential_endpoint_without_a_token_file_is_refused_unless_there_are_keys() {
    let server = MockServer::start();
    let variables = ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_METADATA_ENDPOINT"];
    let mut env = variables.map(|name| (name.to_owned(), server.url())).to_vec();
    // Opening sends no request, so no credentials are looked up.
    let keyless = TieringSettings { access_key_id: None, secret_access_key: None, ..server.settings() };
    let error = BucketClient::open(&keyless, &env, 1).unwrap_err().to_string();
    assert!(error.contains("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"), "{error}");
    assert!(BucketClient::open(&server.settings(), &env, 1).is_ok());
    env.push(("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE".to_owned(), "token".to_owned()));
    assert!(BucketClient::open(&keyless, &env, 1).is_ok());
}

#[test]
fn an_https_proxy_is_not_sent_its_password_in_plain_text() {
    let (server, proxy) = (MockServer::start(), MockServer::start());
    let client = https_client(&server, &proxy.url().replace("http://", "https://user:hunter2@"), "");
    let _result = client.get("a", 0..1);
    assert_eq!(proxy.first_byte(), TLS_HANDSHAKE);
}

#[test]
fn an_error_page_or_a_truncated_listing_is_not_an_empty_listing() {
    let server = MockServer::start();
    let client = server.client();
    let list = |body: &str| {
        let result = client.list("t", 3);
        server.accept().respond("200 OK", body);
        wait(result)
    };
    let page = |is_truncated: bool| {
        format!("<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated></ListBucketResult>")
    };
    assert_eq!(list(&page(false)), Ok(Vec::new()));
    for body in [page(true), error("InternalError"), "<html><body>Maintenance</body></html>".to_owned()] {
        assert!(reason(list(&body)).contains("ListObjectsV2"), "{body}");
    }
}
