//! Debug bundles.

use std::fs::{self, File};
use std::io::read_to_string;

use super::{World, said};

const CONFIG: &str = "# was hunter1
num.partitions=7
ssl.key.password=hunter2
rsm.config.storage.azure.connection.string=AccountName=a;AccountKey=hunter6
sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/jwks?api_key=hunter7
listener.name.a.plain.sasl.jaas.config=a.PlainLoginModule required \\
  user_bob=\"hunter3\";
";

#[test]
fn a_bundle_has_the_cluster_state_but_no_secrets_or_records() {
    let (world, dir) = (World::start(), tempfile::tempdir().unwrap());
    world.through("orders", &[], b"hunter-record\n");
    fs::write(dir.path().join("server.properties"), CONFIG).unwrap();
    fs::write(dir.path().join("out"), "started with hunter2, hunter3 and hunter5\n").unwrap();
    let [closed] = crate::brokers::ports();
    let line = format!(
        "debug bundle -o b.tgz --config server.properties --log out --data . --admin 127.0.0.1:{closed}"
    );
    let mut command = world.command(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(dir.path()).env("KAFKA_CLIENT_PASSWORDS", "hunter4,hunter5");
    command.env("KAFKA_OTEL_HEADERS", "x-id=hunter8").env("KAFKA_CFG_NODE_ID", "4");
    let result = said(command.output().unwrap());
    assert_eq!(result.code, Some(0), "{}", result.err);

    let archive =
        read_to_string(flate2::read::GzDecoder::new(File::open(dir.path().join("b.tgz")).unwrap())).unwrap();
    assert!(!archive.contains("hunter"));
    for expected in [
        "num.partitions=7",
        "KAFKA_CFG_NODE_ID=4",
        "https://127.0.0.1:1/jwks?[hidden]",
        r#""topic": "orders""#,
        "started with [hidden]",
        "KAFKA_CLIENT_PASSWORDS=[hidden]",
        "ringlog-bundle/host/doctor.json",
        "cannot reach the admin endpoint",
    ] {
        assert!(archive.contains(expected), "{expected} is missing: {}", result.err);
    }
    assert!(said(command.output().unwrap()).err.contains("already exists"));
}
