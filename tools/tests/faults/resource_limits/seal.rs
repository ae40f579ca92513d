//! Tests `ringlog log seal` after a crash.

use std::process::Command;

use wire::ErrorCode;

use crate::harness::{Want, batch, directory, values};
use crate::process::Process;
use crate::resource_limits::SMALL;

#[test]
fn seal_succeeds_on_a_two_core_data_directory_after_a_crash() {
    let dir = directory();
    let process = Process::start(dir.path(), "0,1", &SMALL);
    let mut client = process.client();
    assert_eq!(client.create_topic("t", 2, &[]), ErrorCode::None);
    for partition in 0..2 {
        assert_eq!(client.produce("t", partition, -1, &batch(&[b"kept"])), (ErrorCode::None, 0));
    }
    process.kill();
    let sealed = Command::new(env!("CARGO_BIN_EXE_ringlog")).args(["log", "seal"]).arg(dir.path()).output();
    let sealed = sealed.expect("the binary runs");
    assert!(sealed.status.success(), "{}", String::from_utf8_lossy(&sealed.stderr));
    let process = Process::start(dir.path(), "0,1", &SMALL);
    for partition in 0..2 {
        let (error, _, records) = process.client().fetch("t", partition, 0, Want::default());
        assert_eq!((error, values(&records)), (ErrorCode::None, vec![(0, b"kept".to_vec())]));
    }
    process.stop();
}
