//! Connection profiles.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::{World, said};

#[test]
fn the_current_profile_applies_unless_other_brokers_are_given() {
    let (first, second, home) = (World::start(), World::start(), tempfile::tempdir().unwrap());
    let run = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        said(command.args(line.split(' ')).env("XDG_CONFIG_HOME", home.path()).output().unwrap())
    };
    let ok = |line: &str| {
        let result = run(line);
        assert_eq!(result.code, Some(0), "{line}: {}", result.err);
        result.out
    };
    let [first_id, second_id] = [&first, &second].map(|world| world.ok(&["cluster", "id"]));
    ok(&format!("profile create one -b {}", first.address));
    ok(&format!("profile create two --set brokers={}", second.address));
    assert_eq!(ok("cluster id"), second_id);
    assert_eq!(ok("cluster id --profile one"), first_id);
    ok("profile use one");
    assert_eq!(ok("cluster id"), first_id);
    assert!(run("profile create one").err.contains("already exists"));
    assert!(run("profile set broker=a").err.contains("did you mean brokers"));

    // These brokers reject SASL, so a command succeeds only if it does not use this profile's credentials.
    ok(&format!("profile create sasl -b {} -X user=bob -X pass=hunter2", first.address));
    assert_ne!(run("cluster id").code, Some(0));
    assert_eq!(ok(&format!("cluster id -b {}", second.address)), second_id);
    assert_eq!(ok(&format!("cluster id -X brokers={}", second.address)), second_id);
    assert_eq!(run(&format!("cluster id --profile sasl -b {}", second.address)).code, Some(2));

    let (shown, file) = (ok("profile print"), home.path().join("ringlog/profiles/sasl.properties"));
    assert!(shown.contains("bob") && !shown.contains("hunter2"), "{shown}");
    assert!(std::fs::read_to_string(&file).unwrap().contains("hunter2"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    ok("profile delete sasl");
    assert!(run("profile current").err.contains("no profile is current"));
}

#[test]
fn a_printed_profile_hides_url_credentials_and_a_pasted_key() {
    let home = tempfile::tempdir().unwrap();
    let properties = "sasl.oauthbearer.token.endpoint.url=https://id:hunter1@127.0.0.1:1/t?code=hunter2\n\
                      ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMC4hunter3\n-----END PRIVATE KEY-----\n";
    std::fs::write(home.path().join("client"), properties).unwrap();
    let shown = ["create p --command-config client", "print", "print --format json"].map(|line| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.current_dir(home.path()).env("XDG_CONFIG_HOME", home.path());
        let result = said(command.arg("profile").args(line.split(' ')).output().unwrap());
        assert_eq!(result.code, Some(0), "{line}: {}", result.err);
        result.out + &result.err
    });
    assert!(shown[1].contains("127.0.0.1:1/t") && !shown.concat().contains("hunter"), "{shown:?}");
}
