//! Tests with frames recorded between real clients and a real broker (`golden/`). Each must decode completely and
//! encode to the same bytes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::common::for_each_message;
use wire::{ApiKey, DecodeError, Message, Reader, RequestHeader, ResponseHeader, Writer};

/// The clients for which recorded frames must exist.
const CLIENTS: [&str; 4] = ["java", "confluent-kafka", "kcat", "kafka-python"];

struct Golden {
    path: PathBuf,
    client: String,
    api: String,
    version: i16,
    is_request: bool,
    frame: Vec<u8>,
}

/// Loads all recorded frames from `tests/golden`. Panics if a file name does not follow the naming scheme.
fn golden() -> Vec<Golden> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let mut folders = vec![root.clone()];
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("the folder of golden frames") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            if path.extension().is_none_or(|extension| extension != "bin") {
                continue;
            }
            let name = path.file_stem().and_then(|name| name.to_str()).expect("a file name").to_string();
            let mut parts = name.rsplitn(3, '-');
            let direction = parts.next().expect("a direction");
            let version = parts.next().and_then(|v| v.strip_prefix('v')).expect("a version");
            assert!(matches!(direction, "request" | "response"), "{name}");
            let client = path.strip_prefix(&root).expect("below the root").components().next();
            found.push(Golden {
                client: client.expect("a client").as_os_str().to_string_lossy().into_owned(),
                api: parts.next().expect("an API").to_string(),
                version: version.parse().expect("a version"),
                is_request: direction == "request",
                frame: std::fs::read(&path).expect("a readable frame"),
                path,
            });
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

/// Converts an API name to the form used in file names, such as `ListOffsets` to `list_offsets`.
fn file_name(key: ApiKey) -> String {
    let mut name = String::new();
    for c in format!("{key:?}").chars() {
        if c.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.extend(c.to_lowercase());
    }
    name
}

fn key_of(golden: &Golden) -> Option<ApiKey> {
    ApiKey::ALL.iter().copied().find(|key| file_name(*key) == golden.api)
}

/// Decodes a frame and encodes it again.
fn again(golden: &Golden) -> Vec<u8> {
    let key = key_of(golden).expect("a served API");
    let (version, name) = (golden.version, golden.path.display().to_string());
    let mut r = Reader::new(&golden.frame);
    let mut w = Writer::new();
    if golden.is_request {
        let header = RequestHeader::decode(&mut r).expect(&name);
        assert_eq!((header.api_key, header.api_version), (key, version), "{name}");
        header.encode(&mut w);
    } else {
        ResponseHeader::decode(key, version, &mut r).expect(&name).encode(key, version, &mut w);
    }
    macro_rules! body {
        ($ours:ty, $theirs:ty) => {
            if <$ours as Message>::KEY == key && stringify!($ours).ends_with("Request") == golden.is_request {
                <$ours>::decode(version, &mut r).expect(&name).encode(version, &mut w);
            }
        };
    }
    for_each_message!(body);
    assert!(r.is_empty(), "{name}: {} bytes left", r.remaining());
    w.into_head()
}

/// The APIs that have no recorded frame in their latest version. Only the comparison with the `kafka-protocol` crate
/// tests those versions.
const ORACLE_ALONE: [ApiKey; 40] = [
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::Heartbeat,
    ApiKey::ListGroups,
    ApiKey::DeleteRecords,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::AlterConfigs,
    ApiKey::AlterReplicaLogDirs,
    ApiKey::DescribeLogDirs,
    ApiKey::CreatePartitions,
    ApiKey::ElectLeaders,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::OffsetDelete,
    ApiKey::DescribeQuorum,
    ApiKey::DescribeCluster,
    ApiKey::DescribeProducers,
    ApiKey::UnregisterBroker,
    ApiKey::UpdateFeatures,
    ApiKey::ListConfigResources,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::DescribeAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeTransactions,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::ListTransactions,
    ApiKey::AddOffsetsToTxn,
    ApiKey::WriteTxnMarkers,
    ApiKey::TxnOffsetCommit,
];

#[test]
fn every_golden_frame_round_trips_byte_for_byte() {
    let frames = golden();
    let clients: BTreeSet<&str> = frames.iter().map(|golden| golden.client.as_str()).collect();
    for client in CLIENTS {
        assert!(clients.contains(client), "no golden frames of {client}");
    }
    let mut seen = BTreeSet::new();
    for golden in &frames {
        let Some(key) = key_of(golden) else { continue };
        if !key.served().contains(golden.version) {
            continue;
        }
        assert_eq!(again(golden), golden.frame, "{}", golden.path.display());
        seen.insert((key.code(), golden.version, golden.is_request));
    }
    for key in ApiKey::ALL {
        for is_request in [true, false] {
            let has_newest = seen.contains(&(key.code(), key.served().max, is_request));
            if ORACLE_ALONE.contains(key) {
                continue;
            }
            assert!(has_newest, "{key:?} {}: no golden frame (request: {is_request})", key.served().max);
        }
    }
}

#[test]
fn supported_versions_match_kafka_4_4() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/java/api_versions-v5-response.bin");
    let frame = std::fs::read(path).expect("what Apache Kafka 4.4.0 answered");
    let mut r = Reader::new(&frame);
    ResponseHeader::decode(ApiKey::ApiVersions, 5, &mut r).expect("a header");
    let kafka = wire::api_versions::Response::decode(5, &mut r).expect("a body");
    // Skip the telemetry APIs, because Kafka advertises them only if a metrics plug-in is configured.
    let telemetry = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];
    for key in ApiKey::ALL.iter().filter(|key| !telemetry.contains(key)) {
        let ours = wire::api_versions::ApiVersion::of(*key);
        assert!(kafka.api_keys.contains(&ours), "{key:?}: {ours:?}");
    }
}

#[test]
fn unsupported_request_versions_are_rejected_at_the_header() {
    for golden in golden().iter().filter(|golden| golden.is_request) {
        let name = golden.path.display();
        let key = key_of(golden).filter(|key| key.served().contains(golden.version));
        let key = key.unwrap_or_else(|| panic!("{name}: a client asked for more than is served"));
        let newer = key.served().max + 1;
        let mut frame = golden.frame.clone();
        frame[2..4].copy_from_slice(&newer.to_be_bytes());
        match RequestHeader::decode(&mut Reader::new(&frame)) {
            // An unsupported ApiVersions version is not rejected: it gets a version 0 response, so that the client
            // can downgrade.
            Ok(header) => assert!(header.api_key == ApiKey::ApiVersions && !header.is_served(), "{name}"),
            Err(error) => assert_eq!(error, DecodeError::Version { key, version: newer }, "{name}"),
        }
        frame[..2].copy_from_slice(&i16::MAX.to_be_bytes());
        let refused = RequestHeader::decode(&mut Reader::new(&frame)).expect_err("there is no such key");
        assert_eq!(refused, DecodeError::ApiKey(i16::MAX), "{name}");
    }
}
