//! `s3://` URLs.

use base::io::{ObjectStore, StoreError};
use bucket::{BucketClient, BucketHazards};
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

fn open_with(settings: &TieringSettings, env: &[(&str, &str)]) -> BucketClient {
    let env: Vec<_> = env.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    BucketClient::open(settings, &env, 1).unwrap().unwrap()
}

/// Opens a client that addresses `server` over HTTPS, with these values for `HTTPS_PROXY` and `NO_PROXY`.
fn https_client(server: &MockServer, proxy: &str, no_proxy: &str) -> BucketClient {
    let endpoint = Some(server.url().replace("http:", "https:"));
    open_with(
        &TieringSettings { endpoint, ..server.settings() },
        &[("HTTPS_PROXY", proxy), ("NO_PROXY", no_proxy)],
    )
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
    let (md5, signed) = ("content-md5: kAFQmDzST7DWlj99KOF/cg==", "content-md5;host;");
    for expected in ["PUT /bucket/prefix/a/b ", "Credential=KEYID/", "/eu-west-1/s3/", hash, md5, signed] {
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

/// Returns a page of a listing that is not the last.
fn page(keys: &[&str]) -> String {
    let entry = |key| {
        format!(
            "<Contents><Key>prefix/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let entries: String = keys.iter().map(entry).collect();
    format!(
        "<ListBucketResult>{entries}<NextContinuationToken>more</NextContinuationToken></ListBucketResult>"
    )
}

#[test]
fn a_listing_starts_after_a_name_even_if_the_store_ignores_that() {
    let server = MockServer::start();
    let client = server.client();
    for keys in [&["t/c"][..], &["t/b", "t/c"]] {
        let result = client.list_after("t", "t/b", 3);
        let first = server.accept().respond("200 OK", &page(keys));
        assert!(first.contains("start-after=prefix%2Ft%2Fb"), "{first}");
        let second = server.accept().respond("200 OK", &page(&["t/d", "t/e"]));
        assert!(second.contains("continuation-token=more") && !second.contains("start-after"), "{second}");
        assert_eq!(wait(result).unwrap(), ["t/c", "t/d", "t/e"]);
    }
}

#[test]
fn a_listing_follows_pages_up_to_its_limit() {
    let server = MockServer::start();
    let client = server.client();
    let result = client.list("t", 3);
    let first = server.accept().respond("200 OK", &page(&["t/", "t/0/a"]));
    assert!(first.contains("prefix=prefix%2Ft%2F&max-keys=3") && !first.contains("start-after"), "{first}");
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
    let client = https_client(&server, &proxy.url().replace("://", "://user:hunter2@"), "");
    let _result = client.get("a", 0..1);
    let head = proxy.accept().head;
    assert!(head.starts_with(&server.url().replace("http://", "CONNECT ")), "{head}");
    assert!(head.contains("Basic dXNlcjpodW50ZXIy"), "{head}");
}

#[test]
fn plain_http_and_excepted_hosts_bypass_the_proxy() {
    let (server, proxy) = (MockServer::start(), MockServer::start());
    let proxy = proxy.url().replace("://", "://user:hunter2@");
    let endpoint = Some(server.url().replace("127.0.0.1", "localhost"));
    let plain = open_with(&TieringSettings { endpoint, ..server.settings() }, &[("HTTPS_PROXY", &proxy)]);
    let result = plain.get("a", 2..6);
    assert!(!server.accept().respond(PARTIAL, "2345").contains("proxy-authorization"));
    wait(result).unwrap();
    let excepted = https_client(&server, &proxy, "127.0.0.0/8");
    let _result = excepted.get("a", 0..1);
    assert_eq!(server.first_byte(), TLS_HANDSHAKE);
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

#[test]
fn only_a_digest_error_proves_that_the_store_verifies_checksums() {
    let server = MockServer::start();
    let client = server.client();
    for (head, code, expected) in
        [("400 Bad", "BadDigest", Some(true)), ("400 Bad", "RequestTimeout", None), (STORED, "", Some(false))]
    {
        let result = client.verifies_checksums("a");
        server.accept().respond(head, &error(code));
        assert_eq!(wait(result).ok(), expected, "{code}");
    }
}

#[test]
fn an_upload_that_may_still_take_effect_is_neither_refused_nor_sent_again() {
    let server = MockServer::start();
    let client = server.client();
    let put = |response: &str| {
        let result = client.put("a", vec![Bytes::from("x")]);
        server.accept().send(response);
        wait(result)
    };
    assert!(matches!(put("HTTP/1.1 400 Bad Request\r\n\r\n"), Err(StoreError::Refused(_))));
    assert!(reason(put("HTTP/1.1 504 Gateway Timeout\r\n\r\n")).contains("504"));
    assert!(reason(put("")).contains("closed"));
}

#[test]
fn a_stalled_read_is_sent_again_and_either_request_can_complete_it() {
    let servers = [MockServer::start(), MockServer::start()];
    let clients = servers.each_ref().map(MockServer::client);
    let results = clients.each_ref().map(|client| client.get("a", 2..6));
    for (winner, result) in results.into_iter().enumerate() {
        let mut requests = vec![servers[winner].accept(), servers[winner].accept()];
        requests.remove(winner).respond(PARTIAL, "2345");
        assert_eq!(wait(result).unwrap(), "2345");
        assert!(requests[0].is_closed_by_client());
        assert_eq!(clients[winner].take_stalled_reads(), winner as u64);
    }
}

#[test]
fn a_server_error_is_retried_on_a_new_connection() {
    let server = MockServer::start();
    let client = server.client();
    let result = client.get("a", 2..6);
    let mut first = server.accept();
    first.write("HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\n\r\n");
    assert!(first.is_closed_by_client());
    server.accept().respond(PARTIAL, "2345");
    assert_eq!(wait(result).unwrap(), "2345");
}

#[test]
fn an_archived_or_denied_object_is_unreadable_and_the_error_quotes_the_store() {
    let archived = read("403 Forbidden", &error("InvalidObjectState"));
    assert!(matches!(archived, Err(StoreError::Unreadable { exists: true, .. })));

    let server = MockServer::start();
    let settings = TieringSettings { access_key_id: None, ..server.settings() };
    let client = open_with(&settings, &[("AWS_ACCESS_KEY_ID", "KEYID"), ("AWS_SESSION_TOKEN", "TOKEN")]);
    let result = client.get("a", 0..1);
    let body = "<Error><Code>AccessDenied</Code><Message>KEYID, TOKEN:\nno kms:Decrypt</Message></Error>";
    server.accept().respond("403 Forbidden\r\nx-amz-request-id: R42", body);
    let reason = "the server responded with 403 Forbidden (AccessDenied, \"[redacted], [redacted]: no \
                  kms:Decrypt\", request ID R42): allow kms:GenerateDataKey and kms:Decrypt on the key";
    assert_eq!(wait(result), Err(StoreError::Unreadable { reason: reason.to_owned(), exists: false }));
}

#[test]
fn a_temporary_redirect_is_followed_once() {
    let (server, other) = (MockServer::start(), MockServer::start());
    let client = server.client();
    let redirect =
        format!("307 Moved\r\nx-amz-bucket-region: us-east-1\r\nlocation: {}/bucket/prefix/a", other.url());
    let put = |head: &str| {
        let result = client.put("a", vec![Bytes::from("x")]);
        server.accept().respond(&redirect, "");
        let exchange = other.accept();
        assert_eq!(exchange.body, b"x");
        assert!(exchange.respond(head, "").contains(&server.url().replace("http://", "host: ")));
        wait(result)
    };
    assert_eq!(put(STORED), Ok(()));
    assert!(reason(put(&redirect)).ends_with(&format!("{}, so correct tiering.endpoint", other.url())));
}

#[test]
fn plain_http_can_be_forbidden() {
    let server = MockServer::start();
    let client = open_with(&server.settings(), &[("AWS_ALLOW_HTTP", "false")]);
    assert!(reason(wait(client.get("a", 0..1))).contains("AWS_ALLOW_HTTP"));
}

#[test]
fn virtual_hosted_requests_name_the_bucket_once() {
    for (endpoint, expected) in [
        (Some("https://localhost"), "CONNECT bucket.localhost:443 "),
        (Some("https://bucket.localhost/"), "CONNECT bucket.localhost:443 "),
        (None, "GET /bucket/prefix/a "),
    ] {
        // As the proxy, the mock sees the host name without a name lookup.
        let server = MockServer::start();
        let url = server.url();
        let settings =
            TieringSettings { endpoint: Some(endpoint.unwrap_or(&url).to_owned()), ..server.settings() };
        let client =
            open_with(&settings, &[("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"), ("HTTPS_PROXY", &url)]);
        let _result = client.get("a", 0..1);
        let head = server.accept().head;
        assert!(head.starts_with(expected), "{head}");
    }
}

#[test]
fn the_probe_reports_expiry_versioning_and_ignored_checksums() {
    check_probe("\r\nx-amz-version-id: 7", true);
}

#[test]
fn a_version_id_on_uploads_alone_is_not_versioning() {
    check_probe("", false);
}

fn check_probe(read_headers: &str, is_versioned: bool) {
    let server = MockServer::start();
    let client = server.client();
    let probe = std::thread::spawn(move || client.probe());
    let put =
        server.accept().respond(&format!("{STORED}\r\nx-amz-expiration: soon\r\nx-amz-version-id: 7"), "");
    let key = put.split(' ').nth(1).unwrap().strip_prefix("/bucket/").unwrap();
    let entry = format!("<Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>");
    server.accept().respond("206 Partial Content\r\ncontent-range: bytes 8-13/55", "doctor");
    server
        .accept()
        .respond("200 OK", &format!("<ListBucketResult><Contents>{entry}</Contents></ListBucketResult>"));
    server
        .accept()
        .respond(&format!("206 Partial Content\r\ncontent-range: bytes 0-0/55{read_headers}"), "r");
    server.accept().respond(STORED, "");
    server.accept().respond("204 No Content", "");
    server.accept().respond("404 Not Found", &error("NoSuchKey"));
    let hazards =
        BucketHazards { expiration: Some("soon".to_owned()), is_versioned, ignores_checksums: true };
    assert_eq!(probe.join().unwrap(), Ok(hazards));
}
