//! What people install names its commit.

use std::process::Command;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Its tests run cores: see `store::ring`.
    println!("cargo:rustc-link-arg=-Wl,--wrap=__sys_io_uring_enter2,--wrap=__sys_io_uring_register");
    println!("cargo:rustc-env=RINGLOG_COMMIT={}", commit());
}

/// The commit of a release build. Others are built again and again, and every commit would build them anew.
fn commit() -> String {
    // For those who build from an archive.
    println!("cargo:rerun-if-env-changed=RINGLOG_COMMIT");
    if let Ok(commit) = std::env::var("RINGLOG_COMMIT") {
        return commit;
    }
    if std::env::var("PROFILE").as_deref() != Ok("release") {
        return "development".to_owned();
    }
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]) {
        println!("cargo:rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=12", "HEAD"]).unwrap_or_else(|| "unknown".to_owned())
}

fn git(arguments: &[&str]) -> Option<String> {
    let said = Command::new("git").args(arguments).output().ok().filter(|said| said.status.success())?;
    Some(String::from_utf8(said.stdout).ok()?.trim().to_owned())
}
